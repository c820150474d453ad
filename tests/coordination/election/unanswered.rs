//! The count of renewals that get no response.

use std::future::pending;

use mainstay::coordination::{ElectionConfig, FencingToken, LeaderElection, LocalNode, TokioClock};
use test_support::{MS, Metrics, SECOND, runtime};
use tokio::time::sleep;

use super::fixtures::{Behavior, LeaseServer, Op, election};
use crate::fixtures::SkewedClock;

#[track_caller]
fn assert_failed(metrics: &Metrics, expected: u32) {
    let seen = metrics.value("mainstay_election_renewals_failed_total", None);
    assert!((seen - f64::from(expected)).abs() < 0.1, "{seen}");
}

fn hanging_store() -> (LeaderElection, LeaseServer, Metrics) {
    let metrics = Metrics::of("election", "billing");
    let (election, server) = metrics.record(election);
    server.state().renewals.otherwise(Behavior::Hang);
    (election, server, metrics)
}

/// Waits until the first renewal is running.
async fn until_renewal(server: &LeaseServer) {
    sleep(SECOND).await;
    assert_eq!(server.log().last(), Some(&Op::Renew));
}

#[test]
fn lost_majority_counts_one_renewal_also_at_an_exit() {
    for exits_at_once in [true, false] {
        let metrics = Metrics::of("election", "billing");
        runtime().block_on(async {
            let nodes = metrics.record(|| LocalNode::quorum::<3>("billing").unwrap());
            let guard = nodes[0].election().campaign().await.unwrap();
            nodes[0].disconnect();
            guard.run(pending::<()>()).await.unwrap_err();
            if !exits_at_once {
                sleep(5 * SECOND).await;
            }
        });
        assert_failed(&metrics, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn failed_and_unanswered_renewals_count_once_each() {
    for last in [Behavior::Hang, Behavior::Lost] {
        let (election, server, metrics) = hanging_store();
        server.state().renewals.once(Behavior::Unknown).once(last);
        let _guard = election.campaign().await.unwrap();
        sleep(5 * SECOND).await;
        assert_failed(&metrics, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn unanswered_renewal_of_a_hold_is_counted() {
    for (hold, expected) in [(SECOND, 0), (60 * SECOND, 1)] {
        let (election, _server, metrics) = hanging_store();
        election.lead_once(hold, |_| async {}).await.unwrap();
        sleep(5 * SECOND).await;
        assert_failed(&metrics, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn unanswered_renewal_during_a_seal_is_counted() {
    let metrics = Metrics::of("election", "billing");
    let server = LeaseServer::new();
    server.state().renewals.once(Behavior::Hang);
    let store = server.store(1, TokioClock::new());
    let config = ElectionConfig::default().sealing(async |token: FencingToken| {
        if token == FencingToken::FIRST {
            pending::<()>().await;
        }
        Ok(())
    });
    let election = metrics.record(|| LeaderElection::new("billing", store, config).unwrap());
    let _guard = election.campaign().await.unwrap();
    assert_failed(&metrics, 1);
}

#[tokio::test(start_paused = true)]
async fn resignation_and_shutdown_count_no_running_renewal() {
    let (election, server, metrics) = hanging_store();
    let guard = election.campaign().await.unwrap();
    until_renewal(&server).await;
    drop(guard);
    let _guard = election.campaign().await.unwrap();
    until_renewal(&server).await;
    election.shutdown(SECOND).await;
    sleep(5 * SECOND).await;
    assert_failed(&metrics, 0);
}

#[test]
fn exit_or_stall_counts_no_running_renewal() {
    for (stall, then_runs) in [(MS, false), (5 * SECOND, false), (5 * SECOND, true)] {
        let metrics = Metrics::of("election", "billing");
        let _guard = runtime().block_on(async {
            let (server, clock) = (LeaseServer::new(), SkewedClock::new(1.0));
            server.state().renewals.otherwise(Behavior::Hang);
            let store = server.store(1, clock.clone());
            let create = || LeaderElection::new("billing", store, ElectionConfig::default());
            let guard = metrics.record(create).unwrap().campaign().await.unwrap();
            until_renewal(&server).await;
            clock.jump(stall);
            if then_runs {
                sleep(SECOND).await;
            }
            guard
        });
        assert_failed(&metrics, 0);
    }
}
