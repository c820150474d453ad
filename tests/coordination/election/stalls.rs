//! Elections on an executor that stands still. A jump of the paused clock is such a stall.

use std::time::Duration;

use mainstay::coordination::LeaderElection;
use test_support::{Events, MS, SECOND};
use tokio::time::{Instant, advance, sleep};

use super::fixtures::{Behavior, election, settle};

const WARNING: &str = "the executor was blocked";

#[tokio::test(start_paused = true)]
async fn in_process_term_survives_a_stall_of_6_s_but_not_of_10_s() {
    let election = LeaderElection::in_process("job").unwrap();
    for tenths in 0..40 {
        let guard = election.campaign().await.unwrap();
        sleep(tenths * 100 * MS).await;
        advance(6 * SECOND).await;
        sleep(10 * SECOND).await;
        assert!(guard.is_valid(), "{tenths}");
        advance(10 * SECOND).await;
        assert!(!guard.is_valid(), "{tenths}");
    }
}

#[tokio::test(start_paused = true)]
async fn in_process_handover_does_not_wait_for_the_ttl() {
    let start = Instant::now();
    let election = LeaderElection::in_process("job").unwrap();
    for _ in 0..10 {
        election.lead(|_| async {}).await.unwrap();
    }
    assert!(start.elapsed() < 50 * MS, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn stalls_that_end_terms_warn_once() {
    for renewal in [Behavior::Serve, Behavior::Late(200 * MS)] {
        for tenths in 0..20 {
            let events = Events::capture();
            let (election, server) = election();
            server.state().renewals.otherwise(renewal);
            for _ in 0..3 {
                let guard = election.campaign().await.unwrap();
                sleep(tenths * 100 * MS).await;
                advance(1850 * MS).await;
                drop(guard);
                settle().await;
                let warnings = events.warnings_with(WARNING);
                assert_eq!(warnings.len(), 1, "{renewal:?} {tenths}");
                assert!(warnings[0].contains("spawn_blocking"));
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn failing_store_is_not_reported_as_a_stall() {
    for renewal in [Behavior::Hang, Behavior::Unknown, Behavior::Lost] {
        let events = Events::capture();
        let (election, server) = election();
        let guard = election.campaign().await.unwrap();
        // The term survives this stall.
        advance(1700 * MS).await;
        settle().await;
        server.state().renewals.otherwise(renewal);
        sleep(1700 * MS).await;
        // This one begins when the store has used up nearly all of the time.
        advance(60 * SECOND).await;
        settle().await;
        assert!(!guard.is_valid());
        assert_eq!(events.warnings_with(WARNING), [""; 0], "{renewal:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn stall_after_the_guard_was_dropped_does_not_warn() {
    let events = Events::capture();
    let (election, _server) = election();
    drop(election.campaign().await.unwrap());
    advance(60 * SECOND).await;
    election.shutdown(Duration::MAX).await;
    assert_eq!(events.warnings_with(WARNING), [""; 0]);
}
