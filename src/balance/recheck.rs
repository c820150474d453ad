//! Tests an avoided endpoint with a real call, as soon as avoiding it could cost calls.
//!
//! An ejection is unconfirmed if its failures have expired, or if it rests only on a failed check.
//! It stays in force while the other endpoints can serve all calls, because each test of a dead
//! endpoint fails a call.
//!
//! | Condition | Effect |
//! |---|---|
//! | the chosen endpoint is busy | the call tests an endpoint that only a check has excluded |
//! | the chosen endpoint has just failed | the call tests any unconfirmed ejection |
//! | the chosen endpoint cannot serve its calls | endpoints that are not ready get calls too |

use crate::time::Instant;

use super::member::{Member, Moment};
use super::policy::{PickRequest, Policy};

impl Policy {
    /// Returns an avoided endpoint that the call should test instead of going to `chosen`.
    pub(super) fn choose_endpoint_to_test(
        &mut self,
        chosen: usize,
        request: &PickRequest,
        now: Instant,
    ) -> Option<usize> {
        let moment = self.moment(now);
        // If `chosen` is ejected, the call is a probe, which is already a test.
        let member = self.members.get(chosen).filter(|it| !it.is_ejected())?;
        let has_failed = self.has_new_failure && member.consecutive_failures > 0;
        if !has_failed && !self.exclusions.has_any {
            return None;
        }
        if member.is_strained(now) && member.listing.tier >= self.last_tier {
            self.use_draining_endpoints(now);
        }
        let member = self.members.get(chosen)?;
        let is_unhealthy = has_failed || member.is_strained(now);
        if !is_unhealthy && (member.in_flight == 0 || !self.exclusions.has_untested) {
            return None;
        }
        let is_due = |it: &Member| {
            if !it.check_state.is_excluded {
                return has_failed && self.is_needlessly_avoided(it, member, moment);
            }
            let is_untested =
                it.check_state.is_untested() && it.listing.tier <= member.listing.tier;
            let may_be_probed = it.check_state.may_be_tested() && it.probe_at() <= Some(now);
            is_untested || (is_unhealthy && may_be_probed)
        };
        let is_allowed =
            |it: &Member| request.allows(it.listing.tier) && !request.tried.contains(it.id);
        let is_free = |it: &Member| it.weight > 0 && it.in_flight == 0 && is_allowed(it);
        let index = self
            .members
            .iter()
            .position(|it| is_free(it) && is_due(it))?;
        let may_overload = self.exclusions.are_most || self.may_be_burst;
        if may_overload && self.members.get(index)?.check_state.is_untested() {
            self.begin_burst_wait(member.listing.tier, now);
        }
        self.has_new_failure = false;
        Some(index)
    }

    /// Returns true if calls prefer `chosen` to `member` only because of expired results.
    fn is_needlessly_avoided(&self, member: &Member, chosen: &Member, now: Moment) -> bool {
        let is_worse = || member.averages(now).penalty() > chosen.averages(now).penalty();
        let is_avoided = if member.listing.tier > chosen.listing.tier {
            member.listing.tier > self.last_tier
        } else {
            member.is_ejected() || member.ramp < chosen.ramp || is_worse()
        };
        is_avoided && member.failure_expiry.has_passed(now.at) && member.probe_at() <= Some(now.at)
    }
}
