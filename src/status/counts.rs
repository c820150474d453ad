//! Counts the calls in a time span, by failure reason and by latency.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::stack::StackCounters;
use crate::telemetry::{Bucket, Reason, Recent};
use crate::value::Ratio;

/// Call counts by failure reason and by latency. They wrap around, as the layers' counters do, so
/// their differences stay exact.
#[derive(Clone, Debug, Default)]
pub(super) struct Counts {
    pub(super) calls: u32,
    reasons: Vec<(Reason, u32)>,
    durations: BTreeMap<Bucket, u32>,
}

impl Counts {
    fn of(recent: &Recent) -> Self {
        let mut counts = Self {
            calls: recent.calls(),
            reasons: Vec::new(),
            durations: recent.durations().filter(|(_, calls)| *calls > 0).collect(),
        };
        counts.change_reasons(recent.reasons(), u32::wrapping_add);
        counts
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.change(other, u32::wrapping_add);
    }

    fn change(&mut self, other: &Self, by: fn(u32, u32) -> u32) {
        self.calls = by(self.calls, other.calls);
        self.change_reasons(other.reasons.iter().copied(), by);
        for (bucket, calls) in &other.durations {
            let own = self.durations.entry(*bucket).or_default();
            *own = by(*own, *calls);
        }
        self.durations.retain(|_, calls| *calls > 0);
    }

    fn change_reasons(
        &mut self,
        reasons: impl Iterator<Item = (Reason, u32)>,
        by: fn(u32, u32) -> u32,
    ) {
        for (reason, calls) in reasons {
            match self.reasons.iter_mut().find(|(own, _)| *own == reason) {
                Some((_, own)) => *own = by(*own, calls),
                None => self.reasons.push((reason, by(0, calls))),
            }
        }
        self.reasons.retain(|(_, calls)| *calls > 0);
    }

    /// Returns the reasons, the most frequent first.
    pub(super) fn reasons(&self) -> Vec<(Reason, u32)> {
        let mut reasons = self.reasons.clone();
        reasons.sort_by_key(|(_, calls)| std::cmp::Reverse(*calls));
        reasons
    }

    fn calls_with_reason(&self, is_counted: impl Fn(Reason) -> bool) -> u32 {
        let counted = self
            .reasons
            .iter()
            .filter(|(reason, _)| is_counted(*reason));
        let sum = counted.fold(0_u32, |sum, (_, calls)| sum.saturating_add(*calls));
        sum.min(self.calls)
    }

    /// Returns the number of calls that failed or were rejected.
    pub(super) fn failed(&self) -> u32 {
        self.calls_with_reason(|reason| reason != Reason::Cancelled)
    }

    pub(super) fn cancelled(&self) -> u32 {
        self.calls_with_reason(|reason| reason == Reason::Cancelled)
    }

    /// Returns the duration that this percentage of the calls does not exceed.
    pub(super) fn percentile(&self, percent: u8) -> Option<Duration> {
        let all = self.durations.values().copied().map(u64::from).sum();
        let mut shorter = 0_u64;
        let (bucket, _) = self.durations.iter().find(|(_, calls)| {
            shorter = shorter.saturating_add((**calls).into());
            Ratio::hundredths(percent).is_reached(shorter, all)
        })?;
        Some(bucket.middle())
    }
}

/// The calls of a stack, and their attempts.
#[derive(Clone, Debug, Default)]
pub(super) struct StackCounts {
    pub(super) calls: Counts,
    pub(super) attempts: Counts,
}

impl StackCounts {
    pub(super) fn add(&mut self, other: &Self) {
        self.calls.add(&other.calls);
        self.attempts.add(&other.attempts);
    }
}

/// Reads the counters of a stack.
#[derive(Debug)]
pub(super) struct StackReader {
    calls: Reader,
    responses: Option<Reader>,
    attempts: Option<Reader>,
}

impl StackReader {
    pub(super) fn new(counters: StackCounters) -> Self {
        let reader = |recent| Reader(recent, Counts::default());
        Self {
            calls: reader(counters.calls),
            responses: counters.responses.map(reader),
            attempts: counters.attempts.map(reader),
        }
    }

    /// Returns the calls since the last read.
    pub(super) fn read(&mut self) -> StackCounts {
        let read = |reader: &mut Option<Reader>| reader.as_mut().map(Reader::read);
        let mut calls = self.calls.read();
        if let Some(mut classified) = read(&mut self.responses) {
            let is_response = |(reason, _): &(Reason, u32)| matches!(reason, Reason::Response(_));
            calls.reasons.retain(|reason| !is_response(reason));
            classified.reasons.retain(is_response);
            calls.reasons.append(&mut classified.reasons);
        }
        let attempts = read(&mut self.attempts).unwrap_or_default();
        StackCounts { calls, attempts }
    }
}

/// The counters of a layer, and their values at the last read.
#[derive(Debug)]
struct Reader(Arc<Recent>, Counts);

impl Reader {
    fn read(&mut self) -> Counts {
        let Self(recent, seen) = self;
        if recent.calls() == seen.calls {
            return Counts::default();
        }
        let mut new = Counts::of(recent);
        let before = std::mem::replace(seen, new.clone());
        new.change(&before, u32::wrapping_sub);
        new
    }
}

#[cfg(test)]
impl Counts {
    /// Builds the counts from groups of equal calls: `(calls, failure reason, latency in ms)`.
    pub(super) fn of_groups(groups: &[(u32, Option<Reason>, u64)]) -> Self {
        let recent = Recent::new();
        for &(calls, reason, millis) in groups {
            (0..calls).for_each(|_| recent.add(reason, Some(Duration::from_millis(millis))));
        }
        Self::of(&recent)
    }
}
