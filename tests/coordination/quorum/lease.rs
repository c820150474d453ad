//! A lease is acquired, renewed and released, and invalid settings are rejected.

use std::assert_matches;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use allocation_counter::measure;
use mainstay::coordination::{
    AcceptorId, AcquireError, BootClock, Clock, Incarnation, LeaseStore, NodeId, QuorumConfig,
    QuorumLease, RenewError, Safety,
};
use test_support::MS;
use tokio::time::advance;

use super::fixtures::*;
use crate::fixtures::{SkewedClock, token};

#[tokio::test(start_paused = true)]
async fn lease_is_renewed_released_and_granted_to_next_node() {
    for count in [1, 3, 5] {
        let net = Net::new(count);
        let (mut one, links) = net.node(1);
        let (mut two, _) = net.node(2);
        let clock = one.clock();
        let start = clock.now();
        let first = one.acquire(None).await.unwrap();
        settle().await;
        assert_eq!(first.token, token(1));
        assert_eq!(first.ends, start.after(TTL));
        assert_eq!(first.usable_until, first.ends.before(MARGIN));
        advance(299 * MS).await;
        let renewed = one.renew().await.unwrap();
        assert_eq!(
            (renewed.token, renewed.ends),
            (token(1), start.after(300 * MS + TTL))
        );
        let taken = two.acquire(None).await.unwrap_err();
        let AcquireError::Taken { leader, retry } = taken else {
            panic!("{taken:?}");
        };
        assert_eq!(leader, Some(NodeId(1)));
        assert!(retry >= TTL && retry <= timing().held() + TTL / 2);
        one.release().await;
        assert_eq!(two.acquire(None).await.unwrap().token, token(2));
        settle().await;
        assert!(links.iter().all(|link| link.active() == 0));
    }
}

#[test]
fn invalid_acceptors_are_a_config_error() {
    let make = |ids: &[u32], config| {
        let pairs = ids.iter().map(|&id| (AcceptorId(id), acceptor(id)));
        QuorumLease::new(RESOURCE, NodeId(1), pairs, config)
    };
    let _runtime = tokio::runtime::Runtime::new().unwrap();
    let all: Vec<_> = (0..65).collect();
    for ids in [&[][..], &[1, 2], &[1, 2, 3, 4], &[1, 2, 1], &all] {
        let error = make(ids, config()).unwrap_err();
        assert_eq!(error.field(), "acceptors", "{ids:?}");
    }
    for ids in [&[1][..], &[1, 2, 3], &all[..63]] {
        assert!(make(ids, config()).is_ok(), "{ids:?}");
    }
    for ids in [&[1, 2][..], &all[..64]] {
        assert!(make(ids, config().allow_even()).is_ok(), "{ids:?}");
    }
}

#[test]
fn incarnation_is_random_unless_configured() {
    let make = |config| {
        QuorumLease::new(RESOURCE, NodeId(1), [(AcceptorId(1), acceptor(1))], config).unwrap()
    };
    let rng = || config().rng(mainstay::Rng::seeded(7));
    assert_ne!(make(rng()).owner(), make(rng()).owner());
    let named = make(config().incarnation(Incarnation(5)));
    assert_eq!(named.owner().incarnation, Incarnation(5));
    assert_eq!(<QuorumLease<Link> as LeaseStore>::SAFETY, Safety::Fenced);
}

#[tokio::test(start_paused = true)]
async fn renewal_without_a_lease_fails_without_requests() {
    let (mut one, links) = Net::new(3).node(1);
    assert_matches!(one.renew().await, Err(RenewError::Lost));
    let grant = one.acquire(None).await.unwrap();
    settle().await;
    let asked = links[0].count();
    let clock = one.clock();
    // During the margin the lease is held, but cannot be renewed.
    advance(grant.usable_until.since(clock.now())).await;
    assert_matches!(one.renew().await, Err(RenewError::Unknown { source: None }));
    let before = grant.ends.before(Duration::from_nanos(1));
    advance(before.since(clock.now())).await;
    assert_matches!(one.renew().await, Err(RenewError::Unknown { .. }));
    advance(Duration::from_nanos(1)).await;
    assert_matches!(one.renew().await, Err(RenewError::Lost));
    assert_eq!(links[0].count(), asked);
    one.release().await;
    assert_matches!(one.renew().await, Err(RenewError::Lost));
}

#[tokio::test(start_paused = true)]
async fn clock_jump_past_the_end_loses_the_lease() {
    let net = Net::new(3);
    let clock = SkewedClock::new(1.0);
    let (mut one, links) = net.node_with(1, config().clock(clock.clone()));
    one.acquire(None).await.unwrap();
    settle().await;
    for link in &links {
        link.delay(10 * MS);
    }
    let jump = async {
        tokio::time::sleep(15 * MS).await;
        clock.jump(2 * TTL);
    };
    let (renewed, ()) = tokio::join!(one.renew(), jump);
    assert_matches!(renewed, Err(RenewError::Lost));
    assert!(one.renew().await.is_err());
    // The lease has ended for this node, but not for the acceptors, whose clocks have not jumped.
    let taken = one.acquire(None).await;
    assert_matches!(taken, Err(AcquireError::Taken { .. }));
    advance(timing().held()).await;
    assert_eq!(one.acquire(None).await.unwrap().token, token(2));
}

#[tokio::test(start_paused = true)]
async fn acquire_with_a_held_lease_begins_a_new_term() {
    let net = Net::new(3);
    let (mut one, _) = net.node(1);
    assert_eq!(one.acquire(None).await.unwrap().token, token(1));
    assert_eq!(one.acquire(None).await.unwrap().token, token(2));
    one.release().await;
    let (mut two, _) = net.node(2);
    // The ballot of its first attempt is too low. The node learns this and tries again.
    assert_eq!(two.acquire(None).await.unwrap().token, token(3));
}

#[tokio::test(start_paused = true)]
async fn token_is_above_the_floor_or_tokens_are_exhausted() {
    let (mut one, _) = Net::new(3).node(1);
    let floor = Some(token(40));
    assert_eq!(one.acquire(floor).await.unwrap().token, token(41));
    one.release().await;
    let floor = Some(token(7));
    assert_eq!(one.acquire(floor).await.unwrap().token, token(42));
    one.release().await;
    let most = one.acquire(Some(token(u64::MAX))).await;
    assert_matches!(most, Err(AcquireError::Exhausted));
}

#[tokio::test(start_paused = true)]
async fn other_node_gets_the_lease_only_after_its_end() {
    let net = Net::new(3);
    let (mut one, _) = net.node(1);
    let (mut two, _) = net.node(2);
    let grant = one.acquire(None).await.unwrap();
    settle().await;
    drop(one);
    let mut attempts = 0;
    let second = loop {
        match two.acquire(None).await {
            Ok(grant) => break grant,
            Err(AcquireError::Taken { retry, .. }) => tokio::time::sleep(retry).await,
            Err(other) => panic!("{other}"),
        }
        attempts += 1;
    };
    assert!(second.token > grant.token);
    assert!(second.ends.before(TTL) >= grant.ends);
    assert_eq!(attempts, 1, "`retry` is long enough");
}

#[tokio::test(start_paused = true)]
async fn renewal_in_process_is_ready_at_once_without_allocation() {
    let acceptors = [1, 2, 3].map(acceptor);
    let pairs = acceptors.into_iter().map(|one| (one.id(), one));
    let config = QuorumConfig::new(timing()).clock(BootClock);
    let mut lease = QuorumLease::new(RESOURCE, NodeId(1), pairs, config).unwrap();
    lease.acquire(None).await.unwrap();
    settle().await;
    let mut cx = Context::from_waker(Waker::noop());
    let spawned = tokio::runtime::Handle::current()
        .metrics()
        .num_alive_tasks();
    for _ in 0..100 {
        let measured = measure(|| {
            let renewal = pin!(lease.renew());
            assert_matches!(renewal.poll(&mut cx), Poll::Ready(Ok(_)));
        });
        assert_eq!(measured.count_total, 0);
    }
    let after = tokio::runtime::Handle::current()
        .metrics()
        .num_alive_tasks();
    assert_eq!(after, spawned, "a renewal spawns no task");
}
