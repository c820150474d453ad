//! The last minutes of one stack. Decides whether the stack fails or is slow.
//!
//! Time is counted in slots of [`SLOT`]. Slots without calls take no memory.

use std::collections::VecDeque;
use std::time::Duration;

use crate::error::Kind;
use crate::telemetry::Reason;
use crate::value::Ratio;

use super::counts::StackCounts;

pub(super) const SLOT: Duration = Duration::from_secs(5);
/// The number of 5 s time slots in one minute. The stats and the health state cover this window.
pub(super) const WINDOW_SLOTS: u32 = 12;
pub(super) const CHART_SLOTS: u32 = 60;

/// A stack is failing only if it has at least this many failures in the chart's five minutes.
const FAILURES_MIN: u64 = 3;
const SLOW_CALLS_MIN: u32 = 10;
/// A stack is slow only if its median exceeds the baseline p99 by more than this.
const SLOWDOWN_MIN: Duration = Duration::from_millis(100);
/// After this many time slots of slow calls (15 minutes), the higher latency becomes the new
/// baseline.
const SLOW_SLOTS_MAX: u32 = 180;

#[derive(Debug, Default)]
pub(super) struct History {
    window: VecDeque<(u32, StackCounts)>,
    points: VecDeque<Point>,
    /// The first time slot that was not compared with the baseline latency yet.
    compared_until: u32,
    /// The baseline latency: a moving average of the p99 of healthy time slots.
    baseline: Option<Duration>,
    slow: Option<SlowStreak>,
    failing_since: Option<u32>,
    last_attempt_failure: Option<Reason>,
}

/// The call counts and latencies of one 5 s time slot.
#[derive(Clone, Copy, Debug)]
pub(super) struct Point {
    pub(super) slot: u32,
    pub(super) calls: u32,
    pub(super) failed: u32,
    pub(super) cancelled: u32,
    pub(super) p50: Option<Duration>,
    pub(super) p99: Option<Duration>,
}

/// Consecutive time slots with a median latency above twice the baseline p99.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlowStreak {
    pub(super) since: u32,
    calls: u32,
    pub(super) median: Duration,
    pub(super) baseline_p99: Duration,
}

impl History {
    /// Adds calls to the time slot `slot`, which must not be before the slot of earlier calls.
    pub(super) fn add(&mut self, slot: u32, new: &StackCounts) {
        if new.calls.calls == 0 && new.attempts.calls == 0 && new.calls.reasons().is_empty() {
            return;
        }
        let reasons = new.attempts.reasons().into_iter();
        let mut reasons = reasons.map(|(reason, _)| reason);
        let not_sent = [Reason::Cancelled, Reason::Rejected(Kind::CircuitOpen)];
        let failure = reasons.find(|reason| !not_sent.contains(reason));
        self.last_attempt_failure = failure.or(self.last_attempt_failure);
        if self.window.back().is_some_and(|(last, _)| *last == slot) {
            self.points.pop_back();
        } else {
            self.window.push_back((slot, StackCounts::default()));
        }
        if let Some((_, counts)) = self.window.back_mut() {
            counts.add(new);
            self.points.push_back(Point {
                slot,
                calls: counts.calls.calls,
                failed: counts.calls.failed(),
                cancelled: counts.calls.cancelled(),
                p50: counts.calls.percentile(50),
                p99: counts.calls.percentile(99),
            });
        }
    }

    /// Removes old time slots, and decides again whether the stack is failing or slow. `now` is the
    /// current, incomplete slot.
    pub(super) fn advance(&mut self, now: u32, degraded_at: Ratio) {
        let age = |slot: u32| now.saturating_sub(slot);
        self.window.retain(|(slot, _)| age(*slot) <= WINDOW_SLOTS);
        self.points.retain(|point| age(point.slot) <= CHART_SLOTS);
        let complete = self.points.iter().copied();
        let complete = complete.filter(|point| (self.compared_until..now).contains(&point.slot));
        for point in complete.collect::<Vec<_>>() {
            self.compare_with_baseline(point);
        }
        self.compared_until = now;
        if self.window.is_empty() {
            self.slow = None;
        }
        let since = self.failures_since(degraded_at);
        self.failing_since = since.map(|since| self.failing_since.unwrap_or(since));
    }

    /// Returns the time slot in which the failures began, if too many calls of the last minute
    /// failed.
    fn failures_since(&self, share: Ratio) -> Option<u32> {
        let is_failing = |(failures, calls)| failures > 0 && share.is_reached(failures, calls);
        let start = self.window.front()?.0;
        let window = self.points.iter().filter(|point| point.slot >= start);
        let (failures, _) = count_unsuccessful_and_all(self.points.iter());
        if failures < FAILURES_MIN || !is_failing(count_unsuccessful_and_all(window.clone())) {
            return None;
        }
        let is_failing =
            |point: &&Point| is_failing(count_unsuccessful_and_all([*point].into_iter()));
        let first = window.clone().find(is_failing).map_or(start, |it| it.slot);
        // With few calls, the failures can have started before the last minute.
        let earlier = self.points.iter().rev().filter(|point| point.slot < first);
        Some(
            earlier
                .take_while(is_failing)
                .last()
                .map_or(first, |it| it.slot),
        )
    }

    /// Compares the latency of a finished time slot with the baseline latency.
    fn compare_with_baseline(&mut self, point: Point) {
        let (Some(median), Some(p99)) = (point.p50, point.p99) else {
            return;
        };
        let since = self.slow.map_or(point.slot, |slow| slow.since);
        if point.slot.saturating_sub(since) >= SLOW_SLOTS_MAX {
            self.baseline = None;
        }
        let limit = |baseline: Duration| baseline.saturating_add(baseline.max(SLOWDOWN_MIN));
        let calls = self.slow.map_or(0, |slow| slow.calls);
        let exceeded = self.baseline.filter(|baseline| median > limit(*baseline));
        self.slow = exceeded.map(|baseline_p99| SlowStreak {
            since,
            calls: calls.saturating_add(point.calls),
            median,
            baseline_p99,
        });
        // Failures are often fast. If they lowered the baseline, healthy calls would later seem
        // slow.
        if self.slow.is_none() && point.failed <= point.calls / 10 {
            let baseline = self.baseline.unwrap_or(p99);
            // The time slot in which calls become slow must not raise the baseline much.
            let new = p99.min(baseline.saturating_mul(2));
            self.baseline = baseline
                .saturating_mul(7)
                .saturating_add(new)
                .checked_div(8);
        }
    }

    pub(super) const fn failing_since(&self) -> Option<u32> {
        self.failing_since
    }

    pub(super) fn slow_streak(&self) -> Option<SlowStreak> {
        self.slow.filter(|slow| slow.calls >= SLOW_CALLS_MIN)
    }

    /// Returns the most frequent failure reason of the latest [`add`](Self::add) that had failed
    /// attempts.
    pub(super) const fn last_attempt_failure(&self) -> Option<Reason> {
        self.last_attempt_failure
    }

    pub(super) fn window(&self) -> StackCounts {
        let mut sum = StackCounts::default();
        self.window.iter().for_each(|(_, counts)| sum.add(counts));
        sum
    }

    pub(super) fn points(&self) -> impl DoubleEndedIterator<Item = &Point> {
        self.points.iter()
    }
}

/// Returns the number of unsuccessful calls, and the number of all calls.
///
/// Cancelled calls count as unsuccessful only if they are more than half, because some callers
/// always cancel early.
fn count_unsuccessful_and_all<'a>(points: impl Iterator<Item = &'a Point>) -> (u64, u64) {
    let (mut calls, mut failed, mut cancelled) = (0_u64, 0_u64, 0_u64);
    for point in points {
        calls = calls.saturating_add(point.calls.into());
        failed = failed.saturating_add(point.failed.into());
        cancelled = cancelled.saturating_add(point.cancelled.into());
    }
    let counted_cancellations = if cancelled > calls / 2 { cancelled } else { 0 };
    (failed.saturating_add(counted_cancellations), calls)
}

#[cfg(test)]
mod tests;
