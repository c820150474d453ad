//! Counts calls by the origin of their trace context.

use std::sync::Arc;

use crate::telemetry::{Counter, Labels, Recurring};

use crate::context::{Extracted, StateFound};

/// The origin of a call's trace context.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// A peer sent it.
    Continued,
    /// It is new, because there was none.
    Minted,
    /// It is new, because a boundary discarded the peer's context.
    Restarted,
    /// It is new or missing, because the peer's context was not valid.
    Malformed,
    /// It was attached to the request.
    Attached,
    /// It was the task's current context.
    Current,
}

impl Origin {
    const fn label(self) -> &'static str {
        match self {
            Self::Continued => "continued",
            Self::Minted => "minted",
            Self::Restarted => "restarted",
            Self::Malformed => "malformed",
            Self::Attached => "attached",
            Self::Current => "current",
        }
    }
}

/// The metrics of one layer.
#[derive(Clone, Debug)]
pub(super) struct OriginCounters {
    by_origin: Vec<(Origin, Counter)>,
    states_dropped: Counter,
    malformed: Arc<Malformed>,
}

/// Separate from the other origins, so that a valid context never reaches the code that logs.
#[derive(Debug)]
struct Malformed {
    counter: Option<Counter>,
    log: Recurring,
    labels: Labels,
}

impl Malformed {
    #[cold]
    fn count(&self) {
        let Some(counter) = &self.counter else { return };
        counter.increment(1);
        let message = "a request has a malformed trace header";
        let explain = || "the trace of that header is not continued".to_owned();
        self.log
            .report(&self.labels, message, Origin::Malformed.label(), &explain);
    }
}

impl OriginCounters {
    /// Creates a counter for each of the `origins` that can occur in this layer.
    pub(super) fn new(labels: &Labels, origins: &[Origin]) -> Self {
        let counter = |origin: &Origin| {
            let label = origin.label();
            let counter = labels.counter_by(
                "mainstay_trace_contexts_total",
                "Trace contexts of calls, by origin.",
                &[("origin", label)],
            );
            (*origin, counter)
        };
        let (mut malformed, by_origin): (Vec<_>, _) = origins
            .iter()
            .map(counter)
            .partition(|(origin, _)| *origin == Origin::Malformed);
        Self {
            by_origin,
            malformed: Arc::new(Malformed {
                counter: malformed.pop().map(|(_, counter)| counter),
                log: Recurring::default(),
                labels: labels.clone(),
            }),
            states_dropped: labels.counter(
                "mainstay_trace_states_dropped_total",
                "Invalid tracestate fields that were dropped.",
            ),
        }
    }

    pub(super) fn count(&self, origin: Origin) {
        if let Some((_, counter)) = self.by_origin.iter().find(|(known, _)| *known == origin) {
            counter.increment(1);
        } else if origin == Origin::Malformed {
            self.malformed.count();
        }
    }

    pub(super) fn count_state(&self, extracted: &Extracted) {
        if extracted.state == StateFound::Dropped {
            self.states_dropped.increment(1);
        }
    }
}
