//! The series `mainstay_calls_total` of a whole stack, with the label `layer="stack"`.

use std::sync::Arc;

use crate::classify::{Outcome, Uncounted};
use crate::value::Name;

use super::{Counter, End, Labels, Reason};

/// Returns the counter of the calls with one outcome.
pub(super) fn calls_counter(labels: &Labels, outcome: &str) -> Counter {
    labels.counter_by(
        "mainstay_calls_total",
        "Calls that a layer has seen, by outcome.",
        &[("outcome", outcome)],
    )
}

/// The counters of a stack. A call that any of its layers has ended counts as `rejected`.
///
/// Each gRPC call keeps a clone until its trailers, so the counters share one reference count.
#[derive(Clone, Debug)]
pub(crate) struct Outcomes(Arc<Counters>);

#[derive(Debug)]
struct Counters {
    ok: Counter,
    error: Counter,
    rejected: Counter,
    cancelled: Counter,
}

impl Outcomes {
    pub(crate) fn of_stack(name: Name) -> Self {
        let labels = Labels::new("stack", name);
        Self(Arc::new(Counters {
            ok: calls_counter(&labels, "ok"),
            error: calls_counter(&labels, "error"),
            rejected: calls_counter(&labels, "rejected"),
            cancelled: calls_counter(&labels, "cancelled"),
        }))
    }

    /// Returns true if a recorder was installed when the counters were made.
    pub(crate) fn is_recorded(&self) -> bool {
        self.0.ok.is_recorded()
    }

    #[inline]
    pub(crate) fn count(&self, end: End) {
        let counter = match end {
            End::Ok => &self.0.ok,
            End::Rejected(_) | End::Failed(Some(Reason::Rejected(_))) => &self.0.rejected,
            End::Error | End::Failed(_) => &self.0.error,
            End::Cancelled | End::Panicked => &self.0.cancelled,
            End::Open => return,
        };
        counter.increment(1);
    }
}

impl Uncounted for Outcomes {
    fn end(self, outcome: Outcome) {
        self.count(End::of_response(outcome));
    }
}
