//! Tests of metrics and events, and of data that they must not contain.

use std::collections::BTreeMap;

use mainstay::Executed;
use mainstay::idempotency::{Duplicates, IdempotencyConfig, StoreDown};
use test_support::{Events, MS, Metrics, SECOND, runtime};
use tokio::time::sleep;

use crate::fixtures::{Act, App, LEASE, pay, run_ready_tasks, with_key, without_key};
use crate::map_store::{Fault, MapStore, Op};

/// Returns the changes since the last call, by metric and label.
fn changes(metrics: &Metrics) -> BTreeMap<String, i64> {
    let changes = metrics.read().into_iter();
    #[expect(clippy::cast_possible_truncation, reason = "small")]
    let changes = changes.map(|change| {
        let series = format!("{} {}", change.metric, change.label);
        (series.trim_end().to_owned(), change.by.round() as i64)
    });
    changes.collect()
}

fn recorded<F: Future>(test: impl FnOnce(Metrics) -> F) -> F::Output {
    let metrics = Metrics::of("idempotency", "pay");
    metrics.record(|| runtime().block_on(test(metrics.clone())))
}

fn expect(metrics: &Metrics, expected: &[(&str, i64)]) {
    let expected: BTreeMap<_, _> = expected
        .iter()
        .map(|(name, value)| ((*name).to_owned(), *value))
        .collect();
    assert_eq!(changes(metrics), expected);
}

const CALLS: [&str; 4] = [
    "calls_total ok",
    "calls_total error",
    "calls_total rejected",
    "calls_total cancelled",
];

#[test]
fn calls_and_executions_are_counted_once() {
    recorded(|metrics| async move {
        let acts = [
            Act::Respond,
            Act::Huge,
            Act::Reject(Executed::No),
            Act::Reject(Executed::Unknown),
            Act::Respond,
            Act::RespondAfter(SECOND),
        ];
        let app = App::new(IdempotencyConfig::default(), acts);
        for key in ["a", "b", "c", "d"] {
            drop(app.call(with_key(key, "")).await);
        }
        app.call(without_key()).await.unwrap();
        app.call(with_key("a", "")).await.unwrap();
        app.call(with_key("b", "")).await.unwrap_err();
        app.call(with_key("a", "other")).await.unwrap_err();
        let leaves = app.start(pay()).await;
        leaves.abort();
        sleep(SECOND * 2).await;
        expect(
            &metrics,
            &[
                (CALLS[0], 4),
                (CALLS[1], 2),
                (CALLS[2], 2),
                (CALLS[3], 1),
                ("rejections_total result_unavailable", 1),
                ("rejections_total key_reused", 1),
                ("idempotency_replays_total", 1),
                ("idempotency_executions_total keep", 2),
                ("idempotency_executions_total tombstone", 1),
                ("idempotency_executions_total release", 1),
                ("idempotency_executions_total unknown", 1),
            ],
        );
    });
}

#[test]
fn gauges_count_executions_and_waiters() {
    recorded(|metrics| async move {
        let max = SECOND;
        let config = IdempotencyConfig::default().duplicates(Duplicates::Wait { max });
        let app = App::new(config, [Act::RespondAfter(SECOND * 2)]);
        let first = app.start(pay()).await;
        let _second = app.start(pay()).await;
        let running = [("idempotency_executing", 1), ("idempotency_waiting", 1)];
        expect(&metrics, &running);
        first.await.unwrap().unwrap();
        run_ready_tasks().await;
        let after = [
            (CALLS[0], 1),
            (CALLS[2], 1),
            ("rejections_total in_flight", 1),
            ("idempotency_executions_total keep", 1),
            ("idempotency_executing", -1),
            ("idempotency_waiting", -1),
        ];
        expect(&metrics, &after);
    });
}

#[test]
fn takeover_is_counted_by_both_executions() {
    recorded(|metrics| async move {
        let again = IdempotencyConfig::at_least_once();
        let store = MapStore::default();
        let slow = App::with(&store, again, [Act::RespondAfter(LEASE + SECOND)]);
        slow.node.always(Op::Renew, Fault::Hang);
        let first = slow.start(pay()).await;
        sleep(LEASE + MS).await;
        let lost = [
            ("idempotency_executing", 1),
            ("idempotency_lease_lost_total", 1),
        ];
        expect(&metrics, &lost);
        App::with(&store, again, []).call(pay()).await.unwrap();
        first.await.unwrap().unwrap();
        expect(
            &metrics,
            &[
                (CALLS[0], 2),
                ("idempotency_takeovers_total", 1),
                ("idempotency_superseded_total", 1),
                ("idempotency_replays_total", 1),
                ("idempotency_executions_total keep", 2),
                ("idempotency_executing", -1),
            ],
        );
    });
}

#[test]
fn store_failures_are_counted() {
    recorded(|metrics| async move {
        let open = IdempotencyConfig::default().store_down(StoreDown::Run);
        let app = App::new(open, []);
        app.node.always(Op::Claim, Fault::Error);
        app.call(pay()).await.unwrap();
        app.node.always(Op::Claim, Fault::None);
        app.node.next(Op::Finish, Fault::Error);
        app.node.next(Op::Finish, Fault::Error);
        app.call(with_key("k-2", "")).await.unwrap();
        sleep(SECOND).await;
        expect(
            &metrics,
            &[
                (CALLS[0], 2),
                ("idempotency_bypassed_total store_down", 1),
                ("idempotency_finish_failed_total", 1),
                ("idempotency_executions_total keep", 2),
            ],
        );
    });
}

/// An execution that cannot look up the winning result is counted as superseded only once.
#[test]
fn superseded_execution_is_counted_once() {
    recorded(|metrics| async move {
        let again = IdempotencyConfig::at_least_once();
        let store = MapStore::default();
        let slow = App::with(&store, again, [Act::RespondAfter(LEASE + SECOND)]);
        slow.node.always(Op::Renew, Fault::Hang);
        let first = slow.start(pay()).await;
        sleep(LEASE + MS).await;
        App::with(&store, again, []).call(pay()).await.unwrap();
        slow.node.always(Op::Claim, Fault::Error);
        first.await.unwrap().unwrap_err();
        sleep(LEASE).await;
        let changes = changes(&metrics);
        assert_eq!(changes.get("idempotency_superseded_total"), Some(&1));
        assert_eq!(changes.get("idempotency_executing"), None, "{changes:?}");
    });
}

/// A released key is not a lost lease.
#[test]
fn slow_release_is_not_a_lost_lease() {
    recorded(|metrics| async move {
        let config = IdempotencyConfig::default()
            .lease(SECOND)
            .store_timeout(MS * 900);
        let app = App::new(config, []);
        app.node.always(Op::Release, Fault::SlowReply(MS * 800));
        let inner = Broken;
        let service = tower::Layer::layer(&app.layer, inner);
        tower::ServiceExt::oneshot(service, pay())
            .await
            .unwrap_err();
        expect(&metrics, &[(CALLS[1], 1)]);
    });
}

/// A service that fails to become ready.
#[derive(Clone)]
struct Broken;

impl tower::Service<crate::fixtures::Request> for Broken {
    type Response = crate::fixtures::Response;
    type Error = tower::BoxError;
    type Future = std::future::Pending<crate::fixtures::CallResult>;

    fn poll_ready(
        &mut self,
        _cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Result<(), tower::BoxError>> {
        std::task::Poll::Ready(Err("the service is broken".into()))
    }

    fn call(&mut self, _request: crate::fixtures::Request) -> Self::Future {
        std::future::pending()
    }
}

/// A dropped call is counted at once, even if its claim is still pending.
#[test]
fn call_is_counted_when_its_caller_leaves() {
    recorded(|metrics| async move {
        let app = App::new(IdempotencyConfig::default(), []);
        app.node.always(Op::Claim, Fault::Hang);
        let call = app.start(pay()).await;
        call.abort();
        assert!(call.await.unwrap_err().is_cancelled());
        expect(&metrics, &[(CALLS[3], 1)]);
    });
}

/// A panic counts as an execution of unknown outcome and as a cancelled call.
#[test]
fn panic_counts_as_unknown_and_cancelled() {
    recorded(|metrics| async move {
        let app = App::new(IdempotencyConfig::default(), [Act::Panic]);
        let call = app.start(pay()).await;
        assert!(call.await.unwrap_err().is_panic());
        let unknown = [(CALLS[3], 1), ("idempotency_executions_total unknown", 1)];
        expect(&metrics, &unknown);
    });
}

#[test]
fn telemetry_contains_no_key_scope_or_body() {
    const SECRET: &str = "4242-4242";
    recorded(|metrics| async move {
        let events = Events::capture();
        let app = App::new(
            IdempotencyConfig::at_least_once(),
            [Act::Respond, Act::Huge, Act::UntilLost, Act::Fail],
        );
        let secret = |key: &str| crate::fixtures::Request {
            tenant: Some(SECRET),
            ..with_key(&format!("{SECRET}{key}"), SECRET)
        };
        let mut texts = Vec::new();
        for key in ["a", "a", "b", "b", "c", "d", "d"] {
            let result = app.call(secret(key)).await;
            texts.push(format!("{result:?}"));
        }
        texts.push(format!("{:?} {:?}", app.layer, app.layer.handle()));
        let mut service = tower::Layer::layer(&app.layer, app.handler.service());
        texts.push(format!("{service:?}"));
        texts.push(format!(
            "{:?}",
            tower::Service::call(&mut service, secret("e"))
        ));
        for run in &*app.handler.runs.lock().unwrap() {
            texts.push(format!("{:?}", run.execution));
        }
        texts.push(format!("{metrics:?}"));
        let events = events.lines().into_iter();
        let events: Vec<_> = events.map(|event| format!("{event:?}")).collect();
        assert!(
            events
                .iter()
                .any(|event| event.contains("a lease was lost")),
            "{events:?}"
        );
        texts.extend(events.iter().cloned());
        for text in texts {
            assert!(!text.contains("4242"), "{text}");
        }
    });
}

/// The handler runs in its own task, in the span of its caller.
#[tokio::test(start_paused = true)]
async fn handler_events_are_in_the_span_of_the_caller() {
    let events = Events::capture();
    let app = App::new(IdempotencyConfig::default(), []);
    let inner = tower::service_fn(|_: crate::fixtures::Request| async {
        sleep(SECOND).await;
        tracing::info!("at work");
        Err::<crate::fixtures::Response, _>(tower::BoxError::from("done"))
    });
    let service = tower::Layer::layer(&app.layer, inner);
    let call = tower::ServiceExt::oneshot(service, pay());
    let call = tracing::Instrument::instrument(call, tracing::info_span!("request"));
    call.await.unwrap_err();
    let events = events.lines().into_iter();
    let events: Vec<_> = events
        .map(|event| format!("{}: {}", event.span, event.fields))
        .collect();
    let at_work = events.iter().find(|event| event.contains("at work"));
    assert!(
        at_work.is_some_and(|event| event.starts_with("request:")),
        "{events:?}"
    );
}
