//! The log names the reason why a leader's job has stopped.

use std::future::pending;
use std::time::Duration;

use mainstay::coordination::{ElectionConfig, LeaderElection, LocalNode};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use test_support::{Events, MS, SECOND, runtime};
use tokio::time::{advance, sleep};

use super::fixtures::{Behavior, LeaseServer, Op, election, settle};
use crate::fixtures::{SkewedClock, only_loss};

const EXPIRED: &str = "term 1 expired: its lease of 2s was not renewed in time";

async fn loss_after(first: &[Behavior], rest: Behavior) -> String {
    let events = Events::capture();
    let (election, server) = election();
    let _guard = election.campaign().await.unwrap();
    for behavior in first {
        server.state().renewals.once(*behavior);
    }
    server.state().renewals.otherwise(rest);
    sleep(10 * SECOND).await;
    only_loss(&events)
}

#[tokio::test(start_paused = true)]
async fn expired_lease_has_the_last_error_of_the_store() {
    let loss = loss_after(&[Behavior::Fails("busy")], Behavior::Fails("denied")).await;
    assert!(
        loss.starts_with(&format!("{EXPIRED}; last error: ")),
        "{loss}"
    );
    assert!(loss.ends_with(": denied"), "{loss}");
}

#[tokio::test(start_paused = true)]
async fn error_before_a_successful_renewal_is_not_blamed() {
    let first = [Behavior::Fails("busy"), Behavior::Serve];
    assert_eq!(loss_after(&first, Behavior::Unknown).await, EXPIRED);
}

#[tokio::test(start_paused = true)]
async fn hanging_store_is_named() {
    let loss = loss_after(&[], Behavior::Hang).await;
    let start = format!("{EXPIRED}; the last request to the store had no response after 1.");
    assert!(loss.starts_with(&start), "{loss}");
}

#[tokio::test(start_paused = true)]
async fn rejected_renewal_is_named() {
    let loss = loss_after(&[Behavior::Fails("busy")], Behavior::Lost).await;
    assert!(
        loss.starts_with("term 1 ended: the store reported"),
        "{loss}"
    );
}

#[tokio::test(start_paused = true)]
async fn stall_is_not_blamed_on_the_store() {
    let events = Events::capture();
    let (election, _server) = election();
    let _guard = election.campaign().await.unwrap();
    advance(10 * SECOND).await;
    settle().await;
    let loss = only_loss(&events);
    assert!(
        loss.starts_with(&format!("{EXPIRED}; the election's task ran late")),
        "{loss}"
    );
}

#[test]
fn end_of_the_runtime_is_not_an_expiry() {
    let events = Events::capture();
    let runtime = runtime();
    let _guard = runtime.block_on(async { election().0.campaign().await.unwrap() });
    drop(runtime);
    let loss = only_loss(&events);
    assert!(
        loss.starts_with("term 1 ended: the election's runtime"),
        "{loss}"
    );
}

#[test]
fn exit_advises_a_shutdown_which_prevents_the_warning() {
    for shuts_down in [false, true] {
        let events = Events::capture();
        runtime().block_on(async {
            let (election, _server) = election();
            let _guard = election.campaign().await.unwrap();
            if shuts_down {
                election.shutdown(SECOND).await;
            }
        });
        if shuts_down {
            assert_eq!(events.warnings_with(""), [""; 0]);
        } else {
            let loss = only_loss(&events);
            assert!(loss.ends_with("the election's `shutdown` first"), "{loss}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn panic_of_the_store_is_not_blamed_on_the_runtime() {
    assert_eq!(
        loss_after(&[], Behavior::Panic).await,
        "term 1 ended: a panic has stopped the election"
    );
}

#[test]
fn exit_after_a_lost_majority_names_the_majority() {
    let events = Events::capture();
    runtime().block_on(async {
        let [leader, _second, _third] = LocalNode::quorum("job").unwrap();
        let guard = leader.election().campaign().await.unwrap();
        leader.disconnect();
        guard.run(pending::<()>()).await.unwrap_err();
    });
    let loss = only_loss(&events);
    assert!(
        loss.starts_with(&format!("{EXPIRED}; no majority")),
        "{loss}"
    );
}

#[test]
fn exit_after_a_stall_names_the_stall() {
    for (before_stall, last_request) in [(MS, Op::Granted(1)), (750 * MS, Op::Renew)] {
        let events = Events::capture();
        runtime().block_on(async {
            let (server, clock) = (LeaseServer::new(), SkewedClock::new(1.0));
            server.state().renewals.otherwise(Behavior::Late(200 * MS));
            let store = server.store(1, clock.clone());
            let election = LeaderElection::new("billing", store, ElectionConfig::default());
            let _guard = election.unwrap().campaign().await.unwrap();
            sleep(before_stall).await;
            assert_eq!(server.log().last(), Some(&last_request));
            clock.jump(10 * SECOND);
        });
        let loss = only_loss(&events);
        assert!(
            loss.starts_with(&format!("{EXPIRED}; the election's task ran late")),
            "{loss}"
        );
    }
}

#[test]
fn missing_runtime_advises_no_unavailable_setting() {
    for error in [
        LocalNode::quorum::<3>("job").unwrap_err(),
        LeaderElection::in_process("job").unwrap_err(),
    ] {
        assert_eq!(
            error.to_string(),
            "runtime is missing, but must be a tokio runtime; call this function inside one"
        );
    }
}

/// Returns the log of a shutdown after 10 s.
async fn shutdown_log(election: &LeaderElection, job_time: Duration) -> String {
    let events = Events::capture();
    let shutdown = Shutdown::on(sleep(10 * SECOND), ShutdownConfig::default()).unwrap();
    let job = move |_| sleep(job_time);
    shutdown.leader(election, job).run().await.unwrap();
    events.fields().join("\n")
}

#[tokio::test(start_paused = true)]
async fn shutdown_logs_only_the_job_that_it_drops() {
    const DROPS: &str = "the shutdown drops the leader's job";
    let log = shutdown_log(&election().0, 60 * SECOND).await;
    assert_eq!(log.matches(DROPS).count(), 1, "{log}");
    let end = "the leader's job was dropped for billing; any other work has finished";
    assert!(log.ends_with(end), "{log}");
    assert!(log.contains("25s is cut; the setting is `ShutdownConfig::limit`"));

    let (former_leader, server) = election();
    server.state().renewals.otherwise(Behavior::Lost);
    server
        .state()
        .acquires
        .once(Behavior::Serve)
        .otherwise(Behavior::Taken(None, SECOND));
    for (election, job_time) in [(election().0, SECOND), (former_leader, 60 * SECOND)] {
        let log = shutdown_log(&election, job_time).await;
        assert!(!log.contains(DROPS), "{log}");
        assert!(log.ends_with("all work has finished"), "{log}");
    }
}

#[tokio::test(start_paused = true)]
async fn local_node_names_the_disconnected_side() {
    for (cut, side) in [(0..1, "this"), (1..3, "another")] {
        let events = Events::capture();
        let nodes = LocalNode::quorum::<3>("job").unwrap();
        assert_eq!(
            events.fields().join("\n").matches("in memory only").count(),
            1
        );
        let guard = nodes[0].election().campaign().await.unwrap();
        nodes[cut].iter().for_each(LocalNode::disconnect);
        guard.run(pending::<()>()).await.unwrap_err();
        sleep(SECOND).await;
        let loss = only_loss(&events);
        assert!(
            loss.ends_with(&format!("{side} node is disconnected")),
            "{loss}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_without_a_limit_logs_no_duration() {
    let events = Events::capture();
    let config = ShutdownConfig::default().limit(Duration::MAX);
    Shutdown::on(async {}, config).unwrap().run().await.unwrap();
    let log = events.fields().join("\n");
    assert!(
        log.contains("`ShutdownConfig::limit` is unlimited"),
        "{log}"
    );
}
