//! Dropping a call after any number of polls leaves a valid state.

use std::assert_matches;

use mainstay::coordination::{LeaseStore, QuorumLease, RenewError};
use mainstay::test_util::Stepper;
use test_support::MS;

use super::fixtures::*;

/// Three acceptors and two nodes. Messages are slow, so that calls are pending often.
struct Cluster {
    one: QuorumLease<Link>,
    links: Vec<Link>,
    two: QuorumLease<Link>,
}

impl Cluster {
    fn new() -> Self {
        let net = Net::new(3);
        let (one, links) = net.node(1);
        let (two, _) = net.node(2);
        for (link, delay) in links.iter().zip(1..) {
            link.delay(delay * MS);
        }
        Self { one, links, two }
    }

    /// Returns true if no dropped call is still active.
    fn is_idle(&self) -> bool {
        self.links.iter().all(|link| link.active() == 0)
    }

    async fn other_node_acquires(&mut self) {
        self.two.acquire(None).await.unwrap();
    }
}

/// Polls `call` up to `polls` times. Returns true if it has ended.
async fn poll<F: Future>(call: F, polls: usize) -> bool {
    let mut call = Stepper::new(call);
    for _ in 0..polls {
        if call.step().is_ready() {
            return true;
        }
        call.woken().await;
    }
    false
}

#[tokio::test(start_paused = true)]
async fn dropped_acquire_releases_the_lease() {
    for polls in 0.. {
        let mut cluster = Cluster::new();
        let ended = poll(cluster.one.acquire(None), polls).await;
        if ended {
            assert!(polls > 5, "{polls} polls are too few for this test");
            break;
        }
        assert!(cluster.is_idle(), "{polls}");
        let renewed = cluster.one.renew().await;
        assert_matches!(renewed, Err(RenewError::Lost), "{polls}");
        cluster.one.release().await;
        tokio::time::sleep(10 * MS).await;
        cluster.other_node_acquires().await;
    }
}

#[tokio::test(start_paused = true)]
async fn acquire_succeeds_after_a_dropped_acquire() {
    for polls in 0.. {
        let mut cluster = Cluster::new();
        if poll(cluster.one.acquire(None), polls).await {
            break;
        }
        cluster.one.acquire(None).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_renewal_keeps_the_lease() {
    for polls in 0.. {
        let mut cluster = Cluster::new();
        let grant = cluster.one.acquire(None).await.unwrap();
        tokio::time::sleep(10 * MS).await;
        if poll(cluster.one.renew(), polls).await {
            assert!(polls > 5, "{polls} polls are too few for this test");
            break;
        }
        assert!(cluster.is_idle(), "{polls}");
        let clock = cluster.one.clock();
        assert!(clock.now() < grant.usable_until);
        // The lease is still held: no other node can get it, and this node may renew it.
        assert!(cluster.two.acquire(None).await.is_err(), "{polls}");
        let renewed = cluster.one.renew().await;
        assert!(!matches!(renewed, Err(RenewError::Lost)), "{polls}");
        cluster.one.release().await;
        tokio::time::sleep(10 * MS).await;
        cluster.other_node_acquires().await;
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_release_ends_the_lease_after_its_first_poll() {
    for polls in 0.. {
        let mut cluster = Cluster::new();
        cluster.one.acquire(None).await.unwrap();
        tokio::time::sleep(10 * MS).await;
        let ended = poll(cluster.one.release(), polls).await;
        let renewed = cluster.one.renew().await;
        assert_eq!(renewed.is_ok(), polls == 0, "{polls}");
        if ended {
            assert!(polls > 1, "{polls} polls are too few for this test");
            break;
        }
        tokio::time::sleep(10 * MS).await;
        assert!(cluster.is_idle(), "{polls}");
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_wait_leaves_no_active_call() {
    for polls in 0.. {
        let mut cluster = Cluster::new();
        cluster.one.acquire(None).await.unwrap();
        tokio::time::sleep(10 * MS).await;
        let (mut two, links) = (cluster.two, cluster.links);
        let _ = two.acquire(None).await;
        let own: Vec<_> = links.iter().map(Link::another).collect();
        let mut three = lease(3, &own, config());
        let freed = async {
            let release = async {
                tokio::time::sleep(20 * MS).await;
                cluster.one.release().await;
            };
            tokio::join!(three.freed(), release)
        };
        let ended = poll(freed, polls).await;
        assert!(own.iter().all(|link| link.active() == 0), "{polls}");
        if ended {
            break;
        }
    }
}
