//! Makes a burst of calls wait while a few calls test the endpoints whose health checks fail.
//!
//! Without the wait, the burst would either overload the endpoints that pass their checks, or send
//! a full share of calls to those that are down.

use std::time::Duration;

use crate::failure_history::FAILURE_TTL_FROM_CALL_END;
use crate::time::{self, Instant};

use super::member::Member;
use super::policy::Policy;

/// A burst waits this much longer than its test calls are expected to take.
const WAIT_MARGIN: Duration = Duration::from_millis(10);
/// The longest wait of a burst for its test calls. It also applies until the first latency has been
/// measured.
const LONGEST_WAIT: Duration = Duration::from_secs(5);
/// Calls that are spread over a longer time are not a burst, and need not wait.
const BURST_WINDOW: Duration = Duration::from_secs(1);
/// A waiting call checks for test results at this interval.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The wait of a burst for its test calls, which show whether failed health checks are right. Each
/// idle endpoint with an untested failed check gets one call. Once those calls are sent, all other
/// calls wait.
#[derive(Debug)]
pub(super) struct BurstWait {
    ids: Vec<u32>,
    began: Instant,
    calls_left: usize,
    /// The start of the latest test call.
    sent: Instant,
}

impl Policy {
    /// Starts a round of tests for the untested endpoints with failed checks, up to this tier.
    pub(super) fn begin_burst_wait(&mut self, tier: u8, now: Instant) {
        if self.burst_wait.is_some() || self.next_burst_wait > Some(now) {
            return;
        }
        self.next_burst_wait = time::after(now, FAILURE_TTL_FROM_CALL_END);
        let is_untested = |it: &&Member| {
            it.check_state.is_untested()
                && it.in_flight == 0
                && it.weight > 0
                && it.listing.tier <= tier
        };
        let untested = self.members.iter().filter(is_untested);
        let ids: Vec<_> = untested.map(|member| member.id).collect();
        self.burst_wait = Some(BurstWait {
            calls_left: ids.len(),
            ids,
            began: now,
            sent: now,
        });
    }

    /// Counts a call to this endpoint, if the current round of tests includes the endpoint.
    pub(super) fn count_test_call(&mut self, id: u32, now: Instant) {
        let is_tested =
            |burst_wait: &&mut BurstWait| burst_wait.calls_left > 0 && burst_wait.ids.contains(&id);
        if let Some(burst_wait) = self.burst_wait.as_mut().filter(is_tested) {
            burst_wait.calls_left = burst_wait.calls_left.saturating_sub(1);
            burst_wait.sent = now;
        }
    }

    /// Returns the instant at which a waiting call should check again, or `None` if it need not
    /// wait.
    pub(super) fn wait_until(&mut self, now: Instant) -> Option<Instant> {
        let burst_wait = self.burst_wait.as_ref()?;
        if burst_wait.calls_left > 0 {
            let is_over = now.saturating_duration_since(burst_wait.began) >= BURST_WINDOW;
            self.burst_wait.take_if(|_| is_over);
            return None;
        }
        let tested = || {
            self.members
                .iter()
                .filter(|it| burst_wait.ids.contains(&it.id))
        };
        let has_success = tested().any(|it| it.last_served >= Some(burst_wait.began));
        let is_pending = tested().any(|it| it.in_flight > 0 && !it.is_ejected());
        let wait = self.usual_wait();
        let waited = now.saturating_duration_since(burst_wait.sent);
        if !has_success && is_pending && waited < wait {
            return time::after(now, POLL_INTERVAL);
        }
        // A call that comes much later has nothing to do with the burst.
        let is_current = waited < wait.saturating_add(BURST_WINDOW);
        let burst_wait = self.burst_wait.take()?;
        if is_current && is_pending && has_success {
            // A test call has succeeded, so the failed checks of the other tested endpoints are
            // probably wrong too.
            let is_tested = |member: &&mut Member| burst_wait.ids.contains(&member.id);
            for member in self.members.iter_mut().filter(is_tested) {
                member.check_state.override_checks(now);
            }
            self.update(now);
        }
        None
    }

    /// Returns the time to wait for the first response to the test calls.
    fn usual_wait(&self) -> Duration {
        let latencies = self.tiers.iter().map(|tier| tier.latency);
        let latency = latencies.fold(0.0, f64::max);
        let has_responded = self.members.iter().any(|it| it.last_served.is_some());
        if latency <= 0.0 && !has_responded {
            return LONGEST_WAIT;
        }
        let twice = Duration::try_from_secs_f64(2.0 * latency).unwrap_or(LONGEST_WAIT);
        twice.saturating_add(WAIT_MARGIN).min(LONGEST_WAIT)
    }
}
