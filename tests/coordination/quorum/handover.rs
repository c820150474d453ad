//! The time from one leader to the next.

use std::assert_matches;
use std::time::Duration;

use mainstay::coordination::protocol::Ask;
use mainstay::coordination::{
    AcquireError, ElectionConfig, LeaderElection, LeaseStore, QuorumLease, Resigned,
};
use mainstay::test_util::Stepper;
use test_support::MS;
use tokio::time::{Instant, sleep};

use tower::ServiceExt;

use super::fixtures::*;
use crate::fixtures::token;

/// Campaigns until the lease is granted, as an election does.
async fn campaign(lease: &mut QuorumLease<Link>) -> Instant {
    loop {
        let retry = match lease.acquire(None).await {
            Ok(_) => return Instant::now(),
            Err(AcquireError::Taken { retry, .. }) => {
                let _ = tokio::time::timeout(retry, lease.freed()).await;
                continue;
            }
            Err(AcquireError::Unavailable { retry, .. }) => retry,
            Err(other) => panic!("{other}"),
        };
        sleep(retry).await;
    }
}

/// Holds the lease for `lasts`, and returns the time of the release.
async fn hold(lease: &mut QuorumLease<Link>, lasts: Duration) -> Instant {
    let start = Instant::now();
    while start.elapsed() < lasts {
        sleep(TTL / 3).await;
        let _ = lease.renew().await;
    }
    let end = Instant::now();
    lease.release().await;
    end
}

/// Returns the time from the release to the next grant, if every message takes `delay`.
async fn handover(delay: Duration, lasts: Duration, wait: Duration) -> Duration {
    let net = Net::new(3);
    let (mut one, ones) = net.node_with(1, config());
    let (mut two, twos) = net.node_with(2, config().wait(wait));
    for link in ones.iter().chain(&twos) {
        link.delay(delay);
    }
    one.acquire(None).await.unwrap();
    let (left, came) = tokio::join!(hold(&mut one, lasts), campaign(&mut two));
    came - left
}

#[tokio::test(start_paused = true)]
async fn released_lease_is_granted_after_two_round_trips() {
    let delay = 10 * MS;
    // The release comes before the next attempt, after a renewal, and during a second wait.
    for lasts in [1, 200, 400] {
        let took = handover(delay, lasts * MS, 300 * MS).await;
        // One round trip for the release and its notification, and one for the request and the
        // grant.
        assert!(took >= 4 * delay, "{took:?}");
        assert!(took <= 4 * delay + 8 * MS, "after {lasts} ms: {took:?}");
    }
    // The number of renewals makes no difference. If an attempt is in flight during the release,
    // its response is outdated, and the node waits once more.
    for lasts in [900, 1_500, 2_300, 5_000] {
        let took = handover(delay, lasts * MS, 300 * MS).await;
        assert!(took >= 4 * delay, "{took:?}");
        assert!(took <= 8 * delay + 10 * MS, "after {lasts} ms: {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn handover_is_immediate_only_if_waiting_is_enabled() {
    let took = handover(Duration::ZERO, 700 * MS, 500 * MS).await;
    assert!(took <= 2 * MS, "{took:?}");
    let took = handover(Duration::ZERO, MS, Duration::ZERO).await;
    assert!(took >= TTL / 2, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn wait_requests_are_not_more_frequent_than_the_setting() {
    let net = Net::new(3);
    let (mut one, _) = net.node(1);
    let (mut two, links) = net.node_with(2, config().wait(100 * MS));
    one.acquire(None).await.unwrap();
    settle().await;
    // One acceptor responds at once, and one fails at once.
    let mut taken = Stepper::new(two.acquire(None));
    assert!(taken.step().is_ready());
    drop(taken);
    links[0].set(Behaviour::Fails);
    let before: Vec<_> = links.iter().map(Link::count).collect();
    assert!(tokio::time::timeout(950 * MS, two.freed()).await.is_err());
    for (link, before) in links.iter().zip(before) {
        let waits = link.count() - before;
        assert!((9..=10).contains(&waits), "{waits}");
        assert_matches!(link.seen().last(), Some(Ask::Wait { .. }));
        assert_eq!((link.active(), link.max_active()), (0, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn minority_without_a_lease_does_not_end_the_wait() {
    let net = Net::new(3);
    // The third acceptor was not reached.
    for acceptor in &net.acceptors[..2] {
        granted(acceptor, 7, 1).await;
    }
    let (mut one, _) = net.node(1);
    assert!(tokio::time::timeout(TTL / 2, one.freed()).await.is_err());
    let released = release(ballot(1, 7));
    let _ = net.acceptors[0].clone().oneshot(released).await.unwrap();
    let mut freed = Stepper::new(one.freed());
    assert!(freed.step().is_ready());
}

#[tokio::test(start_paused = true)]
async fn repeated_wrong_hints_do_not_flood_the_acceptors() {
    let net = Net::new(3);
    net.node(1).0.acquire(None).await.unwrap();
    let (mut two, links) = net.node(2);
    for link in &links {
        link.set(Behaviour::RespondsFree);
    }
    let start = Instant::now();
    let mut attempts = 0;
    while start.elapsed() < 900 * MS {
        attempts += 1;
        assert!(attempts <= 60, "too many attempts");
        if let Err(AcquireError::Unavailable { retry, .. }) = two.acquire(None).await {
            sleep(retry).await;
            continue;
        }
        // The first pause is zero, and later ones are at most a tenth of the ttl.
        let paused = Instant::now();
        two.freed().await;
        assert!(paused.elapsed() <= TTL / 10 + MS);
    }
    assert!(attempts >= 9, "{attempts}");
}

#[tokio::test(start_paused = true)]
async fn slow_release_does_not_block_own_next_term() {
    for count in [1, 3] {
        let net = Net::new(count);
        let (mut one, links) = net.node(1);
        one.acquire(None).await.unwrap();
        // The release takes longer than the node waits for it.
        for link in &links {
            link.delay(150 * MS);
        }
        one.release().await;
        let again = one.acquire(None).await;
        assert_eq!(again.unwrap().token, token(2), "{count}");
    }
}

/// When a process ends, its unsent messages and its own acceptor are lost.
#[tokio::test(start_paused = true)]
async fn resigned_lease_is_free_even_if_the_process_ends() {
    let net = Net::new(3);
    let (lease, links) = net.node(1);
    for (link, delay) in links.iter().zip([0, 5, 50]) {
        link.delay(delay * MS);
    }
    let election = LeaderElection::new(RESOURCE, lease, ElectionConfig::default()).unwrap();
    let guard = election.campaign().await.unwrap();
    sleep(200 * MS).await;
    assert_eq!(guard.resign(TTL).await, Resigned::Free);
    let (mut second, links) = net.node(2);
    links[0].set(Behaviour::Fails);
    let start = Instant::now();
    second.acquire(None).await.unwrap();
    assert_eq!(
        start.elapsed(),
        Duration::ZERO,
        "the release did not reach every acceptor"
    );
}
