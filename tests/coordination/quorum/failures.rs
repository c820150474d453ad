//! If acceptors or links fail, each attempt ends in time and reports the cause.

use std::assert_matches;
use std::error::Error as StdError;
use std::time::Duration;

use mainstay::Rng;
use mainstay::coordination::protocol::{Ask, Message};
use mainstay::coordination::{
    AcceptorError, AcceptorId, AcceptorService, AcquireError, Clock, LeaseResponse, LeaseStore,
    Moment, NodeId, QuorumLease, RenewError, StoreError, TokioClock,
};
use mainstay::test_util::Stepper;
use test_support::{Events, MS};
use tokio::time::{Instant, sleep};
use tower::ServiceExt;
use tower::timeout::Timeout;

use super::fixtures::*;
use crate::fixtures::token;

fn source_of(error: &AcquireError) -> String {
    let AcquireError::Unavailable { .. } = error else {
        panic!("{error:?}");
    };
    error.source().expect("the error has a source").to_string()
}

#[tokio::test(start_paused = true)]
async fn lease_works_if_one_of_three_links_fails() {
    for behaviour in [
        Behaviour::Hangs,
        Behaviour::Fails,
        Behaviour::LosesReply,
        Behaviour::LosesReplySilently,
        Behaviour::NeverReady,
    ] {
        let (mut one, links) = Net::new(3).node(1);
        links[0].set(behaviour);
        let start = Instant::now();
        one.acquire(None).await.unwrap();
        one.renew().await.unwrap();
        tokio::task::yield_now().await;
        one.release().await;
        assert_eq!(start.elapsed(), Duration::ZERO, "{behaviour:?}");
        // At most one active call, and an aborted one that the runtime has not dropped yet.
        assert!(links[0].max_active() <= 2, "{behaviour:?}");
    }
}

/// The first acceptor has missed the lease, so it promises to a candidate. The third one then
/// hangs, and the leader gets neither a majority of promises nor of rejections.
#[tokio::test(start_paused = true)]
async fn leader_renews_after_one_acceptor_promised_to_a_candidate() {
    let net = Net::new(3);
    let (mut leader, links) = net.node(1);
    links[0].set(Behaviour::Fails);
    leader.acquire(None).await.unwrap();
    let (mut candidate, _) = net.node(2);
    for _ in 0..5 {
        candidate.acquire(None).await.unwrap_err();
    }
    links[0].set(Behaviour::Works);
    links[2].set(Behaviour::Hangs);
    sleep(TTL / 3).await;
    // The second acceptor rejects the stalled attempt, in time for one with a higher ballot.
    leader.renew().await.unwrap_err();
    leader.renew().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn failing_majority_is_retried_until_the_ttl_has_passed() {
    for (count, broken) in [(1, 1), (3, 2), (2, 1)] {
        let net = Net::new(count);
        let (mut one, links) = net.node_with(1, config().allow_even());
        for link in &links[..broken] {
            link.set(Behaviour::Fails);
        }
        let start = Instant::now();
        let error = one.acquire(None).await.unwrap_err();
        assert_eq!(source_of(&error), "the link is broken");
        assert!(start.elapsed() >= TTL && start.elapsed() <= TTL + 2 * MS);
        // At once, and then every tenth of the ttl, with a jitter of a tenth of that.
        let asked = links[0].count();
        assert!((9..=13).contains(&asked), "called {asked} times");
    }
}

#[tokio::test(start_paused = true)]
async fn hanging_majority_is_called_once_until_the_ttl_has_passed() {
    for behaviour in [
        Behaviour::Hangs,
        Behaviour::LosesReplySilently,
        Behaviour::NeverReady,
    ] {
        let (mut one, links) = Net::new(3).node(1);
        links[0].set(behaviour);
        links[1].set(behaviour);
        let start = Instant::now();
        let error = one.acquire(None).await.unwrap_err();
        assert_matches!(error, AcquireError::Unavailable { source: None, .. });
        assert!(start.elapsed() >= TTL && start.elapsed() <= TTL + 2 * MS);
        assert!(
            links[0].count() <= 1 && links[0].max_active() <= 1,
            "{behaviour:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn lost_response_is_requested_again_in_the_same_attempt() {
    let (mut one, links) = Net::new(3).node(1);
    let first = one.acquire(None).await.unwrap();
    sleep(300 * MS).await;
    for link in &links {
        link.set(Behaviour::LosesReply);
    }
    let heal = async {
        sleep(250 * MS).await;
        for link in &links {
            link.set(Behaviour::Works);
        }
    };
    let (renewed, ()) = tokio::join!(one.renew(), heal);
    let renewed = renewed.unwrap();
    assert_eq!(renewed.token, first.token);
    // The lease is counted from the start of the attempt, not from its end.
    assert_eq!(renewed.ends, first.ends.after(300 * MS));
}

/// Returns a leader whose calls time out after `limit`, and the link to its only acceptor.
async fn leader_with_timeout(limit: Duration, seed: u64) -> (QuorumLease<Timeout<Link>>, Link) {
    let link = Link::new(acceptor(1));
    let links = [(AcceptorId(1), Timeout::new(link.clone(), limit))];
    let config = config().rng(Rng::seeded(seed));
    let mut leader = QuorumLease::new(RESOURCE, NodeId(1), links, config).unwrap();
    leader.acquire(None).await.unwrap();
    (leader, link)
}

#[tokio::test(start_paused = true)]
async fn renewal_has_time_for_a_third_call_after_two_timeouts() {
    for seed in 0..20 {
        for afterwards in [Behaviour::Works, Behaviour::Fails] {
            let (mut leader, link) = leader_with_timeout(TTL / 4, seed).await;
            sleep(300 * MS).await;
            link.set(Behaviour::Hangs);
            let calls_before = link.count();
            let calls = || link.count() - calls_before;
            let outage = async {
                sleep(360 * MS).await;
                assert_eq!(calls(), 2);
                link.set(afterwards);
            };
            let (renewed, ()) = tokio::join!(leader.renew(), outage);
            assert_eq!(renewed.is_ok(), afterwards == Behaviour::Works, "{seed}");
            // Only a call that has succeeded is followed by a fourth, for the accept phase.
            assert_eq!(calls(), 3 + usize::from(renewed.is_ok()), "{seed}");
        }
    }
}

/// A call directly after the timeout would hang too, and block the resend.
#[tokio::test(start_paused = true)]
async fn renewal_waits_for_a_resend_that_comes_in_time() {
    for seed in 0..20 {
        let (mut leader, link) = leader_with_timeout(TTL / 3, seed).await;
        sleep(330 * MS).await;
        link.set(Behaviour::Hangs);
        let outage = async {
            sleep(350 * MS).await;
            link.set(Behaviour::Works);
        };
        let (renewed, ()) = tokio::join!(leader.renew(), outage);
        assert!(renewed.is_ok(), "{seed}: {renewed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn lease_is_lost_only_at_its_end_after_failed_renewal() {
    let (mut one, links) = Net::new(3).node(1);
    let grant = one.acquire(None).await.unwrap();
    let clock = one.clock();
    for link in &links {
        link.set(Behaviour::Fails);
    }
    let error = one.renew().await.unwrap_err();
    let RenewError::Unknown { source: Some(_) } = error else {
        panic!("{error:?}");
    };
    // The node tried until the margin began.
    assert!(clock.now() >= grant.usable_until && clock.now() < grant.ends);
    sleep(MARGIN).await;
    assert_matches!(one.renew().await, Err(RenewError::Lost));
}

#[tokio::test(start_paused = true)]
async fn lease_is_granted_after_quarantine() {
    let clock = TokioClock::new();
    let acceptors = [1, 2, 3].map(|id| {
        let id = AcceptorId(id);
        AcceptorService::new(RESOURCE, id, timing(), store(), clock)
    });
    let links = acceptors.map(Link::new);
    let mut one = lease(1, &links, config());
    let error = one.acquire(None).await.unwrap_err();
    assert_matches!(error, AcquireError::Unavailable { source: None, .. });
    assert!(one.clock().now().since(Moment::ORIGIN) < timing().quarantine());
    // The quarantine ends during this attempt.
    one.acquire(None).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn blocked_disk_does_not_block_the_other_acceptors() {
    let disk = FaultyStore::new(Disk::Blocks);
    let slow = acceptor_with(1, disk.clone());
    let links = [slow, acceptor(2), acceptor(3)].map(Link::new);
    let mut one = lease(1, &links, config());
    let grant = one.acquire(None).await.unwrap();
    assert_eq!(grant.token, token(1));
    disk.wait_for_write();
    one.renew().await.unwrap();
    disk.set(Disk::Keeps);
}

#[tokio::test(start_paused = true)]
async fn error_has_the_disk_failure_as_source() {
    let links = [1, 2, 3].map(|id| Link::new(acceptor_with(id, FaultyStore::new(Disk::Fails))));
    let error = lease(1, &links, config()).acquire(None).await.unwrap_err();
    assert!(source_of(&error).starts_with("the acceptor has failed"));
    // One acceptor may fail.
    let disks = [Disk::Panics, Disk::Keeps, Disk::Keeps];
    let links =
        [1, 2, 3].map(|id| Link::new(acceptor_with(id, FaultyStore::new(disks[id as usize - 1]))));
    lease(1, &links, config()).acquire(None).await.unwrap();
}

/// Without a runtime, the write and its event are on this thread.
#[test]
fn failed_acceptor_warns_once_with_the_cause() {
    let store_error = StoreError::Failed.to_string();
    for (disk, cause) in [
        (Disk::Fails, &*store_error),
        (Disk::Panics, "the store panicked"),
    ] {
        let events = Events::capture();
        let acceptor = acceptor_with(1, FaultyStore::new(disk));
        for _ in 0..2 {
            let call = acceptor.clone().oneshot(accept(ballot(1, 7), 1));
            futures::executor::block_on(call).unwrap_err();
        }
        let warnings = events.warnings_with("the acceptor has failed");
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].contains(cause), "{warnings:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn acceptors_of_other_resource_do_not_grant() {
    let clock = TokioClock::new();
    let links = [1, 2, 3].map(|id| {
        let id = AcceptorId(id);
        Link::new(AcceptorService::embedded(
            "another",
            id,
            timing(),
            store(),
            clock,
        ))
    });
    let mut one = lease(1, &links, config());
    let AcquireError::Unavailable {
        source: Some(source),
        ..
    } = one.acquire(None).await.unwrap_err()
    else {
        panic!("it was granted");
    };
    let error = source.downcast_ref::<AcceptorError>().unwrap();
    assert_matches!(error, AcceptorError::Resource { .. });
}

#[tokio::test(start_paused = true)]
async fn one_acceptor_with_several_ids_is_not_a_majority() {
    let only = acceptor(1);
    let pairs = [1, 2, 3].map(|id| {
        let id = AcceptorId(id);
        (id, Link::new(only.clone()))
    });
    let node = NodeId(1);
    let mut one = QuorumLease::new(RESOURCE, node, pairs, config()).unwrap();
    let error = one.acquire(None).await.unwrap_err();
    assert!(source_of(&error).contains("another answered"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn slow_call_continues_until_next_attempt_or_ttl() {
    let net = Net::new(3);
    let (mut one, links) = net.node(1);
    links[2].delay(50 * MS);
    one.acquire(None).await.unwrap();
    assert_eq!(links[2].active(), 1);
    sleep(101 * MS).await;
    assert_eq!(links[2].active(), 0);
    // The slow acceptor has received the last message, so the first acceptor may fail.
    links[0].set(Behaviour::Fails);
    links[2].delay(Duration::ZERO);
    one.renew().await.unwrap();
    links[0].set(Behaviour::Works);
    one.release().await;
    links[2].set(Behaviour::Hangs);
    one.acquire(None).await.unwrap();
    for _ in 0..3 {
        assert_eq!(links[2].active(), 1);
        one.renew().await.unwrap();
        // The runtime drops aborted calls later.
        sleep(MS).await;
    }
    assert_eq!(links[2].active(), 1);
    sleep(TTL + MS).await;
    assert_eq!(links[2].active(), 0);
}

#[tokio::test(start_paused = true)]
async fn grant_without_majority_is_released() {
    let net = Net::new(3);
    let (mut one, links) = net.node(1);
    // Two acceptors promise, but only one of them receives the next message.
    links[1].delay(10 * MS);
    links[2].set(Behaviour::Hangs);
    let cut = async {
        sleep(15 * MS).await;
        links[1].set(Behaviour::Hangs);
    };
    let (response, ()) = tokio::join!(one.acquire(None), cut);
    assert_matches!(response, Err(AcquireError::Unavailable { .. }));
    let asks = links[0].seen();
    assert_matches!(asks[1], Ask::Message(Message::Accept(_)));
    let free = net.acceptors[0].clone().oneshot(wait(Duration::ZERO));
    assert_matches!(free.await.unwrap(), LeaseResponse::Free { .. });
}

#[tokio::test(start_paused = true)]
async fn panic_of_a_link_propagates_and_leaves_no_active_call() {
    let net = Net::new(3);
    let (mut one, links) = net.node(1);
    links[0].set(Behaviour::Hangs);
    links[2].set(Behaviour::Panics);
    links[1].delay(MS);
    let panicked = std::panic::AssertUnwindSafe(one.acquire(None));
    let panicked = futures::FutureExt::catch_unwind(panicked).await;
    assert!(panicked.is_err());
    assert!(links.iter().all(|link| link.active() == 0));
    for link in &links {
        link.set(Behaviour::Works);
    }
    one.release().await;
    one.acquire(None).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn release_waits_for_a_majority_but_at_most_a_tenth_of_ttl() {
    let net = Net::new(3);
    let (mut one, links) = net.node(1);
    one.acquire(None).await.unwrap();
    settle().await;
    links[0].set(Behaviour::Hangs);
    let mut giving = Stepper::new(one.release());
    assert!(giving.step().is_ready(), "a majority has responded");
    drop(giving);
    one.acquire(None).await.unwrap();
    settle().await;
    links[1].set(Behaviour::Hangs);
    let start = Instant::now();
    one.release().await;
    assert!(start.elapsed() >= TTL / 10 && start.elapsed() <= TTL / 10 + 2 * MS);
}
