//! All limits of one dimension, and the units of the calls that wait or are in flight.

use std::time::Duration;

use crate::time::Instant;
use crate::value::Rate;

use super::balance::LimitBalance;
use super::ledger::{Ledger, MAX_TRANSIT_TIME, Units};
use super::rounding::Rounding;
use super::routes::Route;
use super::{Allowance, Dimension, QuotaConfig, Tokens};

/// The state of one dimension.
#[derive(Debug)]
pub(super) struct DimensionState {
    dimension: Dimension,
    /// The configured limits, each with its balance.
    configured: Vec<(Rate, LimitBalance)>,
    reported: Option<Reported>,
    /// The size of the smallest configured limit, and the size of the last reported limit.
    sizes: [Option<u32>; 2],
    rounding: Rounding,
    queued: f64,
    in_flight: f64,
    /// The units that this process has used, and that the reported limit cannot have refilled yet.
    not_refilled: f64,
}

/// The limit that the service has reported, less the calls that the report may not include.
#[derive(Clone, Copy, Debug)]
struct Reported {
    balance: LimitBalance,
    /// The start of the call that brought the report.
    sent: Instant,
    received: Instant,
    reset: Duration,
    /// The time until the report is forgotten.
    lifetime: Duration,
    /// The sequence number of the newest call when the report arrived. Only later calls are sure to
    /// bring a later report.
    newest_call: u64,
}

/// A configured limit and the wait that it causes, for the log.
pub(super) struct ConfiguredWait {
    pub(super) dimension: Dimension,
    pub(super) rate: Rate,
    pub(super) wait: Duration,
}

/// The record of a call that has passed and been charged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Charge {
    pub(super) estimate: Tokens,
    pub(super) route: Route,
    /// The index of the named limit that the call was charged to.
    pub(super) limit: Option<usize>,
    /// Calls are numbered in the order in which they are charged.
    pub(super) number: u64,
    pub(super) charged: Instant,
    /// The call's checkpoint in the [`Ledger`].
    pub(super) checkpoint: Units,
    pub(super) is_oversized: bool,
    /// The length of the pause, if the call passed during one as a probe.
    pub(super) probes_pause: Option<Duration>,
    /// True if the call passed a used-up limit after its reset.
    pub(super) probes_reset: bool,
    /// True if the call was sent although a named limit is used up, to find out whether that limit
    /// applies to the call's route.
    pub(super) probes_route: bool,
}

/// A call that has a response, and the state of the quota at that time.
pub(super) struct FinishedCall<'a> {
    pub(super) charge: &'a Charge,
    pub(super) used: Tokens,
    pub(super) is_rejected: bool,
    pub(super) newest_call: u64,
    pub(super) ledger: &'a Ledger,
    pub(super) config: &'a QuotaConfig,
    pub(super) now: Instant,
}

impl DimensionState {
    pub(super) fn new(dimension: Dimension) -> Self {
        Self {
            dimension,
            configured: Vec::new(),
            reported: None,
            sizes: [None; 2],
            rounding: Rounding::default(),
            queued: 0.0,
            in_flight: 0.0,
            not_refilled: 0.0,
        }
    }

    /// Replaces the configured limits. Each limit keeps the used units of its predecessor.
    pub(super) fn configure(&mut self, config: &QuotaConfig, now: Instant) {
        let rates = config.limits(self.dimension);
        let (old_rates, old): (Vec<_>, Vec<_>) = self.configured.drain(..).unzip();
        for rate in rates {
            let mut balance = LimitBalance::configured(*rate, now);
            let position = rate.predecessor(rates, &old_rates);
            if let Some(old) = position.and_then(|position| old.get(position)) {
                balance.carry_over(old);
            }
            self.configured.push((*rate, balance));
        }
        let sizes = rates.iter().map(|rate| rate.count.max(rate.units()));
        self.sizes[0] = sizes.min();
    }

    /// Adds the units that have returned, and forgets a report that has reached `max_age`.
    pub(super) fn advance(&mut self, max_age: Duration, now: Instant) {
        if let Some(report) = &mut self.reported {
            report.lifetime = max_age.saturating_sub(report.age(now));
            let elapsed = report.balance.age(now).as_secs_f64();
            let returned = report.balance.per_second().unwrap_or_default() * elapsed;
            self.not_refilled = (self.not_refilled - returned).max(0.0);
        }
        self.reported.take_if(|old| old.lifetime.is_zero());
        self.balances().for_each(|balance| balance.advance(now));
    }

    /// Returns the time until all limits allow a call, if nothing else changes.
    pub(super) fn wait(&self, estimate: Tokens) -> Duration {
        self.wait_behind(estimate, 0.0, 0.0)
    }

    /// Returns the shortest wait that a call can expect, at the front of the queue or at its end.
    pub(super) fn least_wait(&self, estimate: Tokens, is_first: bool) -> Duration {
        self.least_wait_behind(estimate, if is_first { 0.0 } else { self.queued })
    }

    /// Returns the shortest wait behind calls that cost `ahead`. The report may already include the
    /// calls in flight, so they do not count against it.
    pub(super) fn least_wait_behind(&self, estimate: Tokens, ahead: f64) -> Duration {
        self.wait_behind(estimate, ahead, self.in_flight)
    }

    fn wait_behind(&self, estimate: Tokens, ahead: f64, counted_twice: f64) -> Duration {
        let cost = self.dimension.cost(estimate);
        let reported = self.reported.iter().map(|report| {
            let wait = report.balance.wait(cost, ahead - counted_twice);
            wait.min(report.lifetime)
        });
        let configured = self.configured.iter();
        let configured = configured.map(|(_, balance)| balance.wait(cost, ahead));
        configured.chain(reported).max().unwrap_or_default()
    }

    /// Returns each configured limit, with the wait that it causes at the end of the queue.
    pub(super) fn configured_waits(
        &self,
        estimate: Tokens,
    ) -> impl Iterator<Item = ConfiguredWait> {
        let cost = self.dimension.cost(estimate);
        self.configured
            .iter()
            .map(move |(rate, balance)| ConfiguredWait {
                dimension: self.dimension,
                rate: *rate,
                wait: balance.wait(cost, self.queued),
            })
    }

    /// Returns true if a call costs more than a whole limit.
    pub(super) fn is_oversized(&self, estimate: Tokens) -> bool {
        let cost = self.dimension.cost(estimate);
        let mut sizes = self.sizes.into_iter().flatten();
        sizes.any(|size| size > 0 && cost > f64::from(size))
    }

    pub(super) fn join_queue(&mut self, estimate: Tokens) {
        self.queued += self.dimension.cost(estimate);
    }

    pub(super) fn leave_queue(&mut self, estimate: Tokens) {
        self.queued -= self.dimension.cost(estimate);
    }

    /// Charges a call to all limits. Returns true if the call probes a used-up limit after its
    /// reset.
    pub(super) fn charge_call(&mut self, estimate: Tokens) -> bool {
        let cost = self.dimension.cost(estimate);
        self.in_flight += cost;
        self.not_refilled += cost;
        let mut is_probe = false;
        for balance in self.balances() {
            is_probe |= balance.charge_call(cost);
        }
        is_probe
    }

    /// Ends a call that was not sent.
    pub(super) fn refund(&mut self, estimate: Tokens) {
        let cost = self.dimension.cost(estimate);
        self.in_flight -= cost;
        self.not_refilled -= cost;
        self.balances().for_each(|balance| balance.add(cost));
    }

    /// Ends a call that was sent.
    pub(super) fn end(&mut self, estimate: Tokens) {
        self.in_flight -= self.dimension.cost(estimate);
    }

    /// Corrects the configured limits. The next report corrects the reported limit.
    pub(super) fn correct(&mut self, estimate: Tokens, used: Tokens) {
        let unused = self.dimension.cost(estimate) - self.dimension.cost(used);
        self.not_refilled -= unused;
        for (_, balance) in &mut self.configured {
            balance.add(unused);
        }
    }

    /// Applies the report in the response of a finished call. `others` is the cost of additional
    /// calls in flight that may count against this limit.
    pub(super) fn report(
        &mut self,
        allowance: Option<Allowance>,
        others: f64,
        call: &FinishedCall<'_>,
    ) {
        let (charge, now) = (call.charge, call.now);
        let cost = self.dimension.cost(charge.estimate);
        let unused = cost - self.dimension.cost(call.used);
        let Some(allowance) = allowance else {
            self.reported.take_if(|old| old.age(now) >= old.reset);
            if let Some(old) = self.reported.as_mut().filter(|_| charge.is_oversized) {
                old.balance.add(unused);
            }
            return;
        };
        self.sizes[1] = allowance.limit;
        self.rounding
            .record(allowance, call.is_rejected, charge, call.newest_call);
        let mut new = Reported {
            balance: self.balance_now(allowance, self.in_flight + others, call),
            sent: charge.charged,
            received: now,
            reset: allowance.reset,
            lifetime: call.config.effective_max_report_age(),
            newest_call: call.newest_call,
        };
        // Responses can arrive out of order, so either report may be the newer one. The newer one
        // includes this call. So the lower balance applies.
        if let Some(mut old) = self.reported.filter(|old| old.newest_call >= charge.number) {
            let was_subtracted =
                old.sent.saturating_duration_since(charge.charged) <= MAX_TRANSIT_TIME;
            old.balance.add(if was_subtracted { cost } else { unused });
            if old.balance.units <= new.balance.units {
                new = old;
            }
        }
        self.reported = Some(new);
    }

    /// Returns the reported units, less the calls in flight that the report may not include.
    fn balance_now(
        &mut self,
        allowance: Allowance,
        in_flight: f64,
        call: &FinishedCall<'_>,
    ) -> LimitBalance {
        let (second, now) = (self.rounding.true_length_of_second(), call.now);
        let mut balance = LimitBalance::reported(allowance, call.config.clients, second, now);
        let later = call.ledger.since(call.charge.checkpoint).of(self.dimension)
            - self.dimension.cost(call.used);
        // The report may describe the start of the call or its end. The lower balance applies.
        let since_start =
            later - balance.refilled_after(now.saturating_duration_since(call.charge.charged));
        let since_end = call.ledger.in_transit().of(self.dimension);
        let unseen = since_start.max(since_end).min(in_flight);
        balance.add(-unseen);
        // A limit does not refill while it is full, so it may have regained fewer units than its
        // rate suggests.
        let has_drained = self
            .reported
            .is_some_and(|old| old.balance.per_second().is_some());
        self.not_refilled = if has_drained {
            self.not_refilled.min(in_flight)
        } else {
            unseen
        };
        balance.units = balance.units.min(balance.capacity() - self.not_refilled);
        balance
    }

    /// Returns the units that remain of the tightest limit, if there is a limit.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "rounds down, and a debt becomes zero"
    )]
    pub(super) fn remaining(&mut self) -> Option<u32> {
        self.balances().map(|balance| balance.units as u32).min()
    }

    /// Returns true if replacing this state with a new one would not allow any more calls.
    pub(super) fn is_evictable(&self, now: Instant) -> bool {
        let mut configured = self.configured.iter();
        configured.all(|(_, balance)| balance.units >= balance.capacity())
            && self.reported.is_none_or(|old| old.age(now) >= old.reset)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight <= 0.0
    }

    /// Returns true if the reported limit delays calls until a reset that is still to come.
    pub(super) fn is_used_up(&self, now: Instant) -> bool {
        self.reported
            .is_some_and(|old| old.balance.units < 1.0 && old.age(now) < old.reset)
    }

    fn balances(&mut self) -> impl Iterator<Item = &mut LimitBalance> {
        let configured = self.configured.iter_mut().map(|(_, balance)| balance);
        configured.chain(self.reported.as_mut().map(|report| &mut report.balance))
    }
}

impl Reported {
    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.received)
    }
}
