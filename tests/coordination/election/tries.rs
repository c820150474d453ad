//! `try_campaign` waits for a release of its own election, but not for a lock that is in use.

use std::assert_matches;
use std::future::pending;
use std::pin::pin;

use futures::{FutureExt as _, poll};
use mainstay::coordination::{CampaignError, LeaderElection};
use test_support::{MS, SECOND};
use tokio::time::{Instant, advance, interval, sleep, timeout, timeout_at};

use super::fixtures::{Behavior, GRAIN, LeaseServer, election, settle, timing};
use crate::fixtures::token;

fn with_slow_release() -> (LeaderElection, LeaseServer) {
    let (election, server) = election();
    server.state().releases.otherwise(Behavior::Late(SECOND));
    (election, server)
}

#[track_caller]
fn assert_none_at_once(election: &LeaderElection) {
    let tried = election.try_campaign().now_or_never();
    assert_matches!(tried, Some(Ok(None)));
}

async fn wins(election: &LeaderElection) -> bool {
    election.try_campaign().await.unwrap().is_some()
}

#[tokio::test(start_paused = true)]
async fn try_beside_a_campaign_term_or_hold_returns_at_once() {
    let (election, _server) = with_slow_release();
    let mut campaign = pin!(election.campaign());
    assert!(poll!(&mut campaign).is_pending());
    assert_none_at_once(&election);

    let guard = campaign.await.unwrap();
    assert_none_at_once(&election);

    guard.hold_at_least(5 * SECOND);
    drop(guard);
    sleep(4999 * MS).await;
    assert_none_at_once(&election);
    sleep(MS).await;
    assert!(wins(&election).await);
}

#[tokio::test(start_paused = true)]
async fn try_beside_work_of_the_last_term_returns_at_once() {
    let (election, _server) = with_slow_release();
    let work = election.campaign().await.unwrap().run(pending::<()>());
    assert_none_at_once(&election);
    drop(work);
    assert!(wins(&election).await);
}

#[tokio::test(start_paused = true)]
async fn try_behind_a_waiting_campaign_or_try_returns_at_once() {
    let (election, _server) = with_slow_release();
    let campaign = election.campaign().map(drop).boxed();
    let other_try = election.try_campaign().map(drop).boxed();
    assert!(wins(&election).await);
    for mut waiting in [campaign, other_try] {
        assert!(poll!(&mut waiting).is_pending());
        assert_none_at_once(&election);
        drop(waiting);
        assert!(wins(&election).await);
    }
}

#[tokio::test(start_paused = true)]
async fn try_after_an_expired_term_returns_at_once() {
    let (election, _server) = with_slow_release();
    let guard = election.campaign().await.unwrap();
    advance(timing().ttl()).await;
    drop(guard);
    assert_none_at_once(&election);
}

#[tokio::test(start_paused = true)]
async fn try_after_a_rejected_renewal_returns_at_once() {
    let (election, server) = with_slow_release();
    server.state().renewals.once(Behavior::Lost);
    election.campaign().await.unwrap().lost().await;
    assert_none_at_once(&election);
}

#[tokio::test(start_paused = true)]
async fn try_after_a_superseded_term_returns_at_once() {
    let (election, _server) = with_slow_release();
    election.campaign().await.unwrap().superseded_by(token(7));
    assert_none_at_once(&election);
}

#[tokio::test(start_paused = true)]
async fn late_end_of_a_rejected_try_hides_no_later_term() {
    let (election, server) = with_slow_release();
    server.state().acquires.once(Behavior::Taken(None, SECOND));
    let mut rejected = pin!(election.try_campaign());
    assert!(poll!(&mut rejected).is_pending());
    settle().await;
    let guard = election.campaign().await.unwrap();
    assert!(rejected.await.unwrap().is_none());
    assert_none_at_once(&election);
    drop(guard);
    assert!(wins(&election).await);
}

/// The driver sends its reply before it returns the permit, which only another thread can notice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn try_after_a_rejected_try_reaches_the_store() {
    let (election, server) = election();
    let taken = Behavior::Taken(None, SECOND);
    server.state().acquires.otherwise(taken);
    for _ in 0..2000 {
        assert!(!wins(&election).await);
    }
    assert_eq!(server.request_count(), 2000);
}

#[tokio::test(start_paused = true)]
async fn hung_release_delays_a_try_until_the_lease_ends() {
    let (election, server) = election();
    server.state().releases.once(Behavior::Hang);
    assert!(wins(&election).await);
    let start = Instant::now();
    assert!(timeout(SECOND, election.try_campaign()).await.is_err());
    assert!(wins(&election).await);
    assert!(start.elapsed().abs_diff(timing().held()) <= GRAIN);
}

#[tokio::test(start_paused = true)]
async fn shutdown_stops_a_try_that_waits_for_the_release() {
    let (election, _server) = with_slow_release();
    assert!(wins(&election).await);
    let (tried, _) = tokio::join!(election.try_campaign(), election.shutdown(5 * SECOND));
    assert_eq!(tried.unwrap_err(), CampaignError::Stopped);
}

#[tokio::test(start_paused = true)]
async fn timeout_from_the_tick_skips_a_late_run() {
    for (max_delay, expected) in [(60 * SECOND, vec![0, 90, 120]), (5 * SECOND, vec![0, 120])] {
        let (election, _server) = election();
        let start = Instant::now();
        let mut ticks = interval(60 * SECOND);
        let mut runs = Vec::new();
        for length in [90 * SECOND, SECOND, SECOND] {
            let due = ticks.tick().await;
            if let Ok(tried) = timeout_at(due + max_delay, election.try_campaign()).await {
                runs.push(start.elapsed().as_secs());
                tried.unwrap().unwrap().run(sleep(length)).await.unwrap();
            }
        }
        assert_eq!(runs, expected);
    }
}
