//! The dry run of a layer (the setting `trial`). The layer decides as usual, but only counts the
//! calls that it would reject.

use std::sync::OnceLock;
use std::time::Duration;

use crate::error::Kind;
use crate::signal::CallerKey;
use crate::sync::{Lock, Toggle};
use crate::telemetry::{Counter, Labels, would_have_rejected};
use crate::time::{self, Instant};

/// The last minute has twelve slots of five seconds, like the other stats of the status page.
const SLOT: Duration = Duration::from_secs(5);
const SLOTS: usize = 12;

/// Whether a layer is in a dry run, and the counters of that dry run.
#[derive(Debug)]
pub(crate) struct DryRun {
    is_on: Toggle,
    /// Empty until the first dry run. This saves memory where each key has its own stack.
    state: OnceLock<Box<State>>,
}

#[derive(Debug)]
struct State {
    labels: Labels,
    counters: Vec<(Kind, Counter)>,
    began: Instant,
    window: Lock<Window>,
}

/// The calls of a dry run in the last minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub(crate) struct DryRunCounts {
    pub(crate) calls: u32,
    pub(crate) would_reject: u32,
}

impl DryRun {
    pub(crate) fn new() -> Self {
        Self {
            is_on: Toggle::new(false),
            state: OnceLock::new(),
        }
    }

    /// Registers a counter for each kind of rejection. Call it before the dry run is turned on, and
    /// without a lock, because the recorder is user code.
    pub(crate) fn prepare(&self, labels: &Labels, kinds: &[Kind]) {
        let counter = |kind: &Kind| {
            let counter = labels.counter_by(
                "mainstay_trial_rejections_total",
                "Calls that a layer in trial let pass and would have rejected, by kind.",
                &[("kind", kind.label())],
            );
            (*kind, counter)
        };
        self.state.get_or_init(|| {
            Box::new(State {
                labels: labels.clone(),
                counters: kinds.iter().map(counter).collect(),
                began: time::now(),
                window: Lock::default(),
            })
        });
    }

    pub(crate) fn turn(&self, is_on: bool) {
        self.is_on.turn(is_on);
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.is_on()
    }

    /// Counts a call that arrives during the dry run.
    #[cold]
    pub(crate) fn count_call(&self) {
        self.add(DryRunCounts {
            calls: 1,
            would_reject: 0,
        });
    }

    /// Counts and logs that a call passes only because of the dry run.
    #[cold]
    pub(crate) fn count_rejection(&self, kind: Kind, key: Option<CallerKey>) {
        self.add(DryRunCounts {
            calls: 0,
            would_reject: 1,
        });
        let Some(state) = self.state.get() else {
            return;
        };
        if let Some((_, counter)) = state.counters.iter().find(|(each, _)| *each == kind) {
            counter.increment(1);
        }
        would_have_rejected(&state.labels, kind, key);
    }

    /// Returns the counts of the last minute, or `None` if the layer is not in a dry run.
    pub(crate) fn last_minute(&self, now: Instant) -> Option<DryRunCounts> {
        let state = self.state.get().filter(|_| self.is_on())?;
        Some(state.window.lock().sum(state.slot(now)))
    }

    fn add(&self, counts: DryRunCounts) {
        if let Some(state) = self.state.get() {
            let slot = state.slot(time::now());
            state.window.lock().add(slot, counts);
        }
    }
}

impl State {
    fn slot(&self, now: Instant) -> u64 {
        let seconds = now.saturating_duration_since(self.began).as_secs();
        seconds.checked_div(SLOT.as_secs()).unwrap_or(0)
    }
}

impl DryRunCounts {
    pub(crate) const fn plus(self, other: Self) -> Self {
        Self {
            calls: self.calls.saturating_add(other.calls),
            would_reject: self.would_reject.saturating_add(other.would_reject),
        }
    }
}

/// The counts of the latest slots.
#[derive(Debug, Default)]
struct Window {
    /// The number of the time slot that `slots[0]` counts.
    newest: u64,
    /// The newest first.
    slots: [DryRunCounts; SLOTS],
}

impl Window {
    fn add(&mut self, slot: u64, counts: DryRunCounts) {
        self.advance(slot);
        let [newest, ..] = &mut self.slots;
        *newest = newest.plus(counts);
    }

    fn sum(&mut self, slot: u64) -> DryRunCounts {
        self.advance(slot);
        let mut sum = self
            .slots
            .into_iter()
            .fold(DryRunCounts::default(), DryRunCounts::plus);
        // A shared store's decision can fall into a later slot than the call's arrival.
        sum.calls = sum.calls.max(sum.would_reject);
        sum
    }

    /// Drops the slots that are too old. A count for an earlier slot goes into the newest slot.
    fn advance(&mut self, slot: u64) {
        for _ in (self.newest..slot).take(SLOTS) {
            self.slots.rotate_right(1);
            let [newest, ..] = &mut self.slots;
            *newest = DryRunCounts::default();
        }
        self.newest = self.newest.max(slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REJECTED: DryRunCounts = DryRunCounts {
        calls: 1,
        would_reject: 1,
    };

    #[test]
    fn call_leaves_the_window_after_twelve_time_slots() {
        let mut window = Window::default();
        window.add(0, REJECTED);
        window.add(3, REJECTED);
        window.add(2, REJECTED);
        assert_eq!(window.sum(11).would_reject, 3);
        assert_eq!(window.sum(12).would_reject, 2);
        assert_eq!(window.sum(14).would_reject, 2);
        assert_eq!(window.sum(15), DryRunCounts::default());
        window.add(15, REJECTED);
        assert_eq!(window.sum(u64::MAX), DryRunCounts::default());
    }
}
