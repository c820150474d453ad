//! Outcomes and durations in the metrics, and events for stops and changes of the budget.

use mainstay::retry::{RetryLayer, WindowedBudget, WindowedConfig};
use mainstay::{Failure, Name, Outcome, Ratio};
use test_support::{Events, MS, Metrics, SECOND};
use tokio::time::timeout;
use tower::{Layer, ServiceExt};

use crate::fixtures::*;

/// Returns the outcomes that `mainstay_calls_total` has counted, with their numbers.
pub(crate) fn counted_outcomes(metrics: &Metrics) -> Vec<(String, u64)> {
    let changes = metrics.read().into_iter();
    let calls = changes.filter(|change| change.metric == "calls_total");
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a count"
    )]
    let calls = calls.map(|change| (change.label, change.by as u64));
    let mut outcomes: Vec<_> = calls.collect();
    outcomes.sort();
    outcomes
}

#[tokio::test(start_paused = true)]
async fn response_classified_as_failure_counts_as_error() {
    let metrics = Metrics::of("retry", "test");
    let layer = metrics.record(|| layer(exact()));
    let failure = respond(Failure::permanent());
    for step in [failure, Step::Respond(Outcome::Ignored), OK] {
        let service = layer.layer(Server::new([step]));
        service.oneshot(Request::default()).await.unwrap();
    }
    let expected = [("error".to_owned(), 1), ("ok".to_owned(), 2)];
    assert_eq!(counted_outcomes(&metrics), expected);
}

#[tokio::test(start_paused = true)]
async fn last_failed_response_after_retries_counts_as_error() {
    let metrics = Metrics::of("retry", "test");
    let layer = metrics.record(|| layer(exact()));
    let service = layer.layer(Server::new([respond(Failure::transient())]));
    service.oneshot(Request::default()).await.unwrap();
    let expected = [("error".to_owned(), 1)];
    assert_eq!(counted_outcomes(&metrics), expected);
}

#[tokio::test(start_paused = true)]
async fn forwarded_response_classified_as_failure_counts_as_error() {
    let metrics = Metrics::of("retry", "test");
    let inner = metrics.record(|| layer(exact()));
    let server = Server::new([respond(Failure::permanent())]);
    let service = layer(exact()).layer(inner.layer(server));
    service.oneshot(Request::default()).await.unwrap();
    let expected = [("error".to_owned(), 1)];
    assert_eq!(counted_outcomes(&metrics), expected);
}

#[tokio::test(start_paused = true)]
async fn timed_layer_records_durations_including_waits() {
    let metrics = Metrics::of("retry", "test");
    let layer = metrics.record(|| {
        let name = Name::from("test").timed();
        let layer = RetryLayer::new(name, exact()).unwrap();
        layer.classify(outcome as Classifier)
    });
    let service = layer.layer(Server::new([fail(), OK]));
    service.oneshot(Request::default()).await.unwrap();
    let cancelled = layer.layer(Server::new([Step::Hang]));
    let cancelled = timeout(SECOND, cancelled.oneshot(Request::default()));
    assert!(cancelled.await.is_err());

    let durations = metrics.durations();
    assert_eq!(durations, [0.05], "a cancelled call has no duration");
}

#[tokio::test(start_paused = true)]
async fn only_retries_stops_and_budget_changes_are_logged() {
    // Other tests could use up the lines of this name.
    let name = "telemetry::only_retries_stops_and_budget_changes_are_logged";
    if test_support::passes_in_own_process(name) {
        return;
    }
    let events = Events::capture();
    let one_a_second = WindowedConfig::default()
        .ratio(Ratio::ZERO)
        .floor(1)
        .reserve(0)
        .window(SECOND);
    let layer = layer(exact().base_delay(MS).attempts(2))
        .budget(WindowedBudget::new(one_a_second).unwrap());
    let permanent = Step::Fail(Failure::permanent());
    for steps in [[OK, OK], [fail(), OK], [permanent, OK], [fail(), OK]] {
        let service = layer.layer(Server::new(steps));
        drop(service.oneshot(Request::default()).await);
    }
    tokio::time::sleep(10 * SECOND).await;
    let service = layer.layer(Server::failing());
    drop(service.oneshot(Request::default()).await);
    let stop = |why| format!("DEBUG message=call not retried layer=retry name=test why={why}");
    let change =
        |what, detail: &str| format!("INFO message={what} layer=retry name=test detail={detail}");
    let error = std::any::type_name::<<Server as tower::Service<Request>>::Error>();
    let last_failure =
        format!("attempts: `attempts` is 2; last failure: an error of the type {error}");
    let retry = format!(
        "DEBUG message=retrying layer=retry name=test attempt=2 cause=an error of the type {error} wait=1ms"
    );
    let lines = events.lines().into_iter();
    let lines = lines.map(|line| format!("{} {}", line.level, line.fields));
    assert_eq!(
        lines.collect::<Vec<_>>(),
        [
            retry.clone(),
            stop("not_transient"),
            change(
                "retry budget exhausted",
                "some failed calls are not retried; the budget is the one from `RetryLayer::budget`"
            ),
            stop("budget"),
            change(
                "retry budget available again",
                "failed calls are retried as usual"
            ),
            retry,
            change("a call failed in all its attempts", &last_failure),
            stop("attempts"),
        ]
    );
}
