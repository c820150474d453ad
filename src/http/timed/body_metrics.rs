//! Metrics of response bodies.

use crate::error::Kind;
use crate::telemetry::{Calls, Counter, End, Gauge, Metered, Scope, Tally};
use crate::value::Name;

use super::policy::LimitKind;

/// The metrics of the bodies of one layer.
///
/// Each call is counted once: when its body ends, or when the call fails without a response.
#[derive(Debug)]
pub(crate) struct Bodies {
    calls: Calls,
    open: Gauge,
    first: Counter,
    idle: Counter,
    total: Counter,
    deadline: Counter,
}

impl Bodies {
    pub(crate) fn new(layer: &'static str, name: Name) -> Self {
        let scope = Scope::new(layer, name);
        let timeouts = |by: LimitKind| {
            scope.counter_by(
                "mainstay_body_timeouts_total",
                "Bodies that were cut, by limit.",
                &[("limit", by.label())],
            )
        };
        Self {
            open: scope.gauge(
                "mainstay_bodies_open",
                "Response bodies that are being read.",
            ),
            first: timeouts(LimitKind::First),
            idle: timeouts(LimitKind::Idle),
            total: timeouts(LimitKind::Total),
            deadline: timeouts(LimitKind::Deadline),
            calls: Calls::new(scope, &[Kind::Timeout, Kind::DeadlineExceeded]),
        }
    }

    const fn timeouts(&self, by: LimitKind) -> &Counter {
        match by {
            LimitKind::First => &self.first,
            LimitKind::Idle => &self.idle,
            LimitKind::Total => &self.total,
            LimitKind::Deadline => &self.deadline,
        }
    }
}

impl Metered for Bodies {
    fn calls(&self) -> &Calls {
        &self.calls
    }
}

/// Counts a body as open until it is dropped.
#[derive(Debug)]
pub(super) struct OpenBody {
    tally: Tally<Bodies>,
}

impl OpenBody {
    pub(super) fn new(tally: Tally<Bodies>) -> Self {
        tally.open.increment(1.0);
        Self { tally }
    }

    pub(super) fn name(&self) -> Name {
        self.tally.calls.scope().name()
    }

    pub(super) fn end(&mut self, end: End) {
        self.tally.end(end);
    }

    pub(super) fn expire(&mut self, by: LimitKind) {
        self.tally.timeouts(by).increment(1);
        self.tally.end(End::Rejected(by.kind()));
    }
}

impl Drop for OpenBody {
    fn drop(&mut self) {
        self.tally.open.decrement(1.0);
    }
}
