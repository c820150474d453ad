//! The log of an election whose acceptors are down.

use std::future::pending;

use mainstay::coordination::{ElectionConfig, LeaderElection};
use test_support::Events;
use tokio::time::{sleep, timeout};
use tower::ServiceExt as _;

use super::fixtures::{Behaviour, Link, Net, TTL, ballot, config, prepare};
use crate::fixtures::{SkewedClock, only_loss};

fn election() -> (LeaderElection, Vec<Link>) {
    let (lease, links) = Net::new(3).node(1);
    let election = LeaderElection::new("ledger", lease, ElectionConfig::default());
    (election.unwrap(), links)
}

#[tokio::test(start_paused = true)]
async fn lost_majority_is_named_and_the_log_stays_short() {
    use Behaviour::{Fails, Hangs};
    for (second, third, results) in [
        (Fails, Fails, "2 failed; last error: the link is broken"),
        (Hangs, Hangs, "2 did not respond in time"),
        (
            Fails,
            Hangs,
            "1 failed, 1 did not respond in time; last error: the link is broken",
        ),
    ] {
        let (election, links) = election();
        let events = Events::capture();
        let guard = election.campaign().await.unwrap();
        links[1].set(second);
        guard.run(sleep(10 * TTL)).await.unwrap();
        assert_eq!(
            events.fields().len(),
            1,
            "a minority that is down is not logged"
        );

        links[2].set(third);
        guard.run(pending::<()>()).await.unwrap_err();
        timeout(200 * TTL, election.campaign()).await.unwrap_err();
        let cause = format!("no majority: 1 of 3 nodes agreed, {results}");
        assert_eq!(
            only_loss(&events),
            format!("term 1 expired: its lease of 1s was not renewed in time; {cause}")
        );
        let log = events.fields();
        let last = log.last().unwrap();
        assert!(
            last.contains("lease unavailable") && last.ends_with(&cause),
            "{log:#?}"
        );
        assert!(log.len() <= 5, "{log:#?}");
    }
}

/// Returns the warnings of an outage whose votes change, and whose last error is a new one.
async fn warnings_of_changing_votes(clock_rate: f64) -> Vec<String> {
    use Behaviour::{Abstains, Denies, Fails, Hangs, Works};
    let events = Events::capture();
    let config = config().clock(SkewedClock::new(clock_rate));
    let (lease, links) = Net::new(5).node_with(1, config);
    let election = LeaderElection::new("ledger", lease, ElectionConfig::default()).unwrap();
    let campaign = tokio::spawn(async move { election.campaign().await });
    for behaviours in [
        [Works, Hangs, Hangs, Hangs, Hangs],
        [Works, Abstains, Hangs, Hangs, Hangs],
        [Works, Fails, Hangs, Hangs, Hangs],
        [Works, Fails, Fails, Hangs, Hangs],
        [Works, Fails, Fails, Fails, Fails],
        [Works, Works, Fails, Fails, Fails],
        [Works, Works, Denies, Denies, Denies],
    ] {
        for (link, behaviour) in links.iter().zip(behaviours) {
            link.set(behaviour);
        }
        sleep(10 * TTL).await;
    }
    campaign.abort();
    events.warnings_with("lease unavailable")
}

#[tokio::test(start_paused = true)]
async fn changing_votes_leave_warnings_for_a_later_error() {
    const HANGING: &str = "1 of 5 nodes agreed, 4 did not respond in time";
    const BROKEN: &str = "last error: the link is broken";
    const DENIED: &str = "2 of 5 nodes agreed, 3 failed; last error: access denied";
    // With a slow clock, the election drops each request before the lease store gives up.
    for (clock_rate, ends) in [
        (1.0, vec![BROKEN, DENIED]),
        (0.9, vec![HANGING, BROKEN, DENIED]),
    ] {
        let warnings = warnings_of_changing_votes(clock_rate).await;
        assert_eq!(warnings.len(), ends.len(), "{warnings:#?}");
        for (warning, end) in warnings.iter().zip(ends) {
            assert!(warning.ends_with(end), "{warnings:#?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn missing_majority_is_logged_after_the_same_error_alone() {
    let events = Events::capture();
    let (election, links) = election();
    links[1].set(Behaviour::Abstains);
    links[2].set(Behaviour::Fails);
    let campaign = tokio::spawn(async move { election.campaign().await });
    sleep(TTL + TTL / 20).await;
    links[1].set(Behaviour::Fails);
    sleep(10 * TTL).await;
    campaign.abort();

    let warnings = events.warnings_with("lease unavailable");
    let names_majority: Vec<_> = warnings
        .iter()
        .map(|it| it.contains("no majority"))
        .collect();
    assert_eq!(names_majority, [false, true], "{warnings:#?}");
}

#[tokio::test(start_paused = true)]
async fn vote_against_a_renewal_is_not_a_failed_request() {
    let (election, links) = election();
    let events = Events::capture();
    links[1].set(Behaviour::Hangs);
    let _guard = election.campaign().await.unwrap();
    let rival = prepare(ballot(1000, 2));
    links[1].acceptor.clone().oneshot(rival).await.unwrap();
    links[1].set(Behaviour::Works);
    links[2].set(Behaviour::Fails);
    sleep(2 * TTL).await;
    let loss = only_loss(&events);
    assert!(
        loss.contains("1 of 3 nodes agreed, 1 voted against, 1 failed"),
        "{loss}"
    );
}

#[tokio::test(start_paused = true)]
async fn restarted_acceptors_are_not_logged_as_failed() {
    let (election, links) = election();
    let events = Events::capture();
    let guard = election.campaign().await.unwrap();
    links[1].set(Behaviour::Abstains);
    links[2].set(Behaviour::Abstains);
    guard.run(pending::<()>()).await.unwrap_err();
    sleep(TTL).await;
    let loss = only_loss(&events);
    assert!(
        loss.ends_with("1 of 3 nodes agreed, 2 did not vote (as after a restart)"),
        "{loss}"
    );
}
