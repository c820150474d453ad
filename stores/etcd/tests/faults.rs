//! Leases and fenced writes while clients, connections and servers fail.

pub mod support;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::coordination::{BootClock, Clock, FencingToken, LeaseStore, Moment, TimingConfig};
use mainstay_etcd::{EtcdConfig, EtcdLease};
use mainstay_store_tests::{Candidates, Disturb, Proxy, campaign, disturb, rounds};
use tokio::task::JoinSet;
use tokio::time::sleep;

use support::{TTL, connect, eventually, lease, start, write, written};

const NAME: &str = "contest";

#[tokio::test]
#[ignore = "a process of late_write_of_an_old_leader_never_lands"]
async fn candidate() {
    let address = std::env::var("ETCD").unwrap().parse().unwrap();
    let lease = lease(&connect([address]).await, NAME, std::process::id());
    let fence = lease.fence();
    campaign(lease, async |token| write(&fence, token).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn late_write_of_an_old_leader_never_lands() {
    let mut etcd = start().await;
    let address = etcd.address();
    let environment = vec![("ETCD", address.to_string())];
    let candidates = Candidates::start(3, "candidate", environment);
    let rounds = rounds(4);
    let terms = candidates.survive(&mut etcd.server, TTL, rounds, 7).await;
    let written = written(connect([address]).await).await;
    assert!(written.is_sorted(), "a late write landed: {written:?}");
    let count = written.chunk_by(|a, b| a == b).count();
    let part = |percent: usize| terms.failovers.get(terms.failovers.len() * percent / 100);
    println!(
        "{rounds} faults, {count} terms, {} writes, {} late ones rejected",
        written.len(),
        terms.stale,
    );
    let (half, most, longest) = (part(50), part(90), terms.failovers.last());
    println!("time to the next leader: median {half:?}, p90 {most:?}, longest {longest:?}");
    // etcd counts whole seconds, and looks for expired leases every 0.5 s. After a restart it adds
    // one election timeout to all leases.
    let limit = TTL.mul_f64(1.5) + Duration::from_secs(2);
    assert!(longest < Some(&limit), "{terms:?}");
}

/// The last term that a client of the test below was granted.
#[derive(Debug)]
struct LastTerm {
    token: FencingToken,
    /// `None` after its release.
    ends: Option<Moment>,
}

/// Changes the end of this term, and returns true if it is still the last one.
fn set_end(last: &Mutex<Option<LastTerm>>, token: FencingToken, ends: Option<Moment>) -> bool {
    let mut last = last.lock().unwrap();
    let term = last.as_mut().filter(|last| last.token == token);
    term.map(|term| term.ends = ends).is_some()
}

async fn compete(mut lease: EtcdLease, last: Arc<Mutex<Option<LastTerm>>>) {
    loop {
        let Ok(grant) = lease.acquire(None).await else {
            sleep(Duration::from_millis(20)).await;
            continue;
        };
        let term = LastTerm {
            token: grant.token,
            ends: Some(grant.ends),
        };
        if let Some(before) = last.lock().unwrap().replace(term) {
            assert!(before.token < grant.token, "{before:?} {grant:?}");
            assert!(before.ends <= Some(BootClock.now()), "{before:?} {grant:?}");
        }
        sleep(Duration::from_millis(30)).await;
        let renewed = lease.renew().await;
        if let Ok(new) = &renewed {
            let is_last = set_end(&last, grant.token, Some(new.ends));
            assert!(is_last, "{renewed:?} after a later term");
        }
        sleep(Duration::from_millis(10)).await;
        // Its user stops here, before the release.
        set_end(&last, grant.token, None);
        lease.release().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_client_holds_the_lease_under_faults() {
    let mut etcd = start().await;
    let proxy = Proxy::new(etcd.address()).await;
    let last = Arc::new(Mutex::new(None::<LastTerm>));
    let mut clients = JoinSet::new();
    for node in 0..8 {
        let lease = lease(&connect([proxy.address()]).await, NAME, node);
        clients.spawn(compete(lease, Arc::clone(&last)));
    }
    let faults = rounds(12);
    disturb(&mut etcd.server, &proxy, &Disturb::ALL, faults, 11).await;
    assert!(clients.try_join_next().is_none(), "a client panicked");
    clients.shutdown().await;
    let terms = last.lock().unwrap().take().unwrap();
    // The leases of the clients that were just stopped end by themselves.
    let mut client = connect([etcd.address()]).await;
    let none_is_left = async || match client.leases().await {
        Ok(left) if left.leases().is_empty() => Ok(()),
        left => Err(format!("{left:?}")),
    };
    eventually(none_is_left).await;
    println!("{faults} faults, last term {terms:?}");
}

/// Runs at 90 % of the true rate.
#[derive(Debug)]
struct SlowClock;

impl Clock for SlowClock {
    fn now(&self) -> Moment {
        let elapsed = BootClock.now().since(Moment::ORIGIN);
        Moment::from_origin(elapsed.mul_f64(0.9))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn holder_with_a_slow_clock_stops_first() {
    let etcd = start().await;
    let client = connect([etcd.address()]).await;
    // Both need exactly the largest whole number of seconds below the rounding.
    for ttl in [1_636, 2_454].map(Duration::from_millis) {
        let config = EtcdConfig::from(TimingConfig::default().ttl(ttl));
        let open = |config| EtcdLease::new("slow", client.clone(), config).unwrap();
        let mut slow = open(config.clone().clock(SlowClock));
        let old = slow.acquire(None).await.unwrap();
        let mut next = open(config);
        let new = loop {
            match next.acquire(None).await {
                Ok(grant) => break grant,
                Err(_) => next.freed().await,
            }
        };
        assert!(SlowClock.now() >= old.ends && old.token < new.token);
        next.release().await;
    }
}
