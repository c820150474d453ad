//! Several nodes contend for one lease. The network loses, delays and duplicates messages, and the
//! clocks have different rates. At no time do two nodes hold the lease, and each term has a larger
//! token than the previous one.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use mainstay::coordination::{
    AcceptorId, AcceptorService, AcquireError, Clock, FencingToken, LeaseRequest, LeaseResponse,
    LeaseStore, NodeId, QuorumLease, Timing, TimingConfig,
};
use mainstay::{Name, Rng};
use test_support::{MS, runtime, seeds};
use tokio::time::{Instant, sleep};
use tower::{Service, ServiceExt};

use super::fixtures::{Broken, TransportError};
use crate::fixtures::SkewedClock;

const TTL: Duration = Duration::from_millis(400);
const DRIFT: f64 = 0.2;
const RUN_TIME: Duration = Duration::from_secs(20);
const NODES: u32 = 3;

/// Loses a tenth of all messages and duplicates another tenth. Delays the rest by up to `slow`.
#[derive(Clone)]
struct UnreliableLink {
    acceptor: AcceptorService,
    rng: Rng,
    slow: Duration,
}

impl UnreliableLink {
    fn delay(&self) -> Duration {
        // Sometimes the delay is longer than the lease.
        let most = match self.rng.bits() % 20 {
            0 => TTL * 2,
            _ => self.slow,
        };
        self.rng.duration(Duration::ZERO..=most)
    }
}

impl Service<LeaseRequest> for UnreliableLink {
    type Response = LeaseResponse;
    type Error = TransportError;
    type Future = Pin<Box<dyn Future<Output = Result<LeaseResponse, TransportError>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), TransportError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: LeaseRequest) -> Self::Future {
        let link = self.clone();
        Box::pin(async move {
            sleep(link.delay()).await;
            match link.rng.bits() % 10 {
                0 => return Err(Broken.into()),
                1 => {
                    // The request arrives a second time, even if its caller has given up.
                    let (late, acceptor) = (link.delay(), link.acceptor.clone());
                    let request = request.clone();
                    tokio::spawn(async move {
                        sleep(late).await;
                        let _ = acceptor.oneshot(request).await;
                    });
                }
                _ => {}
            }
            let response = link.acceptor.clone().oneshot(request).await?;
            sleep(link.delay()).await;
            if link.rng.bits().is_multiple_of(10) {
                return Err(Broken.into());
            }
            Ok(response)
        })
    }
}

/// The true start and end of one term.
#[derive(Clone, Copy, Debug)]
struct Term {
    node: u32,
    token: FencingToken,
    from: Instant,
    until: Instant,
}

/// Acquires and releases the lease repeatedly, and records each term.
async fn run_node(
    mut lease: QuorumLease<UnreliableLink>,
    clock: SkewedClock,
    rng: Rng,
    terms: Terms,
) {
    let node = lease.owner().node.0;
    loop {
        let grant = match lease.acquire(None).await {
            Ok(grant) => grant,
            Err(AcquireError::Taken { retry, .. }) => {
                let _ = tokio::time::timeout(retry, lease.freed()).await;
                continue;
            }
            Err(AcquireError::Unavailable { retry, .. }) => {
                sleep(retry).await;
                continue;
            }
            Err(other) => panic!("{other}"),
        };
        let end = |ends| Instant::now() + clock.until(ends);
        let at = {
            let mut terms = terms.lock().unwrap();
            terms.push(Term {
                node,
                token: grant.token,
                from: Instant::now(),
                until: end(grant.ends),
            });
            terms.len() - 1
        };
        let holds = Instant::now() + rng.duration(MS..=TTL * 4);
        let mut ends = grant.ends;
        while Instant::now() < holds && clock.now() < ends {
            sleep(TTL / 5).await;
            if let Ok(grant) = lease.renew().await {
                ends = grant.ends;
                terms.lock().unwrap()[at].until = end(ends);
            }
        }
        let releases = !rng.bits().is_multiple_of(3);
        if releases {
            let now = Instant::now();
            {
                let mut terms = terms.lock().unwrap();
                terms[at].until = terms[at].until.min(now);
            }
            let release = lease.release();
            // Sometimes the node drops the release before it has ended.
            let _ = tokio::time::timeout(rng.duration(Duration::ZERO..=5 * MS), release).await;
        } else {
            sleep(TTL * 2).await;
        }
    }
}

type Terms = Arc<Mutex<Vec<Term>>>;

/// Runs the nodes with this seed, and returns the number of terms.
async fn contend(seed: u64) -> usize {
    let rng = Rng::seeded(seed);
    let config = TimingConfig::default().ttl(TTL).margin(40 * MS);
    let timing = Timing::new(config.drift(DRIFT)).unwrap();
    let rate = || {
        let share = u32::try_from(rng.bits() % 2001).unwrap();
        SkewedClock::new(1.0 - DRIFT + DRIFT * f64::from(share) / 1000.0)
    };
    let count = [1, 3, 5][usize::try_from(rng.bits() % 3).unwrap()];
    let name = Name::from("fight");
    let acceptors: Vec<_> = (0..count)
        .map(|id| {
            let store = super::fixtures::store();
            AcceptorService::new(name.clone(), AcceptorId(id), timing, store, rate())
        })
        .collect();
    let slow = rng.duration(MS..=TTL / 3);
    let terms = Terms::default();
    let nodes = (0..NODES).map(|node| {
        let clock = rate();
        let config = mainstay::coordination::QuorumConfig::new(timing)
            .clock(clock.clone())
            .rng(rng.clone());
        let link = |acceptor: &AcceptorService| {
            let link = UnreliableLink {
                acceptor: acceptor.clone(),
                rng: rng.clone(),
                slow,
            };
            (acceptor.id(), link)
        };
        let lease = QuorumLease::new(
            name.clone(),
            NodeId(node),
            acceptors.iter().map(link),
            config,
        );
        run_node(lease.unwrap(), clock, rng.clone(), Arc::clone(&terms))
    });
    let all = futures::future::join_all(nodes);
    let _ = tokio::time::timeout(RUN_TIME, all).await;
    let terms = terms.lock().unwrap();
    for (one, next) in terms.iter().zip(terms.iter().skip(1)) {
        assert!(
            one.until <= next.from,
            "two nodes hold the lease: {one:?}, {next:?}"
        );
        assert!(
            one.token < next.token,
            "a token was reused: {one:?}, {next:?}"
        );
    }
    // One node may win every term, but at least one term must exist.
    assert!(
        terms.iter().any(|term| term.node < NODES),
        "no node got the lease"
    );
    terms.len()
}

#[test]
fn no_two_nodes_hold_the_lease_at_once_on_a_bad_network() {
    let runs = 24;
    let least = 200;
    let mut seeds = seeds(1..1 + runs);
    let mut terms = 0;
    for seed in &mut seeds {
        terms += runtime().block_on(contend(seed));
    }
    println!("{terms} terms");
    assert!(
        !seeds.is_complete() || terms > least,
        "{terms} terms are too few for this test"
    );
}
