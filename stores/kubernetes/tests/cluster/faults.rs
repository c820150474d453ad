//! Lost replies, late writes, rejected requests, and a server that hangs or restarts.

use http::{Method, StatusCode};
use kube::Api;
use mainstay::coordination::{AcquireError, LeaseStore as _, ManualClock, RenewError};
use mainstay_kubernetes::Error;
use mainstay_store_tests::with_wrong_clocks;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::link::{Link, Trouble};
use crate::server::{ADMIN, Cluster, Shared, client, client_of_child, ready};
use crate::{DURATION, SECOND, acquire, assert_taken, cause, holder, store, store_with_ttl};

#[tokio::test]
async fn lost_reply_to_an_acquisition_costs_no_wait() {
    let cluster = Shared::get();
    let link = Link::new(cluster.client());
    let mut lease = store("lost-take", link.client(), &ManualClock::default());
    // The first lost write creates the Lease, and the second one updates it.
    for token in [2, 4] {
        link.set(Trouble::LostReplies);
        lease.acquire(None).await.unwrap_err();
        assert!(matches!(lease.renew().await, Err(RenewError::Lost)));
        link.set(Trouble::None);
        assert_eq!(acquire(&mut lease).await, token);
    }
}

#[tokio::test]
async fn process_that_loses_every_reply_lets_another_lead() {
    let cluster = Shared::get();
    let clock = ManualClock::default();
    let link = Link::new(cluster.client());
    let mut broken = store("lost-always", link.client(), &clock);
    let mut healthy = store("lost-always", cluster.client(), &clock);
    assert_eq!(acquire(&mut healthy).await, 1);
    healthy.release().await;

    link.set(Trouble::LostReplies);
    broken.acquire(None).await.unwrap_err();
    assert_taken(&mut healthy).await;
    clock.advance(2 * SECOND);
    broken.acquire(None).await.unwrap_err();
    assert_eq!(acquire(&mut healthy).await, 3);
}

#[tokio::test]
async fn term_survives_a_404_of_a_proxy() {
    let cluster = Shared::get();
    let clock = ManualClock::default();
    let link = Link::new(cluster.client());
    let mut lease = store("no-route", link.client(), &clock);
    acquire(&mut lease).await;
    link.set(Trouble::NoRoute);
    let failed = lease.renew().await;
    let is_unknown = matches!(failed, Err(RenewError::Unknown { .. }));
    assert!(is_unknown, "{failed:?}");
    clock.advance(2 * SECOND);
    link.set(Trouble::None);
    assert_eq!(lease.renew().await.unwrap().token.number(), 1);
}

#[tokio::test]
async fn lease_is_released_after_a_lost_reply() {
    let cluster = Shared::get();
    let leases = cluster.leases();
    let link = Link::new(cluster.client());
    let mut lease = store("lost-release", link.client(), &ManualClock::default());
    for _ in ["create", "update"] {
        link.set(Trouble::LostReplies);
        lease.acquire(None).await.unwrap_err();
        assert_eq!(holder(&leases, "lost-release").await, lease.identity());
        link.set(Trouble::None);
        lease.release().await;
        assert_eq!(holder(&leases, "lost-release").await, "");
    }
}

#[tokio::test]
async fn term_survives_a_lost_reply_to_a_renewal() {
    let cluster = Shared::get();
    let clock = ManualClock::default();
    let link = Link::new(cluster.client());
    let mut lease = store("lost-renewal", link.client(), &clock);
    let first = lease.acquire(None).await.unwrap();
    clock.advance(3 * SECOND);
    link.set(Trouble::LostReplies);
    let lost = lease.renew().await;
    assert!(matches!(lost, Err(RenewError::Unknown { .. })), "{lost:?}");
    clock.advance(2 * SECOND);
    link.set(Trouble::None);
    let renewed = lease.renew().await.unwrap();
    assert_eq!(renewed.token, first.token);
    assert_eq!(renewed.ends, first.ends.after(5 * SECOND));
}

#[tokio::test]
async fn write_that_arrives_after_the_release_fails() {
    let cluster = Shared::get();
    let link = Link::new(cluster.client());
    let mut lease = store("late", link.client(), &ManualClock::default());
    for method in [Method::POST, Method::PUT] {
        let (sender, mut writes) = mpsc::unbounded_channel();
        link.set(Trouble::LateWrites(sender));
        let late = tokio::select! {
            result = lease.acquire(None) => panic!("{result:?}"),
            late = writes.recv() => late.unwrap(),
        };
        assert_eq!(late.method(), method);
        link.set(Trouble::None);
        lease.release().await;
        let response = cluster.client().send(late).await.unwrap();
        assert_eq!(response.status(), StatusCode::CONFLICT);
        assert_eq!(holder(&cluster.leases(), "late").await, "");
    }
}

#[tokio::test]
async fn late_renewal_does_not_replace_the_next_leader() {
    let cluster = Shared::get();
    let clock = ManualClock::default();
    let link = Link::new(cluster.client());
    let mut old = store("overtaken", link.client(), &clock);
    let mut new = store("overtaken", cluster.client(), &clock);
    acquire(&mut old).await;
    assert_taken(&mut new).await;
    let (sender, mut writes) = mpsc::unbounded_channel();
    link.set(Trouble::LateWrites(sender));
    let late = tokio::select! {
        result = old.renew() => panic!("{result:?}"),
        late = writes.recv() => late.unwrap(),
    };
    link.set(Trouble::None);
    clock.advance(DURATION);
    assert_eq!(acquire(&mut new).await, 2);
    cluster.client().send(late).await.unwrap();
    old.release().await;
    assert_eq!(holder(&cluster.leases(), "overtaken").await, new.identity());
}

#[tokio::test]
async fn endless_conflicts_end_after_three_writes() {
    let cluster = Shared::get();
    let link = Link::new(cluster.client());
    let mut lease = store("contended", link.client(), &ManualClock::default());
    acquire(&mut lease).await;
    link.set(Trouble::Labels("contended"));
    link.take_methods();
    let error = lease.renew().await.unwrap_err();
    assert!(matches!(cause(&error), Error::Contended), "{error:?}");
    let error = lease.acquire(None).await.unwrap_err();
    assert!(matches!(cause(&error), Error::Contended), "{error:?}");
    assert_eq!(link.take_methods().len(), 12);
}

#[tokio::test]
async fn overloaded_server_gets_fewer_requests() {
    let cluster = Shared::get();
    let clock = ManualClock::default();
    let link = Link::new(cluster.client());
    let mut leader = store("overload", link.client(), &clock);
    let mut follower = store("overload", link.client(), &clock);
    acquire(&mut leader).await;
    link.take_methods();

    // A success in between starts the pauses again.
    for _ in 0..2 {
        link.set(Trouble::Overload);
        for seconds in [2, 4, 4] {
            let result = follower.acquire(None).await;
            let Err(AcquireError::Unavailable { retry, .. }) = result else {
                panic!("{result:?}");
            };
            let longest = seconds * SECOND;
            assert!((longest.mul_f64(0.79)..=longest).contains(&retry));
        }
        link.set(Trouble::None);
        assert_taken(&mut follower).await;
        assert_eq!(link.take_methods().len(), 4);
    }

    link.set(Trouble::Overload);
    leader.renew().await.unwrap_err();
    link.set(Trouble::None);
    let began = Instant::now();
    leader.renew().await.unwrap();
    assert!(began.elapsed() >= 2 * SECOND);
}

#[tokio::test]
async fn term_goes_on_when_a_rejected_token_is_replaced() {
    let cluster = Shared::get();
    let clock = ManualClock::default();
    let link = Link::new(cluster.client());
    let mut lease = store("expired", link.client(), &clock);
    acquire(&mut lease).await;
    link.set(Trouble::Detour(client(cluster.address, "expired")));
    let error = lease.renew().await.unwrap_err();
    let Error::Request { source, .. } = cause(&error) else {
        panic!("{error:?}");
    };
    assert!(matches!(&**source, kube::Error::Api(status) if status.code == 401));
    clock.advance(2 * SECOND);
    link.set(Trouble::None);
    assert_eq!(lease.renew().await.unwrap().token.number(), 1);
}

#[tokio::test]
async fn term_survives_a_hang_and_a_restart_of_the_server() {
    let mut cluster = Cluster::start().await;
    let address = cluster.api.address();
    let clock = ManualClock::default();
    let mut leader = store("job", client(address, ADMIN), &clock);
    let mut follower = store("job", client(address, ADMIN), &clock);
    acquire(&mut leader).await;
    assert_taken(&mut follower).await;

    cluster.api.pause();
    let error = leader.renew().await.unwrap_err();
    assert!(matches!(cause(&error), Error::TimedOut(limit) if *limit == 5 * SECOND));
    cluster.api.resume();
    clock.advance(3 * SECOND);
    leader.renew().await.unwrap();

    cluster.api.kill();
    let error = leader.renew().await.unwrap_err();
    assert!(matches!(cause(&error), Error::Request { .. }), "{error:?}");
    follower.acquire(None).await.unwrap_err();
    cluster.api.restart().await;
    ready(address).await;
    clock.advance(3 * SECOND);
    assert_eq!(leader.renew().await.unwrap().token.number(), 1);
    assert_taken(&mut follower).await;

    leader.release().await;
    let leases = Api::default_namespaced(client(address, ADMIN));
    assert_eq!(holder(&leases, "job").await, "");
    assert_eq!(acquire(&mut follower).await, 2);
}

#[tokio::test]
async fn process_with_a_wrong_date_takes_nothing_over() {
    let cluster = Shared::get();
    let mut leader = store_with_ttl("dates", cluster.client(), 60 * SECOND);
    acquire(&mut leader).await;
    with_wrong_clocks("faults::process_with_a_wrong_date", cluster.address);
}

#[tokio::test]
#[ignore = "a process of the test above"]
async fn process_with_a_wrong_date() {
    let mut follower = store_with_ttl("dates", client_of_child(), 60 * SECOND);
    assert_taken(&mut follower).await;
    assert_taken(&mut follower).await;
}
