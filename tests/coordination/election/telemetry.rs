//! The metrics and the warnings of an election.

use mainstay::coordination::{ElectionConfig, FencingToken, LeaderElection, TokioClock, Unsealed};
use test_support::{Events, Metrics, SECOND};
use tokio::time::sleep;

use super::fixtures::{Behavior, LeaseServer, settle};

/// The metrics of the election `billing`.
struct Recorded(Metrics);

impl Recorded {
    /// Returns the value of a counter or a gauge, or the number of a histogram's samples.
    #[expect(clippy::cast_precision_loss, reason = "few")]
    fn value(&self, metric: &str) -> f64 {
        if metric.ends_with("_seconds") {
            return self.0.samples(metric).len() as f64;
        }
        self.0.totals()[metric.trim_start_matches("mainstay_")]
    }
}

/// An election whose second term cannot be sealed.
fn recorded() -> (LeaderElection, LeaseServer, Recorded) {
    let metrics = Metrics::of("election", "billing");
    let server = LeaseServer::new();
    let store = server.store(1, TokioClock::new());
    let seal = |token: FencingToken| async move {
        if token.number() == 2 {
            return Err(Unsealed::Failed("down".into()));
        }
        Ok(())
    };
    let config = ElectionConfig::default().sealing(seal);
    let election = metrics.record(|| LeaderElection::new("billing", store, config).unwrap());
    (election, server, Recorded(metrics))
}

#[tokio::test(start_paused = true)]
async fn each_term_is_counted_by_its_end_and_gauge_returns_to_zero() {
    let (election, server, recorded) = recorded();
    let is = |values: [(&str, f64); 8]| {
        for (metric, value) in values {
            let seen = recorded.value(&format!("mainstay_election_{metric}"));
            assert!((seen - value).abs() < 0.1, "{metric}: {seen} for {value}");
        }
    };
    let guard = election.campaign().await.unwrap();
    sleep(SECOND).await;
    is([
        ("leading", 1.0),
        ("terms_total", 1.0),
        ("renewal_seconds", 1.0),
        ("renewals_failed_total", 0.0),
        ("at_risk_total", 0.0),
        ("ends_total resigned", 0.0),
        ("ends_total lost", 0.0),
        ("ends_total unsealed", 0.0),
    ]);
    drop(guard);
    // The second term is not sealed. It does not begin, so it counts neither as resigned nor as
    // lost.
    let guard = election.campaign().await.unwrap();
    assert_eq!(guard.token().number(), 3);
    server.state().renewals.otherwise(Behavior::Hang);
    sleep(3 * SECOND).await;
    is([
        ("leading", 0.0),
        ("terms_total", 2.0),
        ("renewal_seconds", 1.0),
        ("renewals_failed_total", 1.0),
        ("at_risk_total", 1.0),
        ("ends_total resigned", 1.0),
        ("ends_total lost", 1.0),
        ("ends_total unsealed", 1.0),
    ]);
    server
        .state()
        .renewals
        .once(Behavior::Unknown)
        .once(Behavior::Panic);
    let guard = election.campaign().await.unwrap();
    sleep(2 * SECOND).await;
    assert!(!guard.is_valid());
    is([
        ("leading", 0.0),
        ("terms_total", 3.0),
        ("renewal_seconds", 1.0),
        ("renewals_failed_total", 2.0),
        ("at_risk_total", 1.0),
        ("ends_total resigned", 1.0),
        ("ends_total lost", 2.0),
        ("ends_total unsealed", 1.0),
    ]);
}

#[tokio::test(start_paused = true)]
async fn dropped_election_resets_gauge() {
    let (election, _server, recorded) = recorded();
    let guard = election.campaign().await.unwrap();
    drop((election, guard));
    settle().await;
    assert!(recorded.value("mainstay_election_leading").abs() < 0.1);
}

#[tokio::test(start_paused = true)]
async fn ended_term_does_not_count_as_leading_before_release() {
    let (election, server, recorded) = recorded();
    server.state().renewals.otherwise(Behavior::Unknown);
    let guard = election.campaign().await.unwrap();
    let kept = guard.run(std::future::pending::<()>());
    sleep(SECOND * 19 / 10).await;
    assert!(recorded.value("mainstay_election_leading").abs() < 0.1);
    assert!(recorded.value("mainstay_election_ends_total lost").abs() < 0.1);
    drop(kept);
    settle().await;
    assert!((recorded.value("mainstay_election_ends_total lost") - 1.0).abs() < 0.1);
    assert!(recorded.value("mainstay_election_leading").abs() < 0.1);
}

fn warnings(events: &Events) -> Vec<String> {
    let lines = events.lines().into_iter();
    let warnings = lines.filter(|line| line.level == tracing::Level::WARN);
    warnings.map(|line| line.fields).collect()
}

#[tokio::test(start_paused = true)]
async fn each_cause_of_a_failed_campaign_is_one_warning() {
    let events = Events::capture();
    let (election, server, _recorded) = recorded();
    let campaign = tokio::spawn(async move { election.campaign().await });
    for behavior in [
        Behavior::Fails("denied"),
        Behavior::Fails("no space"),
        Behavior::Hang,
    ] {
        server.state().acquires.otherwise(behavior);
        sleep(30 * SECOND).await;
    }
    let seen = warnings(&events);
    assert_eq!(seen.len(), 3, "{seen:?}");
    for (line, cause) in seen
        .iter()
        .zip([": denied", ": no space", "within the ttl"])
    {
        assert!(
            line.contains("lease unavailable") && line.ends_with(cause),
            "{line}"
        );
    }
    campaign.abort();
}

#[tokio::test(start_paused = true)]
async fn failed_renewals_and_seals_warn_with_their_causes() {
    let events = Events::capture();
    let (election, server, _recorded) = recorded();
    let guard = election.campaign().await.unwrap();
    server.state().renewals.otherwise(Behavior::Fails("denied"));
    sleep(10 * SECOND).await;
    drop(guard);
    let _guard = election.campaign().await.unwrap();
    let seen = warnings(&events);
    assert_eq!(seen.len(), 3, "{seen:?}");
    assert!(seen[0].contains("lease not renewed") && seen[0].ends_with(": denied"));
    assert!(seen[1].contains("leadership lost"));
    assert!(seen[2].contains("term not begun") && seen[2].ends_with(": down"));
}
