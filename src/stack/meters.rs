//! Chooses the layers that measure the calls of a whole stack.
//!
//! A stack has no layer for this, because its type is public.

use std::sync::Arc;

use crate::telemetry::{Calls, Recent};

use super::{Part, StackHandle};

/// The counters of a stack that a status page shows.
#[derive(Clone, Debug)]
pub(crate) struct Meters {
    /// Of the outermost layer, which sees each call as its caller does.
    pub(crate) calls: Arc<Recent>,
    /// Of the layer that finds failed responses, unless that is the outermost one.
    pub(crate) responses: Option<Arc<Recent>>,
    /// Of the layer that sees each attempt and its timeout.
    pub(crate) attempts: Option<Arc<Recent>>,
}

/// The kinds of parts that see whole calls, the outermost first.
const OUTERMOST: [&str; 12] = [
    "deadline_server",
    "retry",
    "hedge",
    "throttle",
    "rate",
    "quota",
    "bulkhead",
    "breaker",
    "timeout",
    "leader",
    "idempotency",
    "deadline_client",
];

/// The kinds of parts that find failed responses.
const JUDGES: [&str; 6] = [
    "deadline_server",
    "retry",
    "hedge",
    "throttle",
    "breaker",
    "bulkhead",
];

impl StackHandle {
    /// Returns the counters of the first of these kinds that the stack has.
    fn first_of(&self, kinds: &[&str]) -> Option<&Calls> {
        let of_kind = |kind: &&str| self.parts().iter().find(|part| part.kind() == *kind);
        kinds.iter().filter_map(of_kind).find_map(Part::calls)
    }

    /// Makes the outermost layer fill the histogram of durations.
    pub(super) fn sample_durations(&self) {
        if let Some(calls) = self.first_of(&OUTERMOST) {
            calls.sample_durations();
        }
    }

    /// Counts the calls for a status page from now on. Returns `None` if no part sees calls.
    pub(crate) fn show(&self) -> Option<Meters> {
        let show = |kinds| self.first_of(kinds).map(|calls| Arc::clone(calls.show()));
        let calls = show(&OUTERMOST)?;
        Some(Meters {
            responses: show(&JUDGES).filter(|judge| !Arc::ptr_eq(judge, &calls)),
            attempts: show(&["breaker", "timeout"]),
            calls,
        })
    }

    /// Counts the calls for a status page if `other` does.
    pub(super) fn show_with(&self, other: &Self) {
        if other.first_of(&OUTERMOST).and_then(Calls::shown).is_some() {
            self.show();
        }
    }
}
