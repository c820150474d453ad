//! Logs an outage in a few lines: its start with its cause, and its end with its duration and its
//! rejected and failed calls.
//!
//! The start is a warning, unless the handle has opened the circuit. All transitions in between
//! are logged at level debug.

use std::fmt;
use std::time::Duration;

use crate::failure_history::FAILURE_TTL_FROM_CALL_END;
use crate::sync::{Lock, Toggle};
use crate::telemetry::{Labels, event, minor_event, warning};
use crate::time::{self, Instant};

use super::opening::CallStats;
use super::shards::Shards;
use super::state::{Cause, Epoch, Opened, State, Transition};

/// A circuit *flaps* if it opens again this often, each time less than [`FLAP_INTERVAL`] after it
/// closed. The log then treats all openings as one outage, until the circuit stays closed.
const REOPENINGS_FOR_FLAPPING: u32 = 2;
/// A circuit that stays closed for this time is stable.
const FLAP_INTERVAL: Duration = FAILURE_TTL_FROM_CALL_END;

#[derive(Debug)]
pub(super) struct CircuitLog {
    /// On while a circuit that has flapped is closed, and the end of its outage is not logged yet.
    /// Healthy calls read this flag, so that they need not lock `history`.
    has_unlogged_end: Toggle,
    /// `None` until the first transition. This saves memory if each key has its own circuit.
    history: Lock<Option<Box<History>>>,
}

#[derive(Debug)]
struct History {
    /// The newest epoch that was reported. Threads may report transitions out of order.
    epoch: Epoch,
    outage: Option<Outage>,
    /// The time at which the circuit closed again. `None` while it rejects calls, and before it
    /// first opens.
    closed: Option<Instant>,
    quick_reopenings: u32,
}

#[derive(Clone, Copy, Debug)]
struct Outage {
    began: Instant,
    /// The end of the latest open duration.
    open_until: Instant,
    /// The number of calls that the circuit had rejected before this outage.
    rejected_before: u64,
    failed: u64,
}

/// The statistics and the failure that opened the circuit, for the log.
#[derive(Clone, Copy)]
pub(super) struct OpeningReason<'a> {
    /// The statistics that have opened the circuit.
    pub(super) stats: CallStats,
    pub(super) slow_duration: Duration,
    /// The failure that has caused the transition. Printing it runs user code.
    pub(super) failure: Option<&'a dyn fmt::Display>,
}

/// The kind of log entry for a transition.
enum LogEntry {
    OutageBegins,
    FlappingBegins,
    OutageEnds(Outage),
    /// The handle has changed the state.
    Control,
    Minor,
}

impl CircuitLog {
    pub(super) fn new() -> Self {
        Self {
            has_unlogged_end: Toggle::new(false),
            history: Lock::new(None),
        }
    }

    /// Counts a failure that ends while the circuit is not closed.
    pub(super) fn count_failure(&self) {
        let mut history = self.history.lock();
        if let Some(outage) = history.as_mut().and_then(|it| it.outage.as_mut()) {
            outage.failed = outage.failed.saturating_add(1);
        }
    }

    /// Logs the end of the flapping, once the circuit has stayed closed.
    #[inline]
    pub(super) fn observe_call(&self, labels: &Labels, shards: &Shards, now: Instant) {
        if self.has_unlogged_end.is_on() {
            self.end_outage_if_stable(labels, shards, now);
        }
    }

    #[cold]
    fn end_outage_if_stable(&self, labels: &Labels, shards: &Shards, now: Instant) {
        let mut locked = self.history.lock();
        let Some(history) = locked.as_mut() else {
            return;
        };
        let is_stable = |closed: &Instant| now.saturating_duration_since(*closed) >= FLAP_INTERVAL;
        let Some(closed) = history.closed.filter(is_stable) else {
            return;
        };
        let Some(outage) = history.outage.take() else {
            return;
        };
        let epoch = history.epoch.0;
        self.has_unlogged_end.turn(false);
        drop(locked);
        let summary = outage.summary(shards.rejected(), closed);
        event(
            labels,
            "circuit closed",
            format_args!("epoch {epoch}: {summary}"),
        );
    }

    pub(super) fn record(
        &self,
        labels: &Labels,
        transition: Transition,
        reason: OpeningReason<'_>,
        shards: &Shards,
    ) {
        let now = time::now();
        let was_closed = transition.from.admits();
        let rejected = (was_closed || transition.to.admits()).then(|| shards.rejected());
        let rejected = rejected.unwrap_or_default();
        let mut locked = self.history.lock();
        let history = locked.get_or_insert_with(|| Box::new(History::new()));
        let entry = history.record_transition(transition, reason.stats, rejected, now);
        self.has_unlogged_end
            .turn(history.outage.is_some() && history.closed.is_some());
        drop(locked);

        let detail = Detail(transition);
        let message = message(transition);
        match entry {
            LogEntry::OutageBegins if transition.to == State::ForcedOpen => {
                let effect = effect_on_calls(transition.to);
                event(labels, message, format_args!("{detail}; {effect}"));
            }
            LogEntry::OutageBegins => {
                let notes = notes_on_opening(transition, reason.stats);
                let log = if is_opened_by_handle(transition) {
                    event
                } else {
                    warning
                };
                log(labels, message, format_args!("{detail}{reason}{notes}"));
            }
            LogEntry::FlappingBegins => {
                let what = "circuit keeps opening";
                warning(labels, what, format_args!("{detail}{reason}"));
            }
            LogEntry::OutageEnds(outage) if transition.is_after_expiry => {
                let summary = outage.summary(rejected, outage.open_until);
                let since = now.saturating_duration_since(outage.open_until);
                event(
                    labels,
                    message,
                    format_args!("{detail}: {summary}; that was {since:.0?} ago"),
                );
            }
            LogEntry::OutageEnds(outage) => {
                let summary = outage.summary(rejected, now);
                event(labels, message, format_args!("{detail}: {summary}"));
            }
            LogEntry::Control => {
                let effect = effect_on_calls(transition.to);
                event(labels, message, format_args!("{detail}; {effect}"));
            }
            LogEntry::Minor => minor_event(labels, message, format_args!("{detail}")),
        }
    }
}

impl History {
    const fn new() -> Self {
        Self {
            epoch: Epoch::FIRST,
            outage: None,
            closed: None,
            quick_reopenings: 0,
        }
    }

    fn record_transition(
        &mut self,
        transition: Transition,
        stats: CallStats,
        rejected: u64,
        now: Instant,
    ) -> LogEntry {
        let is_control = transition.to == State::Disabled
            || transition.from == State::ForcedOpen
            || is_opened_by_handle(transition);
        let other = if is_control {
            LogEntry::Control
        } else {
            LogEntry::Minor
        };
        if transition.epoch <= self.epoch {
            return other;
        }
        self.epoch = transition.epoch;
        if is_control {
            self.quick_reopenings = 0;
        }
        if let Some(opened) = transition.opened {
            return self.open(opened, stats, rejected, now).unwrap_or(other);
        }
        if transition.to == State::HalfOpen {
            return LogEntry::Minor;
        }
        let is_flapping =
            self.quick_reopenings >= REOPENINGS_FOR_FLAPPING && !transition.is_after_expiry;
        self.closed = Some(now);
        match self.outage.take_if(|_| !is_flapping) {
            Some(outage) => LogEntry::OutageEnds(outage),
            None if self.outage.is_some() => LogEntry::Minor,
            None => LogEntry::Control,
        }
    }

    /// Records that the circuit has opened. Returns `None` if this continues an outage that was
    /// already logged.
    fn open(
        &mut self,
        opened: Opened,
        stats: CallStats,
        rejected: u64,
        now: Instant,
    ) -> Option<LogEntry> {
        let closed = self.closed.take();
        let is_new = self.outage.is_none();
        let outage = self.outage.get_or_insert(Outage {
            began: now,
            open_until: now,
            rejected_before: rejected,
            failed: 0,
        });
        let until = opened.duration.and_then(|time| time::after(now, time));
        outage.open_until = until.unwrap_or(now);
        if is_new || closed.is_some() {
            let failed = stats.counts.failures.max(stats.consecutive_failures.into());
            outage.failed = outage.failed.saturating_add(failed);
        }
        is_new.then_some(())?;
        let is_soon = |closed| now.saturating_duration_since(closed) < FLAP_INTERVAL;
        self.quick_reopenings = if opened.cause != Cause::Handle && closed.is_some_and(is_soon) {
            self.quick_reopenings.saturating_add(1)
        } else {
            0
        };
        Some(if self.quick_reopenings >= REOPENINGS_FOR_FLAPPING {
            LogEntry::FlappingBegins
        } else {
            LogEntry::OutageBegins
        })
    }
}

impl Outage {
    fn summary(&self, rejected: u64, ended: Instant) -> String {
        let lasted = ended.saturating_duration_since(self.began);
        let rejected = rejected.saturating_sub(self.rejected_before);
        let failed = self.failed;
        format!("after {lasted:.1?}, {rejected} rejected and {failed} failed calls")
    }
}

/// Logs an outage whose calls are too rare, too slow or too close together to open the circuit.
pub(super) fn warn_of_quiet_outage(
    labels: &Labels,
    streak: u32,
    failure: Option<&dyn fmt::Display>,
) {
    let last = failure.map_or_else(String::new, |it| format!("; last failure: {it}"));
    warning(
        labels,
        "calls fail, but the circuit stays closed",
        format_args!(
            "{streak} consecutive attempts failed{last}; the window has fewer than `min_calls` \
             results, or only those of one short burst; to fail fast, use the textbook breaker \
             with `consecutive_failures`"
        ),
    );
}

fn is_opened_by_handle(transition: Transition) -> bool {
    let opened = transition.opened;
    opened.is_some_and(|it| it.cause == Cause::Handle)
}

fn message(transition: Transition) -> &'static str {
    let is_control = is_opened_by_handle(transition);
    match transition.to {
        State::Closed if transition.is_after_expiry => "circuit closed untested",
        State::Closed => "circuit closed",
        State::Open if transition.from == State::HalfOpen && !is_control => "probe failed",
        State::Open => "circuit opened",
        State::HalfOpen => "circuit half open",
        State::ForcedOpen => "circuit forced open",
        State::Disabled => "circuit disabled",
    }
}

/// Explains the figures of a circuit that opens. Readers otherwise take the count for that of their
/// own calls, and the open duration for the length of the outage.
fn notes_on_opening(transition: Transition, stats: CallStats) -> String {
    let mut notes = String::new();
    if stats.counts.calls > 0 {
        notes.push_str("; the counts include retries");
    }
    // Without a duration, no probe is sent.
    if transition.opened.is_some_and(|it| it.duration.is_some()) {
        notes.push_str("; probes then test the service until it recovers");
    }
    notes
}

/// Returns the effect of a state on calls.
const fn effect_on_calls(state: State) -> &'static str {
    match state {
        State::Closed => "calls pass",
        State::Open | State::ForcedOpen => "all calls are rejected",
        State::HalfOpen => "only probes pass",
        State::Disabled => "all calls pass, and failures do not open the circuit",
    }
}

/// Prints the epoch of a transition, and why and for how long it opens the circuit.
struct Detail(Transition);

impl fmt::Display for Detail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "epoch {}", self.0.epoch.0)?;
        let Some(Opened { cause, duration }) = self.0.opened else {
            return Ok(());
        };
        match duration {
            Some(duration) => write!(f, ": {cause}, for {duration:.0?}"),
            None => write!(f, ": {cause}, until reset"),
        }
    }
}

impl fmt::Display for OpeningReason<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self.stats.counts;
        if counts.calls > 0 {
            write!(f, "; {} of {} calls failed", counts.failures, counts.calls)?;
        }
        if counts.slow > 0 {
            write!(f, ", and {} were slow", counts.slow)?;
            let limit = time::Rounded(self.slow_duration);
            write!(f, "; `slow_duration` is {limit}")?;
        }
        match self.failure {
            Some(failure) => write!(f, "; last failure: {failure}"),
            None => Ok(()),
        }
    }
}
