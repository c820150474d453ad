//! The lease guard and the work under it.

use std::assert_matches;
use std::cell::Cell;
use std::future::pending;
use std::time::Duration;

use allocation_counter::measure;
use futures::FutureExt as _;
use mainstay::coordination::{BootClock, ElectionConfig, LeaderElection, Resigned, Term};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep, timeout};

use super::fixtures::{Behavior, GRAIN, LeaseServer, Op, election, settle};
use crate::fixtures::token;

#[tokio::test(start_paused = true)]
async fn resign_drops_work_and_then_releases_lease() {
    let (election, server) = election();
    let guard = election.campaign().await.unwrap();
    let term = guard.term().clone();
    let work = tokio::spawn(term.run(pending::<()>()));
    let kept = term.run(pending::<()>());
    settle().await;
    let resigning = guard.resign(10 * SECOND);
    assert!(!term.is_valid(), "the term must end before the first poll");
    let (resigned, ()) = tokio::join!(resigning, async {
        assert!(work.await.unwrap().is_err());
        sleep(300 * MS).await;
        assert_eq!(server.released(), [], "work is still running");
        drop(kept);
    });
    assert_eq!(resigned, Resigned::Free);
    assert_matches!(server.released()[..], [301..=303]);
}

#[tokio::test(start_paused = true)]
async fn resign_waits_for_unfinished_work_up_to_grace() {
    for (grace, expected, waits) in [
        (Duration::ZERO, Resigned::Pending, Duration::ZERO),
        (100 * MS, Resigned::Pending, 100 * MS),
        (10 * SECOND, Resigned::Free, 2 * SECOND),
    ] {
        let (election, server) = election();
        let guard = election.campaign().await.unwrap();
        let kept = guard.run(pending::<()>());
        let start = Instant::now();
        assert_eq!(guard.resign(grace).await, expected);
        let waited = start.elapsed();
        assert!((waits..=waits + GRAIN).contains(&waited), "{waited:?}");
        sleep(3 * SECOND).await;
        assert_matches!(server.released()[..], [2000..=2002], "{grace:?}");
        drop(kept);
    }
}

#[tokio::test(start_paused = true)]
async fn resign_without_work_releases_lease_without_polling() {
    let (election, server) = election();
    let guard = election.campaign().await.unwrap();
    let resigning = guard.resign(SECOND);
    settle().await;
    assert_eq!(
        server.released().len(),
        1,
        "the release must not depend on polling the future"
    );
    assert_eq!(resigning.now_or_never(), Some(Resigned::Free));
    let guard = election.campaign().await.unwrap();
    drop(guard.resign(SECOND));
    settle().await;
    assert_eq!(server.released().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn work_started_after_resign_is_never_polled() {
    let (election, _server) = election();
    let guard = election.campaign().await.unwrap();
    let term = guard.term().clone();
    let polled = Cell::new(false);
    let before = term.run(async { polled.set(true) });
    drop(guard);
    let after = term.run(async { polled.set(true) });
    for work in [before.now_or_never(), after.now_or_never()] {
        assert_eq!(work.unwrap().unwrap_err().token(), token(1));
    }
    assert!(!polled.get());
}

#[tokio::test(start_paused = true)]
async fn panic_in_work_does_not_end_term() {
    let (election, server) = election();
    let guard = election.campaign().await.unwrap();
    let work = guard.run(async { panic!("on purpose") });
    assert!(tokio::spawn(work).await.unwrap_err().is_panic());
    assert!(guard.is_valid());
    sleep(3 * SECOND).await;
    assert!(guard.is_valid());
    assert_eq!(guard.resign(SECOND).await, Resigned::Free);
    assert_eq!(server.released().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn superseded_term_is_followed_by_higher_token() {
    let (election, server) = election();
    let guard = election.campaign().await.unwrap();
    guard.superseded_by(token(41));
    let start = Instant::now();
    let guard = election.campaign().await.unwrap();
    assert_eq!(guard.token(), token(42));
    assert!(
        start.elapsed() >= 150 * MS,
        "the campaign must start after a pause"
    );
    assert!(server.log().contains(&Op::Acquire(Some(41))));
    // A lower token does not change the floor.
    guard.superseded_by(token(7));
    assert_eq!(election.campaign().await.unwrap().token(), token(43));
}

#[tokio::test(start_paused = true)]
async fn largest_token_seen_ends_one_campaign_but_not_election() {
    let (election, server) = election();
    election
        .campaign()
        .await
        .unwrap()
        .superseded_by(token(u64::MAX));
    assert!(election.campaign().await.is_err());
    let guard = election.campaign().await.unwrap();
    assert_eq!(guard.token(), token(2));
    assert_eq!(server.request_count(), 2);
}

#[tokio::test(start_paused = true)]
async fn resign_after_end_of_term_returns_at_once() {
    let (election, server) = election();
    server.state().renewals.otherwise(Behavior::Unknown);
    let guard = election.campaign().await.unwrap();
    sleep(3 * SECOND).await;
    let resigned = timeout(GRAIN, guard.resign(SECOND)).await;
    assert_eq!(resigned, Ok(Resigned::Free));
}

#[tokio::test(start_paused = true)]
async fn resign_with_hanging_store_returns_at_end_of_lease() {
    let (election, server) = election();
    server.state().releases.once(Behavior::Hang);
    let guard = election.campaign().await.unwrap();
    let start = Instant::now();
    assert_eq!(guard.resign(10 * SECOND).await, Resigned::Free);
    let waited = start.elapsed();
    assert!(
        (2 * SECOND..=2 * SECOND + GRAIN).contains(&waited),
        "{waited:?}"
    );
}

#[tokio::test]
async fn validity_checks_do_not_allocate() {
    let server = LeaseServer::new();
    let store = server.store(1, BootClock);
    let election = LeaderElection::new("billing", store, ElectionConfig::default()).unwrap();
    let guard = election.campaign().await.unwrap();
    let (term, mut watch) = (guard.term().clone(), election.watch());
    watch.latest();
    let looks = || {
        assert!(term.is_valid());
        assert!(!term.remaining().is_zero());
        assert!(watch.latest().term().is_some_and(Term::is_valid));
        drop(term.clone());
    };
    assert_eq!(measure(looks).count_total, 0);
    let ready = || assert!(term.run(async {}).now_or_never().unwrap().is_ok());
    if cfg!(target_os = "macos") {
        // There, the first use of a mutex allocates.
        ready();
    }
    assert_eq!(
        measure(ready).count_total,
        0,
        "work that completes at once must not allocate"
    );
    drop(guard);
    let late = || assert!(!term.is_valid());
    assert_eq!(measure(late).count_total, 0);
}
