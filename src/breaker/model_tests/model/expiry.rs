//! The model's old failures, which neither open the circuit nor keep it open (B6).

use std::time::Duration;

use crate::breaker::Window;

use super::{Call, Mode, Model, NEVER, Time, later};

const SECOND: Time = 1_000_000_000;

impl Model {
    pub(super) fn extend_expiry(&mut self, call: Call) {
        self.keep_until(call.started + 55 * SECOND);
        let open = match self.config.backoff_max() {
            Duration::MAX => *self.config.open_base,
            longest => longest,
        };
        self.keep_until(later(self.now + 25 * SECOND, open));
    }

    pub(super) fn open(&mut self, at: Time, time: Duration) {
        self.keep_until(later(at + 25 * SECOND, time));
        self.enter(Mode::Open(later(at, time)));
    }

    /// Closes the circuit if the failures that opened it have expired.
    pub(super) fn close_after_expiry(&mut self) {
        let may_close = match &self.mode {
            Mode::Open(until) => *until != NEVER,
            Mode::HalfOpen(half_open) => {
                let mut probes = half_open.running.iter();
                probes.all(|probe| self.now - probe.started < 10 * SECOND)
            }
            Mode::Closed(_) | Mode::Forced | Mode::Disabled => false,
        };
        let may_close = may_close && self.config.forgets_failures();
        if let Some(at) = self.expiry.filter(|at| may_close && *at <= self.now) {
            self.history.streak.clear();
            self.extra.is_latest_ordinary = false;
            self.close(at);
        }
    }

    /// Forgets the failed and slow calls that had expired when a call began. That call is not
    /// recorded yet.
    pub(super) fn forget_expired(&mut self, call: Call) {
        let forgets = self.config.forgets_failures();
        if self
            .expiry
            .take_if(|at| forgets && *at <= call.started)
            .is_none()
        {
            return;
        }
        self.history.streak.clear();
        self.consecutive_failures = 0;
        if let Window::Count { calls } = self.config.window {
            let mut staying = self.recorded.iter().rev().take(calls as usize - 1);
            if staying.any(|recorded| recorded.failed || recorded.slow) {
                self.recorded.clear();
            }
        }
    }

    fn keep_until(&mut self, end: Time) {
        self.expiry = self.expiry.max(Some(end)).filter(|end| *end != NEVER);
    }
}
