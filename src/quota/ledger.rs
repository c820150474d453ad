//! Tracks the units that calls have been charged, to find those that a report may not include.
//!
//! A service writes its report at some time between the start and the end of a call. The report
//! includes the calls that were sent well before that, also if they are still in flight.

use std::time::Duration;

use crate::time::Instant;

use super::{Dimension, Tokens};

/// The time within which a request reaches the service. Calls that are sent so close together can
/// overtake each other.
pub(super) const MAX_TRANSIT_TIME: Duration = Duration::from_secs(1);

/// A number of units for each dimension.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Units {
    requests: f64,
    input: f64,
    output: f64,
}

/// The running totals of all charges and refunds.
#[derive(Debug)]
pub(super) struct Ledger {
    charged: Units,
    refunded: Units,
    /// The total charged at least [`MAX_TRANSIT_TIME`] ago. Those calls have reached the service.
    arrived: Units,
    /// The total that becomes `arrived` next, and the time at which it was taken.
    next: (Units, Instant),
}

impl Ledger {
    pub(super) fn new(now: Instant) -> Self {
        let none = Units::default();
        Self {
            charged: none,
            refunded: none,
            arrived: none,
            next: (none, now),
        }
    }

    pub(super) fn advance(&mut self, now: Instant) {
        let (next, since) = self.next;
        let age = now.saturating_duration_since(since);
        if age >= MAX_TRANSIT_TIME {
            let is_idle = age >= MAX_TRANSIT_TIME.saturating_mul(2);
            self.arrived = if is_idle { self.charged } else { next };
            self.next = (self.charged, now);
        }
    }

    /// Records a call. Returns a checkpoint to pass to [`since`](Self::since).
    pub(super) fn charge_call(&mut self, estimate: Tokens) -> Units {
        self.charged = self.charged.plus(1.0, Units::of_call(estimate));
        self.arrived.plus(-1.0, self.refunded)
    }

    /// Records a call that was not sent.
    pub(super) fn refund(&mut self, estimate: Tokens) {
        self.refunded = self.refunded.plus(1.0, Units::of_call(estimate));
    }

    pub(super) fn correct(&mut self, estimate: Tokens, used: Tokens) {
        self.refund(estimate);
        self.refunded = self.refunded.plus(-1.0, Units::of_call(used));
    }

    /// Returns the cost of the calls that may have arrived after the call with this checkpoint,
    /// less all refunds since. It includes that call.
    pub(super) fn since(&self, checkpoint: Units) -> Units {
        self.charged
            .plus(-1.0, self.refunded)
            .plus(-1.0, checkpoint)
    }

    /// Returns the cost of the calls that may not have arrived yet.
    pub(super) fn in_transit(&self) -> Units {
        self.charged.plus(-1.0, self.arrived)
    }
}

impl Units {
    pub(super) fn of(self, dimension: Dimension) -> f64 {
        match dimension {
            Dimension::Requests => self.requests,
            Dimension::Tokens => self.input + self.output,
            Dimension::InputTokens => self.input,
            Dimension::OutputTokens => self.output,
        }
    }

    fn of_call(tokens: Tokens) -> Self {
        Self {
            requests: 1.0,
            input: Dimension::InputTokens.cost(tokens),
            output: Dimension::OutputTokens.cost(tokens),
        }
    }

    fn plus(self, factor: f64, other: Self) -> Self {
        Self {
            requests: self.requests + factor * other.requests,
            input: self.input + factor * other.input,
            output: self.output + factor * other.output,
        }
    }
}
