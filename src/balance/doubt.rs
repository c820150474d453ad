//! Tests or ends a doubtful verdict as soon as it could cost calls.
//!
//! A verdict is doubtful if its failures have expired, or if only a check supports it. It holds
//! while the other endpoints serve all calls, because each test of a dead endpoint fails a call.
//!
//! | Sign | Effect |
//! |---|---|
//! | the calls in flight surge | all expired verdicts end; a `trial` finds the endpoints that are still down |
//! | the chosen endpoint is busy | the call tests an endpoint that only a check has taken out |
//! | the chosen endpoint has just failed | the call tests any doubtful verdict |
//! | the chosen endpoint cannot serve its calls | endpoints that are not ready get calls too |

use std::time::Duration;

use crate::context::Tried;
use crate::time::Instant;
use crate::verdict::{Expiry, QUIET};

use super::member::{Member, Moment, State};
use super::policy::Policy;
use super::trial::BURST;

/// The calls in flight are compared with their peak in the period before.
const PERIOD: Duration = Duration::from_secs(10);
/// They surge if they are twice that peak and this many more. Fewer overlap by chance.
const SURGE: u32 = 3;

/// The age of the bad results of an endpoint or a tier.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Freshness {
    pub(super) expiry: Expiry,
    /// `Some` if the verdict needs results that have expired. It counts the bad results since.
    renewed_by: Option<u32>,
}

impl Freshness {
    /// Records a bad result. A verdict needs `enough` of them; `has_verdict` is the state before.
    pub(super) fn record(&mut self, has_verdict: bool, enough: u32, began: Instant, now: Instant) {
        if self.expiry.has_passed(began) {
            self.renewed_by = has_verdict.then_some(0);
        }
        let counted = self.renewed_by.map(|count| count.saturating_add(1));
        self.renewed_by = counted.filter(|count| *count < enough);
        self.expiry.record(began, now);
    }

    /// Returns the number of bad results that still count, or `None` if all do.
    pub(super) fn valid_results(self, now: Instant) -> Option<u32> {
        if self.expiry.has_passed(now) {
            return Some(0);
        }
        self.renewed_by
    }

    /// Returns the age of a verdict that rests on the `valid` results alone.
    pub(super) fn without_expired(self, valid: u32) -> Self {
        Self {
            expiry: if valid == 0 {
                Expiry::default()
            } else {
                self.expiry
            },
            renewed_by: None,
        }
    }

    /// Returns the age for an endpoint that is ejected with its tier.
    pub(super) fn inherited(self) -> Self {
        Self {
            renewed_by: self.renewed_by.map(|_| 0),
            ..self
        }
    }
}

/// The recent peaks of the calls in flight.
#[derive(Debug, Default)]
pub(super) struct Peaks {
    period_began: Option<Instant>,
    current: u32,
    previous: u32,
    last_surge: Option<Instant>,
}

impl Peaks {
    /// Records the calls in flight when another one begins. Returns true if they surge.
    fn record(&mut self, in_flight: u32, now: Instant) -> bool {
        let age = now.saturating_duration_since(*self.period_began.get_or_insert(now));
        if age >= PERIOD {
            let is_adjacent = age < PERIOD.saturating_mul(2);
            self.previous = in_flight.max(if is_adjacent { self.current } else { 0 });
            self.current = 0;
            self.period_began = Some(now);
        }
        self.current = self.current.max(in_flight);
        let surges = in_flight >= self.previous.saturating_mul(2).saturating_add(SURGE);
        if surges {
            self.previous = in_flight;
            self.last_surge = Some(now);
        }
        surges
    }

    /// Returns true if a burst may have begun: calls have just surged, or never overlapped.
    fn may_be_burst(&self, now: Instant) -> bool {
        let is_recent = |surge| now.saturating_duration_since(surge) < BURST;
        self.previous == 0 || self.last_surge.is_some_and(is_recent)
    }
}

impl Policy {
    /// Records the start of a call. In a surge, all endpoints are needed as they are now.
    pub(super) fn watch_load(&mut self, now: Instant) {
        let of_tiers = self.tiers.iter().map(|tier| tier.in_flight);
        if self
            .peaks
            .record(of_tiers.fold(0, u32::saturating_add), now)
        {
            self.forget_expired(now);
        }
    }

    #[cold]
    fn forget_expired(&mut self, now: Instant) {
        let moment = self.moment(now);
        // A long slow start is a setting that asks for a longer memory.
        let keeps_ramp = self.config.slow_start > QUIET;
        let mut returned = Vec::new();
        let mut failure = None;
        for member in &mut self.members {
            let was_ejected = member.is_ejected();
            let tier = self.tiers.get(usize::from(member.listing.tier));
            let last_failure = tier.and_then(|tier| tier.last_failure);
            let state = match member.state {
                State::Ejected(_) if keeps_ramp => State::Returned(now),
                State::Returned(_) if keeps_ramp => member.state,
                State::Ejected(_) | State::Returned(_) => State::Serving,
                State::Serving | State::Added(_) => member.state,
            };
            member.forget_expired(state, moment);
            if was_ejected && !member.is_ejected() && member.is_in_use() {
                returned.push(member.id);
                failure = failure.max(last_failure);
            }
        }
        if let Some(failure) = failure {
            self.try_returned(returned, failure, now);
        }
        for tier in &mut self.tiers {
            tier.forget_expired(now);
        }
        self.update(now);
    }

    /// Returns the endpoint whose doubtful verdict a call tests, instead of going to `chosen`.
    pub(super) fn choose_test(
        &mut self,
        chosen: usize,
        tried: Tried,
        now: Instant,
    ) -> Option<usize> {
        let moment = self.moment(now);
        // An ejected endpoint is chosen for its probe, which is a test already.
        let member = self.members.get(chosen).filter(|it| !it.is_ejected())?;
        let has_failed = self.has_new_failure && member.consecutive_failures > 0;
        if !has_failed && !self.out.has_any {
            return None;
        }
        if member.is_strained(now) && member.listing.tier >= self.last {
            self.call_back_draining(now);
        }
        let member = self.members.get(chosen)?;
        let is_in_trouble = has_failed || member.is_strained(now);
        if !is_in_trouble && (member.in_flight == 0 || !self.out.has_untested) {
            return None;
        }
        let is_due = |it: &Member| {
            if !it.checked.is_out {
                return has_failed && self.is_held_back(it, member, moment);
            }
            let is_untested = it.checked.is_untested() && it.listing.tier <= member.listing.tier;
            let may_be_probed = it.checked.may_be_tested() && it.probe_at() <= Some(now);
            is_untested || (is_in_trouble && may_be_probed)
        };
        let is_free = |it: &Member| it.weight > 0 && it.in_flight == 0 && !tried.contains(it.id);
        let index = self
            .members
            .iter()
            .position(|it| is_free(it) && is_due(it))?;
        let may_crowd = self.out.are_most || self.peaks.may_be_burst(now);
        if may_crowd && self.members.get(index)?.checked.is_untested() {
            self.try_unchecked(member.listing.tier, now);
        }
        self.has_new_failure = false;
        Some(index)
    }

    /// Returns true if only expired results keep calls away from `member`, and on `chosen`.
    fn is_held_back(&self, member: &Member, chosen: &Member, now: Moment) -> bool {
        let is_worse = || member.means(now).penalty() > chosen.means(now).penalty();
        let is_avoided = if member.listing.tier > chosen.listing.tier {
            member.listing.tier > self.last
        } else {
            member.is_ejected() || member.ramp < chosen.ramp || is_worse()
        };
        is_avoided && member.age.expiry.has_passed(now.at)
    }
}
