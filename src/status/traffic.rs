//! The recent calls of a stack, for the page and its JSON.

use serde::{Serialize, Serializer};

use crate::telemetry::Reason;
use crate::time::Age;

use super::collector::{Collector, Record};
use super::history::{CHART_SLOTS, Point, WINDOW_SLOTS};
use super::units::{Date, Latency, ReasonLabel, Since};

/// The calls that ended in the last minute, as their callers saw them.
#[derive(Debug, Serialize)]
pub(super) struct Traffic {
    pub(super) calls: u32,
    pub(super) calls_per_second: f64,
    /// The calls that failed or were rejected.
    pub(super) failed: u32,
    /// The number of calls for each failure reason, the most frequent first.
    #[serde(serialize_with = "as_map")]
    pub(super) reasons: Vec<(ReasonLabel, u32)>,
    #[serde(rename = "p50_seconds")]
    pub(super) p50: Option<Latency>,
    #[serde(rename = "p99_seconds")]
    pub(super) p99: Option<Latency>,
    #[serde(rename = "attempt_p99_seconds")]
    pub(super) attempt_p99: Option<Latency>,
    pub(super) last_attempt_failure: Option<ReasonLabel>,
    #[serde(rename = "failing_for_seconds")]
    pub(super) failing: Option<Since>,
    pub(super) slow: Option<Slowdown>,
    /// How long no call has failed. `None` if there were no calls in that time.
    #[serde(skip)]
    pub(super) recovered: Option<Age>,
    /// The chart's finished 5 s time slots. The oldest slot of the chart has the number 0.
    #[serde(skip)]
    pub(super) chart: Vec<Point>,
}

#[derive(Debug, Serialize)]
pub(super) struct Slowdown {
    #[serde(rename = "for_seconds")]
    pub(super) since: Since,
    #[serde(rename = "p50_seconds")]
    pub(super) median: Latency,
    #[serde(rename = "usual_p99_seconds")]
    pub(super) baseline_p99: Latency,
}

fn as_map<S: Serializer>(reasons: &[(ReasonLabel, u32)], to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(reasons.iter().copied())
}

impl Traffic {
    pub(super) fn new(record: &Record, collector: &Collector, date: Date) -> Self {
        let (history, now) = (&record.history, collector.slot());
        let window = history.window();
        let lifetime = collector.now.saturating_duration_since(record.began);
        let span = collector
            .since(now.saturating_sub(WINDOW_SLOTS))
            .min(lifetime);
        let since = |slot| date.before(collector.since(slot).min(lifetime));
        let reasons = window.calls.reasons().into_iter();
        let without_failures = history.points().rev().take_while(|point| point.failed == 0);
        let without_failures = without_failures.last().filter(|point| point.slot < now);
        let is_mostly_cancelled = matches!(reasons.as_slice(), [(Reason::Cancelled, _), ..]);
        let in_chart = |point: &Point| Point {
            slot: CHART_SLOTS.saturating_sub(now.saturating_sub(point.slot)),
            ..*point
        };
        let complete = history.points().filter(|point| point.slot < now);
        Self {
            calls: window.calls.calls,
            calls_per_second: f64::from(window.calls.calls) / span.as_secs_f64().max(1.0),
            failed: window.calls.failed(),
            reasons: reasons
                .map(|(reason, calls)| (ReasonLabel(reason), calls))
                .collect(),
            p50: window.calls.percentile(50).map(Latency),
            p99: window.calls.percentile(99).map(Latency),
            attempt_p99: window.attempts.percentile(99).map(Latency),
            last_attempt_failure: history.last_attempt_failure().map(ReasonLabel),
            failing: history.failing_since().map(since),
            slow: history.slow_streak().map(|slow| Slowdown {
                since: since(slow.since),
                median: Latency(slow.median),
                baseline_p99: Latency(slow.baseline_p99),
            }),
            recovered: without_failures
                .filter(|_| !is_mostly_cancelled)
                .map(|point| since(point.slot).1),
            chart: complete.map(in_chart).collect(),
        }
    }
}
