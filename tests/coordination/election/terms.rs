//! Terms: renewals, and how a term ends.

use std::assert_matches;
use std::future::pending;
use std::time::Duration;

use mainstay::coordination::{ElectionConfig, LeaderElection, LeaseGuard, ManualClock};
use test_support::{MS, SECOND};
use tokio::time::{Instant, advance, sleep};

use super::fixtures::{
    Behavior, GRAIN, LeaseServer, Op, changes, election, settle, state_name, timing,
};
use crate::fixtures::SkewedClock;

/// Returns the time from `start` until work under the term is dropped.
async fn ends(guard: &LeaseGuard, start: Instant) -> Duration {
    assert!(guard.run(pending::<()>()).await.is_err());
    start.elapsed()
}

fn is_at(moment: Duration, expected: Duration) {
    let range = expected..=expected + GRAIN;
    assert!(range.contains(&moment), "{moment:?} for {expected:?}");
}

#[tokio::test(start_paused = true)]
async fn lease_is_renewed_while_guard_is_held() {
    let (election, server) = election();
    let changes = changes(&election);
    let guard = election.campaign().await.unwrap();
    let mut lost = Box::pin(guard.lost());
    let minute = sleep(60 * SECOND);
    tokio::select! {
        () = &mut lost => panic!("the lease was renewed"),
        () = minute => {}
    }
    assert!(guard.is_valid());
    assert_eq!(guard.token().number(), 1, "the term must not change");
    let renewed = server.times(|op| op == Op::Renewed).len();
    assert!(
        (80..=101).contains(&renewed),
        "one renewal in each third of the ttl: {renewed}"
    );
    assert_eq!(*changes.lock().unwrap(), [(0, "elected")]);
}

#[tokio::test(start_paused = true)]
async fn unknown_renewal_keeps_old_deadline() {
    let (election, server) = election();
    let start = Instant::now();
    let changes = changes(&election);
    server.state().renewals.otherwise(Behavior::Unknown);
    let guard = election.campaign().await.unwrap();
    let kept = guard.run(pending::<()>());
    is_at(ends(&guard, start).await, 1800 * MS);
    sleep(100 * MS).await;
    assert_eq!(state_name(&election.leadership()), "expiring");
    assert_eq!(server.released(), [], "work is still running");
    drop(kept);
    settle().await;
    let seen = changes.lock().unwrap().clone();
    let words: Vec<_> = seen.iter().map(|(_, word)| *word).collect();
    assert_eq!(words, ["elected", "at risk", "expiring", "lost"]);
    let times: Vec<_> = seen.iter().map(|(at, _)| *at).collect();
    assert_matches!(
        times[..],
        [0, 1000..=1002, 1800..=1802, 1900..=1905],
        "{times:?}"
    );
    assert_eq!(
        server.released().len(),
        1,
        "the lease must be released before it ends"
    );
}

#[tokio::test(start_paused = true)]
async fn term_at_risk_continues_after_renewal() {
    let (election, server) = election();
    let changes = changes(&election);
    for _ in 0..5 {
        server.state().renewals.once(Behavior::Unknown);
    }
    let guard = election.campaign().await.unwrap();
    sleep(5 * SECOND).await;
    assert!(guard.is_valid());
    let seen = changes.lock().unwrap().clone();
    let words: Vec<_> = seen.iter().map(|(_, word)| *word).collect();
    assert_eq!(words, ["elected", "at risk", "elected"]);
}

#[tokio::test(start_paused = true)]
async fn lease_taken_by_another_node_ends_term_at_once() {
    let (election, server) = election();
    let start = Instant::now();
    server.state().renewals.once(Behavior::Lost);
    let guard = election.campaign().await.unwrap();
    let end = ends(&guard, start).await;
    assert!((600 * MS..=735 * MS).contains(&end), "{end:?}");
    assert_eq!(state_name(&election.leadership()), "lost");
    assert!(!guard.is_valid());
    settle().await;
    assert_eq!(server.log().last(), Some(&Op::Release));
    // A guard that is kept after its term does not block the next campaign.
    assert_eq!(election.campaign().await.unwrap().token().number(), 2);
    assert!(!guard.is_valid());
}

#[tokio::test(start_paused = true)]
async fn hanging_renewal_does_not_delay_reports_or_end() {
    let (election, server) = election();
    let start = Instant::now();
    let changes = changes(&election);
    server.state().renewals.once(Behavior::Hang);
    let guard = election.campaign().await.unwrap();
    is_at(ends(&guard, start).await, 1800 * MS);
    settle().await;
    assert_eq!(
        server.times(|op| op == Op::Renew).len(),
        1,
        "one renewal at a time"
    );
    let seen = changes.lock().unwrap().clone();
    let words: Vec<_> = seen.iter().map(|(_, word)| *word).collect();
    // No work was running, so the lease was released before the watcher ran.
    assert_eq!(words, ["elected", "at risk", "lost"]);
}

/// A renewal that was requested before the lease is at risk still counts afterwards. In the margin
/// it does not.
#[tokio::test(start_paused = true)]
async fn slow_renewal_counts_until_margin() {
    for (takes, goes_on) in [(900 * MS, true), (1300 * MS, false)] {
        let (election, server) = election();
        server.state().renewals.once(Behavior::Late(takes));
        let guard = election.campaign().await.unwrap();
        sleep(4 * SECOND).await;
        assert_eq!(guard.is_valid(), goes_on, "{takes:?}");
    }
}

/// The machine was suspended: the clock has advanced, but no timer has fired.
#[tokio::test(start_paused = true)]
async fn clock_jump_ends_term_before_any_further_work() {
    let clock = ManualClock::default();
    let server = LeaseServer::new();
    let store = server.store(1, clock.clone());
    let election = LeaderElection::new("billing", store, ElectionConfig::default()).unwrap();
    let changes = changes(&election);
    let guard = election.campaign().await.unwrap();
    let term = guard.term().clone();
    let worked = tokio::spawn(async move {
        let work = async {
            sleep(100 * MS).await;
            panic!("polled after the clock jump");
        };
        term.run(work).await
    });
    settle().await;
    clock.advance(3600 * SECOND);
    assert!(!guard.is_valid());
    assert!(worked.await.unwrap().is_err());
    sleep(SECOND).await; // until the timer of the next renewal fires
    let seen = changes.lock().unwrap().clone();
    let words: Vec<_> = seen.iter().map(|(_, word)| *word).collect();
    assert_eq!(
        words,
        ["elected", "lost"],
        "a term that is over must not be reported as at risk"
    );
    assert_eq!(
        server.times(|op| op == Op::Renew),
        [],
        "a term that is over must not be renewed"
    );
}

#[tokio::test(start_paused = true)]
async fn end_of_term_follows_clock_and_not_timer() {
    for rate in [0.5, 0.99, 1.01, 2.0] {
        let server = LeaseServer::new();
        let store = server.store(1, SkewedClock::new(rate));
        let election = LeaderElection::new("billing", store, ElectionConfig::default()).unwrap();
        server.state().renewals.otherwise(Behavior::Hang);
        let start = Instant::now();
        let guard = election.campaign().await.unwrap();
        let end = ends(&guard, start).await;
        if rate < 1.0 {
            is_at(end, (1800 * MS).div_f64(rate));
        } else {
            // The timer was late, but the work was not polled again.
            assert!(end <= 1800 * MS + GRAIN, "{end:?}");
        }
        assert!(!guard.is_valid());
    }
}

#[tokio::test(start_paused = true)]
async fn lost_completes_one_margin_before_end_of_lease() {
    let (election, server) = election();
    server.state().renewals.once(Behavior::Serve);
    server.state().renewals.otherwise(Behavior::Unknown);
    let guard = election.campaign().await.unwrap();
    guard.lost().await;
    let renewed = server.times(|op| op == Op::Renewed)[0];
    let until = server.state().holder.map(|(_, _, until)| until);
    // The server keeps the lease a little longer, because its clock may be faster.
    let left = until.unwrap() - Instant::now();
    let kept_longer = timing().held().saturating_sub(timing().ttl());
    let (least, most) = (198 * MS, 200 * MS + kept_longer);
    assert!((least..=most).contains(&left), "{left:?}");
    assert!((600..=735).contains(&renewed), "{renewed}");
    advance(MS).await;
    guard.lost().await;
}

#[tokio::test(start_paused = true)]
async fn lease_beyond_contract_of_store_is_shortened() {
    let (election, server) = election();
    server.state().acquires.once(Behavior::Long);
    server.state().renewals.once(Behavior::Long);
    server.state().renewals.otherwise(Behavior::Hang);
    let start = Instant::now();
    let guard = election.campaign().await.unwrap();
    let end = ends(&guard, start).await;
    let renewed = server.times(|op| op == Op::Renew)[0];
    let renewed = Duration::from_millis(u64::try_from(renewed).unwrap());
    is_at(end, renewed + 1800 * MS);
}

#[tokio::test(start_paused = true)]
async fn next_renewal_after_slow_one_follows_new_lease() {
    let (election, server) = election();
    server.state().renewals.once(Behavior::Late(900 * MS));
    let _guard = election.campaign().await.unwrap();
    sleep(2 * SECOND).await;
    let renewed = server.times(|op| op == Op::Renewed)[0];
    // More than a third of the renewed lease has already passed.
    let requested = server.times(|op| op == Op::Renew)[1];
    assert!(
        (renewed..=renewed + 2).contains(&requested),
        "{renewed} and {requested}"
    );
}

#[tokio::test(start_paused = true)]
async fn term_is_lost_at_end_of_lease_despite_hanging_release() {
    let (election, server) = election();
    let changes = changes(&election);
    server.state().renewals.otherwise(Behavior::Unknown);
    server.state().releases.once(Behavior::Hang);
    let guard = election.campaign().await.unwrap();
    guard.lost().await;
    sleep(10 * SECOND).await;
    let seen = changes.lock().unwrap().clone();
    let (at, word) = *seen.last().unwrap();
    assert_eq!(word, "lost");
    assert!((2000..=2003).contains(&at), "{seen:?}");
}

#[tokio::test(start_paused = true)]
async fn is_leader_is_true_only_during_a_valid_term() {
    let (election, server) = election();
    assert!(!election.is_leader());
    let guard = election.campaign().await.unwrap();
    assert!(election.clone().is_leader());
    drop(guard);
    assert!(!election.is_leader(), "before the driver has run");

    let guard = election.campaign().await.unwrap();
    server.state().renewals.otherwise(Behavior::Hang);
    sleep(1500 * MS).await;
    assert!(election.is_leader(), "a term at risk is still valid");
    guard.lost().await;
    assert!(!election.is_leader());
}
