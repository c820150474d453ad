//! Each attempt is counted once, by its outcome. A gauge shows the waiting requests.

use mainstay::coordination::LeaseStore;
use mainstay::test_util::Stepper;
use test_support::Metrics;
use tokio::time::sleep;
use tower::ServiceExt;

use super::fixtures::*;

#[tokio::test(start_paused = true)]
async fn each_attempt_is_counted_once_by_outcome() {
    let metrics = Metrics::of("quorum", RESOURCE);
    let net = Net::new(3);
    let (mut two, _) = net.node(2);
    let (mut one, links) = metrics.record(|| net.node(1));
    one.acquire(None).await.unwrap();
    settle().await;
    assert_eq!(metrics.changes(), ["lease_attempts_total{elected} 1"]);
    one.renew().await.unwrap();
    assert_eq!(metrics.changes(), ["lease_attempts_total{renewed} 1"]);
    one.release().await;
    assert_eq!(metrics.changes(), [""; 0]);
    while two.acquire(None).await.is_err() {}
    settle().await;
    while one.acquire(None).await.is_ok() {}
    let taken = metrics.changes();
    assert!(
        taken.contains(&"lease_attempts_total{taken} 1".to_owned()),
        "{taken:?}"
    );
    sleep(2 * TTL).await;
    links[0].set(Behaviour::Fails);
    let asked = links[0].count();
    one.acquire(None).await.unwrap();
    settle().await;
    let failed = links[0].count() - asked;
    assert_eq!(
        metrics.changes(),
        [
            "lease_attempts_total{elected} 1".to_owned(),
            format!("lease_transport_errors_total {failed}"),
        ]
    );
    links[0].set(Behaviour::Hangs);
    links[1].set(Behaviour::Hangs);
    let mut dropped = Stepper::new(one.renew());
    assert!(dropped.step().is_pending());
    drop(dropped);
    assert_eq!(metrics.changes(), ["lease_attempts_total{cancelled} 1"]);
    assert!(one.renew().await.is_err());
    assert_eq!(metrics.changes(), ["lease_attempts_total{failed} 1"]);
}

#[tokio::test(start_paused = true)]
async fn gauge_of_waiting_requests_returns_to_zero() {
    let metrics = Metrics::of("acceptor", RESOURCE);
    let acceptor = metrics.record(|| acceptor(1));
    granted(&acceptor, 7, 1).await;
    let mut waits: Vec<_> = (0..3)
        .map(|_| Stepper::new(acceptor.clone().oneshot(wait(TTL))))
        .collect();
    assert!(waits.iter_mut().all(|wait| wait.step().is_pending()));
    assert_eq!(metrics.changes(), ["acceptor_waits 3"]);
    // Each call of `changes` shows only the difference to the previous one.
    drop(waits.pop());
    assert_eq!(metrics.changes(), ["acceptor_waits -1"]);
    for wait in waits {
        wait.finish().await.unwrap();
    }
    assert_eq!(metrics.changes(), ["acceptor_waits -2"]);
}
