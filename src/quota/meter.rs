//! All limits of one dimension, and the units of the calls that wait or are in flight.

use std::time::Duration;

use crate::time::Instant;

use super::balance::Balance;
use super::rounding::Rounding;
use super::{Dimension, QuotaConfig, QuotaReport, Tokens};

/// The state of one dimension.
#[derive(Debug)]
pub(super) struct Meter {
    dimension: Dimension,
    /// The limits of the settings, each with its period.
    configured: Vec<(Duration, Balance)>,
    reported: Option<Reported>,
    rounding: Rounding,
    queued: f64,
    in_flight: f64,
}

/// The limit that the service has reported, less the calls in flight.
#[derive(Clone, Copy, Debug)]
struct Reported {
    balance: Balance,
    received: Instant,
    reset: Duration,
    /// The number of the newest call when the report arrived. Only later calls are sure to bring a
    /// later report.
    newest_call: u64,
}

/// The payment of a call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Charge {
    pub(super) estimate: Tokens,
    /// Calls are numbered in the order in which they pay.
    pub(super) number: u64,
    pub(super) paid: Instant,
    /// The length of the pause during which the call passed.
    pub(super) probes_pause: Option<Duration>,
    /// True if the call passed a used-up limit after its reset.
    pub(super) probes_reset: bool,
}

impl Meter {
    pub(super) fn new(dimension: Dimension) -> Self {
        Self {
            dimension,
            configured: Vec::new(),
            reported: None,
            rounding: Rounding::default(),
            queued: 0.0,
            in_flight: 0.0,
        }
    }

    /// Replaces the limits of the settings. A limit keeps the used units of the same period.
    pub(super) fn configure(&mut self, config: &QuotaConfig, now: Instant) {
        let limits = config.limits(self.dimension).iter().map(|rate| {
            let mut balance = Balance::configured(*rate, now);
            let mut old = self.configured.iter();
            if let Some((_, old)) = old.find(|(period, _)| *period == rate.period) {
                balance.add(old.units - old.capacity());
            }
            (rate.period, balance)
        });
        self.configured = limits.collect();
    }

    /// Adds the units that have returned, and forgets a report that has reached `max_age`.
    pub(super) fn advance(&mut self, max_age: Duration, now: Instant) {
        self.reported.take_if(|old| old.age(now) >= max_age);
        self.balances().for_each(|balance| balance.advance(now));
    }

    /// Returns the time until all limits allow a call, if nothing else changes.
    pub(super) fn wait(&self, estimate: Tokens) -> Duration {
        self.wait_behind(estimate, 0.0, 0.0)
    }

    /// Returns the shortest wait that a call can expect, at the front of the queue or at its end.
    ///
    /// The report may already include the calls in flight, so they do not count here.
    pub(super) fn least_wait(&self, estimate: Tokens, is_first: bool) -> Duration {
        let ahead = if is_first { 0.0 } else { self.queued };
        self.wait_behind(estimate, ahead, self.in_flight)
    }

    fn wait_behind(&self, estimate: Tokens, ahead: f64, counted_twice: f64) -> Duration {
        let cost = self.dimension.cost(estimate);
        let reported = self.reported.iter();
        let reported = reported.map(|report| report.balance.wait(cost, ahead - counted_twice));
        let configured = self.configured.iter();
        let configured = configured.map(|(_, balance)| balance.wait(cost, ahead));
        configured.chain(reported).max().unwrap_or_default()
    }

    pub(super) fn join_queue(&mut self, estimate: Tokens) {
        self.queued += self.dimension.cost(estimate);
    }

    pub(super) fn leave_queue(&mut self, estimate: Tokens) {
        self.queued -= self.dimension.cost(estimate);
    }

    /// Pays for a call. Returns true if it is the probe of a reset.
    pub(super) fn pay(&mut self, estimate: Tokens) -> bool {
        let cost = self.dimension.cost(estimate);
        self.in_flight += cost;
        let mut is_probe = false;
        for balance in self.balances() {
            is_probe |= balance.pay(cost);
        }
        is_probe
    }

    /// Ends a call that was not sent.
    pub(super) fn refund(&mut self, estimate: Tokens) {
        let cost = self.dimension.cost(estimate);
        self.in_flight -= cost;
        self.balances().for_each(|balance| balance.add(cost));
    }

    /// Ends a call that was sent.
    pub(super) fn end(&mut self, estimate: Tokens) {
        self.in_flight -= self.dimension.cost(estimate);
    }

    /// Corrects the limits of the settings. The next report corrects the reported limit.
    pub(super) fn correct(&mut self, estimate: Tokens, used: Tokens) {
        for (_, balance) in &mut self.configured {
            balance.add(self.dimension.cost(estimate) - self.dimension.cost(used));
        }
    }

    /// Applies the report in the response of a call that has ended.
    pub(super) fn report(
        &mut self,
        report: &QuotaReport,
        charge: Charge,
        newest_call: u64,
        clients: u32,
        now: Instant,
    ) {
        let Some(&Some(allowance)) = report.allowances.get(self.dimension as usize) else {
            self.reported.take_if(|old| old.age(now) >= old.reset);
            return;
        };
        let is_rejected = report.exceeded.is_some();
        self.rounding
            .record(allowance, is_rejected, charge, newest_call);
        let mut new = Reported {
            balance: Balance::reported(allowance, clients, self.rounding.second(), now),
            received: now,
            reset: allowance.reset,
            newest_call,
        };
        new.balance.add(-self.in_flight);
        // Responses overtake each other. Either of the two reports can be the later one, and that
        // one includes this call. So the lower one applies.
        if let Some(mut old) = self.reported.filter(|old| old.newest_call >= charge.number) {
            old.balance.add(self.dimension.cost(charge.estimate));
            if old.balance.units <= new.balance.units {
                new = old;
            }
        }
        self.reported = Some(new);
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

    /// Returns true if a new meter would allow no more than this one.
    pub(super) fn is_at_rest(&self, now: Instant) -> bool {
        let mut configured = self.configured.iter();
        configured.all(|(_, balance)| balance.units >= balance.capacity())
            && self.reported.is_none_or(|old| old.age(now) >= old.reset)
    }

    fn balances(&mut self) -> impl Iterator<Item = &mut Balance> {
        let configured = self.configured.iter_mut().map(|(_, balance)| balance);
        configured.chain(self.reported.as_mut().map(|report| &mut report.balance))
    }
}

impl Reported {
    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.received)
    }
}
