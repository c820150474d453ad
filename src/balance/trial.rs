//! Lets a burst wait for the few calls that test a doubtful verdict.
//!
//! Without the wait, the burst would have to guess. It would then either crowd the endpoints that
//! are known to work, or send its full share to those that are still down.

use std::time::Duration;

use crate::time::{self, Instant};
use crate::verdict::QUIET;

use super::member::Member;
use super::policy::Policy;
use super::tier::LastFailure;

/// A trial waits for a failure only up to this duration, because the timeout is unknown.
const QUICK_FAILURE: Duration = Duration::from_millis(50);
/// Each wait is this much longer than the calls are expected to take.
const SLACK: Duration = Duration::from_millis(10);
/// The longest wait for a test of the checks, and before any call has shown a latency.
const LONGEST_WAIT: Duration = Duration::from_secs(5);
/// Calls that are spread over a longer time are no burst, and need no wait.
pub(super) const BURST: Duration = Duration::from_secs(1);
/// A waiting call looks at the trial again after this time.
const STEP: Duration = Duration::from_millis(5);

/// The first calls to some endpoints. Once they are sent, all other calls wait.
#[derive(Debug)]
pub(super) struct Trial {
    ids: Vec<u32>,
    question: Question,
    began: Instant,
    calls_left: u32,
    /// The start of the last of these calls.
    sent: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Question {
    /// Do the endpoints still fail? The failures eject them again within this time.
    StillFail(Duration),
    /// Do they still hang? They do if none responds in the usual time.
    StillHang,
    /// Are their checks wrong? If one is, the others probably are too.
    WrongChecks,
}

impl Policy {
    /// Starts a trial of the endpoints whose ejection a surge has ended, if it costs little time.
    pub(super) fn try_returned(&mut self, ids: Vec<u32>, failure: LastFailure, now: Instant) {
        let question = match failure {
            LastFailure::Answered(took) if took <= QUICK_FAILURE => {
                Question::StillFail(took.mul_f64(1.5).saturating_add(SLACK))
            }
            // The calls that wait keep two thirds of their time.
            LastFailure::GivenUp(took) if self.usual_wait().saturating_mul(3) <= took => {
                Question::StillHang
            }
            LastFailure::Answered(_) | LastFailure::GivenUp(_) => return,
        };
        // As many calls eject a whole tier.
        let calls = self.config.eject_after.saturating_mul(2);
        self.begin_trial(ids, question, calls, now);
    }

    /// Starts a trial of the endpoints that only their checks have taken out, up to this tier.
    pub(super) fn try_unchecked(&mut self, tier: u8, now: Instant) {
        if self.trial.is_some() || self.next_check_trial > Some(now) {
            return;
        }
        self.next_check_trial = time::after(now, QUIET);
        let is_untested = |it: &&Member| {
            it.checked.is_untested()
                && it.in_flight == 0
                && it.weight > 0
                && it.listing.tier <= tier
        };
        let untested = self.members.iter().filter(is_untested);
        let ids: Vec<_> = untested.map(|member| member.id).collect();
        let calls = u32::try_from(ids.len()).unwrap_or(u32::MAX);
        self.begin_trial(ids, Question::WrongChecks, calls, now);
    }

    fn begin_trial(&mut self, ids: Vec<u32>, question: Question, calls: u32, now: Instant) {
        self.trial = Some(Trial {
            ids,
            question,
            began: now,
            calls_left: calls,
            sent: now,
        });
    }

    /// Counts a call to the endpoint with this id.
    pub(super) fn count_for_trial(&mut self, id: u32, now: Instant) {
        let is_tried = |trial: &&mut Trial| trial.calls_left > 0 && trial.ids.contains(&id);
        if let Some(trial) = self.trial.as_mut().filter(is_tried) {
            trial.calls_left = trial.calls_left.saturating_sub(1);
            trial.sent = now;
        }
    }

    /// Returns the instant at which a new call asks again, or `None` if it need not wait.
    pub(super) fn held_until(&mut self, now: Instant) -> Option<Instant> {
        let trial = self.trial.as_ref()?;
        if trial.calls_left > 0 {
            let is_over = now.saturating_duration_since(trial.began) >= BURST;
            self.trial.take_if(|_| is_over);
            return None;
        }
        let tried = || self.members.iter().filter(|it| trial.ids.contains(&it.id));
        let has_success = tried().any(|it| it.last_served >= Some(trial.began));
        let is_pending = tried().any(|it| it.in_flight > 0 && !it.is_ejected());
        let wait = match trial.question {
            Question::StillFail(wait) => wait,
            Question::StillHang => self.usual_wait(),
            Question::WrongChecks => self.usual_wait().min(LONGEST_WAIT),
        };
        let waited = now.saturating_duration_since(trial.sent);
        if !has_success && is_pending && waited < wait {
            return time::after(now, STEP);
        }
        // A call that comes much later has nothing to do with the burst.
        let is_current = waited < wait.saturating_add(BURST);
        let trial = self.trial.take().filter(|_| is_current && is_pending)?;
        self.conclude(&trial, has_success, now);
        None
    }

    /// Applies the answer of a trial to the endpoints that have not answered themselves.
    #[cold]
    fn conclude(&mut self, trial: &Trial, has_success: bool, now: Instant) {
        let is_tried = |member: &&mut Member| trial.ids.contains(&member.id);
        for member in self.members.iter_mut().filter(is_tried) {
            match trial.question {
                Question::WrongChecks if has_success => member.checked.distrust(now),
                Question::StillHang if !has_success && !member.is_ejected() => {
                    member.is_failing = true;
                    member.may_be_innocent = true;
                    member.age.expiry.record(trial.began, now);
                    member.eject(self.config.max_ejection, Duration::ZERO, now);
                }
                _ => {}
            }
        }
        self.update(now);
    }

    /// Returns the time in which one of several healthy calls has its response.
    fn usual_wait(&self) -> Duration {
        let latency = self
            .tiers
            .iter()
            .map(|tier| tier.latency)
            .fold(0.0, f64::max);
        let has_answered = self.members.iter().any(|it| it.last_served.is_some());
        if latency <= 0.0 && !has_answered {
            return LONGEST_WAIT;
        }
        let twice = Duration::try_from_secs_f64(2.0 * latency).unwrap_or(LONGEST_WAIT);
        twice.saturating_add(SLACK)
    }
}
