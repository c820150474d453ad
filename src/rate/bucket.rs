//! The state of one key.

use std::sync::Arc;

use crate::sync::Lock;
use crate::time::{self, Instant};

use super::ledger::Ledger;
use super::policy::{Arrivals, Decision, Limits, Payment, Remaining, Usage};

/// The state of one key. If the limits change, the state is converted on its next use.
#[derive(Debug)]
pub(super) struct Bucket {
    /// The origin of the arrival times.
    start: Instant,
    state: Lock<State>,
}

#[derive(Debug)]
struct State {
    /// The limits for which `arrivals` was computed. New settings require a conversion.
    limits: Arc<Limits>,
    arrivals: Arrivals,
    /// Only for a shared limit.
    ledger: Option<Box<Ledger>>,
}

impl State {
    fn measured_in(&self, limits: &Limits) -> Arrivals {
        limits.carry_over(&self.limits, self.arrivals)
    }

    fn convert(&mut self, limits: &Arc<Limits>) {
        if !Arc::ptr_eq(&self.limits, limits) {
            self.arrivals = self.measured_in(limits);
            if let Some(ledger) = &mut self.ledger {
                ledger.convert(&self.limits, limits);
            }
            self.limits = Arc::clone(limits);
        }
    }
}

impl Bucket {
    pub(super) fn new(start: Instant, limits: &Arc<Limits>) -> Self {
        let state = Lock::new(State {
            limits: Arc::clone(limits),
            arrivals: Arrivals::default(),
            ledger: None,
        });
        Self { start, state }
    }

    /// Converts an instant to nanoseconds since `start`, the unit of the arrival times.
    pub(super) fn nanos(&self, at: Instant) -> u64 {
        time::nanos(at.saturating_duration_since(self.start))
    }

    /// Charges a call if it may pass. `may_wait` is called if it cannot pass now.
    pub(super) fn admit(
        &self,
        limits: &Arc<Limits>,
        cost: u32,
        now: u64,
        deadline: u64,
        may_wait: impl FnOnce() -> bool,
    ) -> (Decision, Payment) {
        let mut state = self.state.lock();
        let before = state.measured_in(limits);
        let mut after = before;
        let mut decision = limits.admit(&mut after, cost, now, deadline);
        if matches!(decision, Decision::At(at) if at > now) && !may_wait() {
            after = before;
            decision = limits.admit(&mut after, cost, now, now);
        }
        // A conversion drops the units above a lowered burst. They stay while the key is rejected,
        // so that it gains nothing if the change is undone.
        if after != before {
            state.convert(limits);
            state.arrivals = after;
        }
        (decision, Payment { before, after })
    }

    /// Calls `update` with the state of a shared limit, measured in `limits`.
    pub(super) fn with_ledger<T>(
        &self,
        limits: &Arc<Limits>,
        update: impl FnOnce(&mut Ledger, &mut Arrivals) -> T,
    ) -> T {
        let state = &mut *self.state.lock();
        state.convert(limits);
        update(state.ledger.get_or_insert_default(), &mut state.arrivals)
    }

    pub(super) fn undo(&self, payment: Payment) {
        payment.undo(&mut self.state.lock().arrivals);
    }

    /// Refunds the units of a call that has passed, even if other calls have been charged since.
    pub(super) fn refund(&self, cost: u32) {
        let state = &mut *self.state.lock();
        state.limits.refund(&mut state.arrivals, cost);
    }

    pub(super) fn usage(&self, limits: &Limits, now: u64) -> Usage {
        limits.usage(self.state.lock().measured_in(limits), now)
    }

    pub(super) fn remaining(&self, limits: &Limits, now: Instant) -> Vec<Remaining> {
        let arrivals = self.state.lock().measured_in(limits);
        limits.remaining(arrivals, self.nanos(now))
    }
}
