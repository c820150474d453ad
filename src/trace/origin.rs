//! Counts calls by the origin of their trace context.

use crate::telemetry::{Counter, Labels};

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
        Self {
            by_origin: origins.iter().map(counter).collect(),
            states_dropped: labels.counter(
                "mainstay_trace_states_dropped_total",
                "Invalid tracestate fields that were dropped.",
            ),
        }
    }

    pub(super) fn count(&self, origin: Origin) {
        if let Some((_, counter)) = self.by_origin.iter().find(|(known, _)| *known == origin) {
            counter.increment(1);
        }
    }

    pub(super) fn count_state(&self, extracted: &Extracted) {
        if extracted.state == StateFound::Dropped {
            self.states_dropped.increment(1);
        }
    }
}
