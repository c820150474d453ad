//! Decides on keyed writes, which must stay in one tier, and warns that they cannot fail over.
//!
//! An ejection assumes that calls have another place to go. A held write has none, so each one that
//! is rejected is lost. So writes test their tier far sooner than the probes of an ejection do.

use std::time::Duration;

use crate::context::WriteKey;
use crate::telemetry::{Labels, warning};
use crate::time::{self, Instant};
use crate::value::hash::mix;

use super::ejection::AttemptOutcome;
use super::member::Member;
use super::policy::{PickRequest, Policy, Ticket};
use super::pool::State;

/// The shortest time between two warnings about an unavailable tier.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The longest time between two writes that test a tier. It is the length of a first ejection.
const TEST_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Decides whether a tier without a serving endpoint gets a held write. A success resets it.
#[derive(Debug, Default)]
pub(super) struct WriteTests {
    /// The start of the first call that has failed.
    failing_since: Option<Instant>,
    /// The time of the last failure or test.
    last: Option<Instant>,
    last_failure: Option<AttemptOutcome>,
    count: u32,
}

impl WriteTests {
    pub(super) fn record_failure(&mut self, outcome: AttemptOutcome, began: Instant, now: Instant) {
        self.failing_since.get_or_insert(began);
        self.last_failure = Some(outcome);
        // After a hang, old calls time out for a long time. They must not postpone the tests.
        if self.last <= Some(began) {
            self.last = Some(now);
        }
    }

    /// Returns true if a test is due, and records it.
    ///
    /// The interval is twice the fault's length so far, so that a brief fault costs few writes.
    /// Each test in flight adds one interval, so that a hung tier does not fill a bulkhead.
    fn begin(&mut self, in_flight: u32, now: Instant) -> bool {
        let is_due = self.last.is_none_or(|last| {
            let fault = self
                .failing_since
                .map(|since| last.saturating_duration_since(since));
            let interval = fault.unwrap_or(Duration::MAX).saturating_mul(2);
            let interval = interval.min(TEST_INTERVAL_MAX);
            let intervals = self.count.min(in_flight).saturating_add(1);
            now.saturating_duration_since(last) >= interval.saturating_mul(intervals)
        });
        if is_due {
            self.last = Some(now);
            self.count = self.count.saturating_add(1);
        }
        is_due
    }
}

impl Policy {
    /// Chooses the endpoint of a held write whose tier is ejected, excluded by checks, or drained.
    #[cold]
    pub(super) fn pick_unavailable(
        &mut self,
        request: &PickRequest,
        now: Instant,
    ) -> Option<usize> {
        let number = request.tier?;
        let tier = self.tiers.get_mut(usize::from(number))?;
        let last_failure = tier.write_tests.last_failure;
        // A few bad requests can eject an endpoint. Only a longer streak shows that it is down.
        // The calls in flight may complete that streak, and slow failures would fill a bulkhead.
        let may_be_healthy = matches!(last_failure, Some(AttemptOutcome::Failure(_)))
            && tier.consecutive_failures > 0
            && !tier.may_go_down(self.config.eject_after);
        // Only its retry can settle a write that may have run.
        let has_tried = |it: &Member| it.listing.tier == number && request.tried.contains(it.id);
        let may_have_run = !matches!(last_failure, Some(AttemptOutcome::NotRun(_)))
            && self.members.iter().any(has_tried);
        let admits_write = request.insists
            || may_be_healthy
            || may_have_run
            || tier.write_tests.begin(tier.in_flight, now);
        // A check can be wrong, so one write tests an endpoint that no call has failed at.
        let is_untested = |it: &Member| it.consecutive_failures == 0 && it.in_flight == 0;
        let is_open = |it: &Member| admits_write || !it.is_ejected() || is_untested(it);
        let members = self.members.iter().enumerate();
        let own = members.filter(|(_, it)| it.listing.tier == number && is_open(it));
        let best = own.min_by_key(|(_, it)| {
            let is_tried = request.tried.contains(it.id);
            let is_excluded = it.check_state.is_excluded;
            let random = mix(it.hash, request.key.unwrap_or(request.seed));
            // The fewest failures come first, so that the tests reach each endpoint in turn.
            (
                it.weight == 0,
                is_tried,
                is_excluded,
                it.consecutive_failures,
                random,
            )
        });
        best.map(|(index, _)| index)
    }

    /// Returns the only tier that may get this write.
    pub(super) fn tier_of(&self, write: &WriteKey) -> Option<u8> {
        match write {
            _ if self.config.shared_keys == Some(true) => None,
            WriteKey::Given => self.first_tier,
            WriteKey::Generated(key) => key.tier(self.id),
        }
    }
}

impl State {
    /// Records that a keyed write goes to the endpoint of `ticket`. Returns a warning that is due.
    pub(super) fn record_write(
        &mut self,
        write: &WriteKey,
        ticket: Ticket,
        now: Instant,
    ) -> Option<Warning> {
        let policy = &self.policy;
        let member = policy.members.get(ticket.index)?;
        let tier = member.listing.tier;
        match write {
            _ if policy.config.shared_keys == Some(true) => None,
            _ if ticket.is_held && member.weight == 0 => self.unavailable(tier, "is drained", now),
            WriteKey::Generated(key) => {
                key.bind(policy.id, tier);
                None
            }
            WriteKey::Given => self.undeclared(tier),
        }
    }

    /// Returns a warning for the first write that has a later tier, unless `shared_keys` is set.
    fn undeclared(&mut self, tier: u8) -> Option<Warning> {
        let has_later_tier = self.policy.tiers.len() > usize::from(tier).saturating_add(1);
        let is_set = self.policy.config.shared_keys.is_some();
        if !has_later_tier || is_set || self.warnings.has_named_setting {
            return None;
        }
        self.warnings.has_named_setting = true;
        Some(Warning::Undeclared)
    }

    /// Returns a warning about `tier`, if one is due and the list has another tier.
    pub(super) fn unavailable(
        &mut self,
        tier: u8,
        condition: &'static str,
        now: Instant,
    ) -> Option<Warning> {
        let mut members = self.policy.members.iter();
        if self.warnings.quiet_until > Some(now) || members.all(|it| it.listing.tier == tier) {
            return None;
        }
        self.warnings.quiet_until = time::after(now, WARNING_INTERVAL);
        Some(Warning::Unavailable { tier, condition })
    }
}

/// The warnings that a balancer has logged.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    has_named_setting: bool,
    quiet_until: Option<Instant>,
}

/// A warning about a write that `shared_keys` would let fail over.
#[derive(Clone, Copy, Debug)]
pub(super) enum Warning {
    /// The user has not set `shared_keys`, and may expect the write to fail over.
    Undeclared,
    Unavailable {
        tier: u8,
        condition: &'static str,
    },
}

impl Warning {
    #[cold]
    pub(super) fn log(self, labels: &Labels) {
        match self {
            Self::Undeclared => warning(
                labels,
                "a keyed write will not fail over",
                format_args!(
                    "a write with your own idempotency key goes only to the first tier, and fails \
                    while that tier is down. Set `shared_keys` to true if all tiers share their \
                    keys, and otherwise to false. A balancer from `new` treats each HTTP request \
                    as such a write; use `http` or `grpc`"
                ),
            ),
            Self::Unavailable { tier, condition } => warning(
                labels,
                "a keyed write cannot fail over",
                format_args!(
                    "tier {tier} {condition}, but may have run a write with this idempotency key; \
                    set `shared_keys` if all tiers share their keys"
                ),
            ),
        }
    }
}
