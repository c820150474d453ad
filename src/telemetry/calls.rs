//! Counts each call once, by outcome.

use std::hint::black_box;
use std::num::NonZeroU64;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use crate::classify::Outcome;
use crate::error::{Executed, Kind, Rejection};
use crate::time::{self, Instant};

use super::events::rejected;
use super::{Counter, Histogram, Scope};

/// The outcome of a call in one layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Ok,
    Error,
    Rejected(Kind),
    Cancelled,
}

impl End {
    /// Returns true if the caller has waited for this end. Immediate rejections would make a
    /// service look fast while it is down.
    const fn has_duration(self) -> bool {
        use Kind::{DeadlineExceeded, QueueTimeout, Timeout};
        match self {
            Self::Ok | Self::Error => true,
            Self::Rejected(kind) => matches!(kind, Timeout | QueueTimeout | DeadlineExceeded),
            Self::Cancelled => false,
        }
    }

    /// Returns the outcome of a classified result. A response that is a failure counts as an error.
    #[inline]
    pub(crate) const fn classified<T, E>(result: &Result<T, E>, outcome: Outcome) -> Self {
        match outcome {
            Outcome::Failure(_) => Self::Error,
            Outcome::Success | Outcome::Ignored => Self::of(result),
        }
    }

    /// Returns the outcome of a result of the inner service, without a classifier.
    #[inline]
    pub(crate) const fn of<T, E>(result: &Result<T, E>) -> Self {
        if result.is_ok() {
            Self::Ok
        } else {
            Self::Error
        }
    }
}

/// The time at which a call started, if its layer measures durations. One word, because it is part
/// of each call's future.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Start(NonZeroU64);

impl Start {
    /// The layer does not measure durations.
    const UNMEASURED: Self = Self(NonZeroU64::MIN);
}

#[derive(Debug)]
struct Durations {
    histogram: Histogram,
    origin: Instant,
}

impl Durations {
    /// Returns the present in nanoseconds since one before the origin: at least 2.
    fn now(&self) -> NonZeroU64 {
        let nanos = time::nanos(time::now().saturating_duration_since(self.origin));
        NonZeroU64::MIN.saturating_add(nanos.saturating_add(1))
    }
}

/// The call counters of one layer. It is small, so that a healthy call reads few cache lines.
#[derive(Debug)]
pub(crate) struct Calls {
    ok: Counter,
    /// Only if the layer's [name](crate::Name::timed) asks for it.
    durations: Option<Box<Durations>>,
    others: Box<OtherEnds>,
}

/// The counters of the calls that do not succeed.
#[derive(Debug)]
struct OtherEnds {
    scope: Scope,
    error: Counter,
    rejected: Counter,
    cancelled: Counter,
    rejections: Vec<(Kind, Counter)>,
}

impl Calls {
    /// `kinds` are the rejections that this layer can make.
    pub(crate) fn new(scope: Scope, kinds: &[Kind]) -> Self {
        let calls = |outcome| {
            scope.counter_by(
                "mainstay_calls_total",
                "Calls that a layer has seen, by outcome.",
                &[("outcome", outcome)],
            )
        };
        let rejections = |kind: &Kind| {
            (
                *kind,
                scope.counter_by(
                    "mainstay_rejections_total",
                    "Calls that a layer rejected, by kind.",
                    &[("kind", kind.label())],
                ),
            )
        };
        let durations = scope.name.is_timed().then(|| Durations {
            histogram: scope.histogram(
                "mainstay_call_duration_seconds",
                "Time from a call's start to its response.",
            ),
            origin: time::now(),
        });
        Self {
            ok: calls("ok"),
            durations: durations.map(Box::new),
            others: Box::new(OtherEnds {
                error: calls("error"),
                rejected: calls("rejected"),
                cancelled: calls("cancelled"),
                rejections: kinds.iter().map(rejections).collect(),
                scope,
            }),
        }
    }

    pub(crate) fn scope(&self) -> &Scope {
        &self.others.scope
    }

    /// Loads the fields of a healthy call into the processor's cache.
    pub(crate) fn preload(&self) {
        black_box(self.durations.is_some());
    }

    /// Makes a rejection with this layer's name.
    pub(crate) fn rejection(&self, kind: Kind, executed: Executed) -> Rejection {
        Rejection::new(kind, executed, self.others.scope.name())
    }

    /// Starts to measure a call, if the layer measures any.
    #[inline]
    pub(crate) fn start(&self) -> Start {
        let durations = self.durations.as_ref();
        durations.map_or(Start::UNMEASURED, |durations| Start(durations.now()))
    }

    /// Counts a call and records its duration.
    #[inline]
    pub(crate) fn finish(&self, start: Start, end: End) {
        self.count(end);
        if let Some(durations) = self.measured(end) {
            let nanos = durations.now().get().saturating_sub(start.0.get());
            durations.histogram.record(Duration::from_nanos(nanos));
        }
    }

    /// The same for a layer that has measured the call itself.
    #[inline]
    pub(crate) fn finish_after(&self, end: End, duration: impl FnOnce() -> Duration) {
        self.count(end);
        if let Some(durations) = self.measured(end) {
            durations.histogram.record(duration());
        }
    }

    #[inline]
    fn measured(&self, end: End) -> Option<&Durations> {
        self.durations.as_deref().filter(|_| end.has_duration())
    }

    #[inline]
    pub(crate) fn count(&self, end: End) {
        match end {
            End::Ok => self.ok.increment(1),
            end => self.count_other(end),
        }
    }

    #[cold]
    fn count_other(&self, end: End) {
        match end {
            End::Ok => self.ok.increment(1),
            End::Error => self.others.error.increment(1),
            End::Cancelled => self.others.cancelled.increment(1),
            End::Rejected(kind) => {
                rejected(&self.others.scope, kind);
                self.others.rejected.increment(1);
                let mut rejections = self.others.rejections.iter();
                if let Some((_, counter)) = rejections.find(|(known, _)| *known == kind) {
                    counter.increment(1);
                }
            }
        }
    }
}

/// Shared state of a layer that contains its call counters.
pub(crate) trait Metered {
    fn calls(&self) -> &Calls;
}

/// Counts one call when it ends, or as cancelled if it is dropped before.
///
/// Make it before the inner service is called: calls that panic or are never polled are then
/// counted too.
#[derive(Debug)]
pub(crate) struct Tally<T: Metered, R: Deref<Target = T> = Arc<T>> {
    shared: R,
    /// `None` once the call is counted.
    open: Option<Start>,
}

impl<T: Metered> Tally<T> {
    pub(crate) fn new(shared: &Arc<T>) -> Self {
        Self::by(Arc::clone(shared))
    }
}

impl<T: Metered, R: Deref<Target = T>> Tally<T, R> {
    #[inline]
    pub(crate) fn by(shared: R) -> Self {
        Self {
            open: Some(shared.calls().start()),
            shared,
        }
    }

    /// Returns the reference through which this tally reaches the layer.
    pub(crate) const fn shared(&self) -> &R {
        &self.shared
    }

    /// Converts to a tally that reaches the counters through `shared`. Admission only needs a
    /// borrow; an admitted call needs its own reference.
    #[inline]
    pub(crate) fn hand_to<Q: Deref<Target = T>>(mut self, shared: Q) -> Tally<T, Q> {
        Tally {
            shared,
            open: self.open.take(),
        }
    }

    /// Counts the call. Does nothing if it is counted already.
    #[inline]
    pub(crate) fn end(&mut self, end: End) {
        if let Some(start) = self.open.take() {
            self.shared.calls().finish(start, end);
        }
    }

    /// Counts the result of the inner service.
    #[inline]
    pub(crate) fn answered<A, E>(&mut self, result: &Result<A, E>) {
        self.end(End::of(result));
    }

    /// Counts a rejection and returns it.
    pub(crate) fn reject(&mut self, kind: Kind, executed: Executed) -> Rejection {
        self.end(End::Rejected(kind));
        self.shared.calls().rejection(kind, executed)
    }
}

impl<T: Metered, R: Deref<Target = T> + Clone> Tally<T, R> {
    /// Moves the call to a new tally. This one no longer counts it.
    pub(crate) fn hand_on(&mut self) -> Self {
        Self {
            shared: self.shared.clone(),
            open: self.open.take(),
        }
    }
}

impl<T: Metered, R: Deref<Target = T>> Deref for Tally<T, R> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.shared
    }
}

impl<T: Metered, R: Deref<Target = T>> Drop for Tally<T, R> {
    #[inline]
    fn drop(&mut self) {
        self.end(End::Cancelled);
    }
}
