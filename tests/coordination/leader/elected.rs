//! Leader layers over real elections that share one lease.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::{Arc, Mutex};

use futures::FutureExt;
use mainstay::coordination::protocol::Grant;
use mainstay::coordination::{
    AcquireError, Clock, ElectionConfig, FencingToken, LeaderConfig, LeaderElection, LeaderLayer,
    LeaseStore, NodeId, RenewError, Resigned, Safety, Timing, TokioClock,
};
use mainstay::test_util::{Act, Watch};
use mainstay::{Executed, Kind};
use test_support::MS;
use tokio::time::{Instant, sleep};

use super::fixtures::{
    Fixture, LEADERSHIP_LOST, NOT_LEADER, Stack, over, rejection_details, timing,
};
use crate::fixtures::token;

/// The single lease that all nodes compete for.
#[derive(Debug)]
struct Lease {
    clock: TokioClock,
    holder: Option<(NodeId, Grant)>,
    high: Option<FencingToken>,
    is_down: bool,
    /// Number of running futures in a node's probe at each release of the lease.
    released: Vec<usize>,
    stores: usize,
}

#[derive(Clone, Debug)]
struct LeaseServer(Arc<Mutex<Lease>>);

struct Store {
    server: LeaseServer,
    node: NodeId,
    watch: Arc<Mutex<Option<Watch>>>,
}

impl LeaseServer {
    fn new() -> Self {
        let lease = Lease {
            clock: TokioClock::new(),
            holder: None,
            high: None,
            is_down: false,
            released: Vec::new(),
            stores: 0,
        };
        Self(Arc::new(Mutex::new(lease)))
    }

    /// Creates a node with its election, and the layer over a probe.
    fn node(&self, number: u32) -> Fixture<impl Stack + use<>, LeaderElection> {
        self.0.lock().unwrap().stores += 1;
        let watch = Arc::default();
        let store = Store {
            server: self.clone(),
            node: NodeId(number),
            watch: Arc::clone(&watch),
        };
        let election = LeaderElection::new("orders", store, ElectionConfig::default()).unwrap();
        let layer = LeaderLayer::new("orders", election.watch(), LeaderConfig::default());
        let fixture = over(election, layer.unwrap());
        *watch.lock().unwrap() = Some(fixture.watch.clone());
        fixture
    }
}

impl Store {
    fn grant(&self, token: FencingToken) -> Grant {
        let mut lease = self.server.0.lock().unwrap();
        let ends = lease.clock.now().after(timing().ttl());
        let grant = Grant {
            token,
            usable_until: ends.before(timing().margin()),
            ends,
        };
        lease.holder = Some((self.node, grant));
        lease.high = Some(token);
        grant
    }
}

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl LeaseStore for Store {
    const SAFETY: Safety = Safety::Fenced;

    fn timing(&self) -> Timing {
        timing()
    }

    fn clock(&self) -> Arc<dyn Clock> {
        Arc::new(self.server.0.lock().unwrap().clock)
    }

    async fn acquire(&mut self, floor: Option<FencingToken>) -> Result<Grant, AcquireError> {
        let token = {
            let lease = self.server.0.lock().unwrap();
            let now = lease.clock.now();
            if let Some((node, grant)) = lease.holder.filter(|(_, grant)| now < grant.ends) {
                return Err(AcquireError::Taken {
                    leader: Some(node),
                    retry: grant.ends.since(now),
                });
            }
            let high = lease.high.max(floor);
            high.map_or(FencingToken::FIRST, |high| high.next().unwrap())
        };
        Ok(self.grant(token))
    }

    async fn renew(&mut self) -> Result<Grant, RenewError> {
        let token = {
            let lease = self.server.0.lock().unwrap();
            if lease.is_down {
                return Err(RenewError::Unknown { source: None });
            }
            match lease.holder {
                Some((node, grant)) if node == self.node => grant.token,
                _ => return Err(RenewError::Lost),
            }
        };
        Ok(self.grant(token))
    }

    async fn release(&mut self) {
        let running = self.watch.lock().unwrap().as_ref().map(Watch::alive);
        let mut lease = self.server.0.lock().unwrap();
        if lease.holder.is_some_and(|(node, _)| node == self.node) {
            lease.holder = None;
            lease
                .released
                .push(running.map_or(0, |alive| alive.futures()));
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.server.0.lock().unwrap().stores -= 1;
    }
}

#[tokio::test(start_paused = true)]
async fn elected_node_serves_and_follower_names_it() {
    let server = LeaseServer::new();
    let (one, two) = (server.node(1), server.node(2));
    assert_eq!(rejection_details(one.call().await), NOT_LEADER);
    let first = one.seat.campaign().await.unwrap();
    one.call().await.unwrap();
    assert_eq!(one.seen.lock().unwrap()[0].attached(), Some(&token(1)));
    {
        let mut campaign = pin!(two.seat.campaign());
        assert!(futures::poll!(campaign.as_mut()).is_pending());
        sleep(5000 * MS).await; // the lease is renewed in the meantime
        one.call().await.unwrap();
        let expected = (Kind::NotLeader, Executed::No, Some(NodeId(1)));
        assert_eq!(rejection_details(two.call().await), expected);
    }
    drop(first);
    assert_eq!(rejection_details(one.call().await), NOT_LEADER, "at once");
    let second = two.seat.campaign().await.unwrap();
    two.call().await.unwrap();
    assert_eq!(
        two.seen.lock().unwrap()[0].attached(),
        Some(&second.token())
    );
    assert!(second.token() > token(1));
}

#[tokio::test(start_paused = true)]
async fn resigning_drops_calls_before_releasing_lease() {
    let server = LeaseServer::new();
    let node = server.node(1);
    let guard = node.seat.campaign().await.unwrap();
    node.watch.otherwise(Act::hang());
    let calls = [node.call(), node.call()].map(|call| tokio::spawn(call));
    sleep(100 * MS).await;
    assert_eq!(node.watch.alive().running(), 2);
    let start = Instant::now();
    assert_eq!(guard.resign(500 * MS).await, Resigned::Free);
    assert!(start.elapsed() < 5 * MS, "{:?}", start.elapsed());
    assert_eq!(
        server.0.lock().unwrap().released,
        [0],
        "a call was still running at the release"
    );
    for call in calls {
        assert_eq!(rejection_details(call.await.unwrap()), LEADERSHIP_LOST);
    }
    node.assert_nothing_leaked();
}

/// A call that is not polled cannot be dropped, so the lease is held until its time is over.
#[tokio::test(start_paused = true)]
async fn unpolled_call_delays_release_of_lease() {
    let server = LeaseServer::new();
    let node = server.node(1);
    let guard = node.seat.campaign().await.unwrap();
    node.watch.otherwise(Act::hang());
    let call = node.begin();
    assert_eq!(guard.resign(50 * MS).await, Resigned::Pending);
    assert_eq!(server.0.lock().unwrap().released, [] as [usize; 0]);
    drop(call);
    sleep(MS).await;
    assert_eq!(server.0.lock().unwrap().released, [0]);
}

#[tokio::test(start_paused = true)]
async fn ended_calls_do_not_delay_release_of_lease() {
    for act in [Act::panic(), Act::panic_in_call(), Act::fail(), Act::hang()] {
        let server = LeaseServer::new();
        let node = server.node(1);
        let guard = node.seat.campaign().await.unwrap();
        node.watch.otherwise(act);
        drop(AssertUnwindSafe(node.call()).catch_unwind().now_or_never());
        let too_much = LeaderConfig::default().min_remaining(899 * MS);
        node.layer.handle().reconfigure(too_much).unwrap();
        sleep(10 * MS).await;
        assert_eq!(rejection_details(node.call().await), NOT_LEADER);
        let resigned = guard.resign(100 * MS).await;
        assert_eq!(resigned, Resigned::Free, "{act:?}");
        assert_eq!(server.0.lock().unwrap().released.len(), 1, "{act:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_end_at_margin_without_renewal_and_next_term_serves() {
    let server = LeaseServer::new();
    let node = server.node(1);
    let _guard = node.seat.campaign().await.unwrap();
    sleep(3000 * MS).await;
    server.0.lock().unwrap().is_down = true;
    node.watch.otherwise(Act::hang());
    let response = node.call().await;
    let (now, ends) = {
        let lease = server.0.lock().unwrap();
        let (_, grant) = lease.holder.expect("the lease has not ended");
        (lease.clock.now(), grant.ends)
    };
    assert_eq!(rejection_details(response), LEADERSHIP_LOST);
    let lead = ends.since(now);
    assert!((95 * MS..=100 * MS).contains(&lead), "{lead:?}");
    server.0.lock().unwrap().is_down = false;
    node.watch.otherwise(Act::answer());
    let guard = node.seat.campaign().await.unwrap();
    node.call().await.unwrap();
    let seen = node.seen.lock().unwrap().pop().unwrap();
    assert_eq!(seen.attached(), Some(&guard.token()));
}

#[tokio::test(start_paused = true)]
async fn layer_does_not_keep_election_running() {
    let server = LeaseServer::new();
    let Fixture {
        seat: election,
        layer,
        service,
        watch,
        seen,
    } = server.node(1);
    let guard = election.campaign().await.unwrap();
    drop((election, guard));
    sleep(MS).await;
    assert_eq!(server.0.lock().unwrap().stores, 0, "the election has ended");
    let orphan = Fixture {
        seat: (),
        layer,
        service,
        watch,
        seen,
    };
    assert_eq!(rejection_details(orphan.call().await), NOT_LEADER);
}
