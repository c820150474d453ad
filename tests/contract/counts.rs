//! The clauses on metrics.

use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use mainstay::test_util::{Act, Probe};
use metrics_util::debugging::{DebugValue, DebuggingRecorder, Snapshotter};

use super::matrix::ClauseResult;
use super::subject::{Bench, Stack, Subject, paused};

/// Calls that complete, are cancelled or panic, and the expected outcome label of each.
const ENDS: [(Act, Completion, &str); 7] = [
    (Act::answer(), Completion::Finished, "ok"),
    (Act::answer().after_polls(1), Completion::Finished, "ok"),
    (Act::fail(), Completion::Finished, "error"),
    (Act::hang(), Completion::Unpolled, "cancelled"),
    (Act::hang(), Completion::PolledOnce, "cancelled"),
    (Act::panic(), Completion::Finished, "cancelled"),
    (Act::panic_in_call(), Completion::Finished, "cancelled"),
];

#[derive(Clone, Copy, Debug)]
enum Completion {
    Finished,
    Unpolled,
    PolledOnce,
}

impl Completion {
    async fn run<S: Stack>(self, bench: &mut Bench<S>) {
        match self {
            Self::Finished => drop(AssertUnwindSafe(bench.call()).catch_unwind().await),
            Self::Unpolled => drop(bench.call_ready()),
            Self::PolledOnce => assert!(bench.call_ready().now_or_never().is_none()),
        }
    }
}

const UNMETERED: &str = "the layer counts no calls, because it never rejects any";

/// Checks that the outermost layer counts each call once, with the right outcome.
pub(crate) fn counted_once<M: Fn(Probe) -> S, S: Stack>(subject: &Subject<M>) -> ClauseResult {
    let Some(layer) = subject.metered else {
        return ClauseResult::DoesNotApply(UNMETERED);
    };
    recorded(subject, async |mut bench, metrics| {
        for (act, completion, outcome) in ENDS {
            metrics.snapshot();
            bench.watch.otherwise(act);
            completion.run(&mut bench).await;
            let counted = calls_of(layer, metrics);
            assert_eq!(counted, [(outcome.to_owned(), 1)], "{act:?} {completion:?}");
        }
    });
    ClauseResult::Kept
}

/// Checks that every gauge has its initial value again when no call is in flight.
pub(crate) fn gauges_return<M: Fn(Probe) -> S, S: Stack>(subject: &Subject<M>) -> ClauseResult {
    if subject.metered.is_none() {
        return ClauseResult::DoesNotApply(UNMETERED);
    }
    recorded(subject, async |mut bench, metrics| {
        metrics.snapshot(); // resets the gauges to zero, so the next snapshot shows the difference
        for (act, completion, _) in ENDS {
            bench.watch.otherwise(act);
            completion.run(&mut bench).await;
            for (key, _, _, value) in metrics.snapshot().into_vec() {
                if let DebugValue::Gauge(left) = value {
                    assert!(
                        left.abs() < 0.5,
                        "{left} in {key:?} after {act:?} {completion:?}"
                    );
                }
            }
        }
    });
    ClauseResult::Kept
}

/// Returns the outcomes that `layer` has counted since the last snapshot.
fn calls_of(layer: &str, metrics: &Snapshotter) -> Vec<(String, u64)> {
    let label = |key: &metrics::Key, name: &str| {
        let found = key.labels().find(|label| label.key() == name);
        found.map(|label| label.value().to_owned())
    };
    let counted = metrics.snapshot().into_vec().into_iter();
    counted
        .filter_map(|(key, _, _, value)| match value {
            DebugValue::Counter(count @ 1..) if key.key().name() == "mainstay_calls_total" => {
                let ours = label(key.key(), "layer").as_deref() == Some(layer);
                ours.then(|| (label(key.key(), "outcome").unwrap_or_default(), count))
            }
            _ => None,
        })
        .collect()
}

/// Runs the test with its own recorder, which is installed before the layer is created.
fn recorded<M, S>(subject: &Subject<M>, test: impl AsyncFnOnce(Bench<S>, &Snapshotter))
where
    M: Fn(Probe) -> S,
    S: Stack,
{
    let recorder = DebuggingRecorder::new();
    let snapshotter = recorder.snapshotter();
    let bench = metrics::with_local_recorder(&recorder, || subject.bench());
    paused(test(bench, &snapshotter));
}
