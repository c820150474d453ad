//! The model's extra probes (X1 to X3). It counts the rejections up, while the circuit counts down.

use std::time::Duration;

use crate::breaker::OnPushback;

use super::{Call, Model, Time};

const OPEN_BASE: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct ExtraProbes {
    first_rejection: Option<Time>,
    /// The start of each countdown.
    countdowns: Vec<Time>,
    /// The rejections since the start of the countdown, if one is running.
    pub(super) rejections: Option<usize>,
    /// The durations of the failures that have opened the circuit since the latest countdown began.
    failures: Vec<Time>,
    pub(super) is_wait_set: bool,
    pub(super) is_latest_ordinary: bool,
}

impl Model {
    fn allows_extra_probes(&self) -> bool {
        self.probing.is_some()
            && !self.extra.is_wait_set
            && *self.config.open_base == OPEN_BASE
            && *self.config.probes == 1
            && self.config.open_max.is_none()
            && self.config.slow_ratio.is_none()
    }

    pub(super) fn is_extra_probe_due(&self) -> bool {
        let Some(rejections) = self.extra.rejections else {
            return false;
        };
        // No schedule is long enough for more countdowns.
        let lengths = [1, 4, 0, 8, 2, 16, 3, 32, 1, 5, 0, 13, 3, 21, 5, 37];
        self.allows_extra_probes() && rejections >= lengths[self.extra.countdowns.len() - 1]
    }

    pub(in crate::breaker) fn count_rejection(&mut self) {
        if self.allows_extra_probes() {
            self.extra.first_rejection.get_or_insert(self.now);
            self.extra.rejections = self.extra.rejections.map(|count| count + 1);
        }
    }

    pub(super) fn count_probe(&mut self, is_ordinary: bool) {
        self.extra.is_latest_ordinary = is_ordinary;
        if is_ordinary {
            self.start_countdown_if_due();
        } else {
            self.extra.rejections = None;
            self.extra_probes += 1;
        }
    }

    pub(super) fn start_countdown_if_due(&mut self) {
        let costs = [self.latest_failure(), self.config.open_base.as_nanos()];
        let extra = &mut self.extra;
        let cost = costs.iter().chain(&extra.failures).max().unwrap();
        let since = extra.countdowns.last().copied().or(extra.first_rejection);
        if since.is_some_and(|since| self.now - since >= 10 * cost) {
            extra.countdowns.push(self.now);
            extra.rejections = Some(0);
            extra.failures.clear();
        }
    }

    pub(super) fn record_opening_failure(&mut self, retry_after: Option<Duration>) {
        self.extra.failures.push(self.latest_failure());
        self.extra.is_wait_set = self.is_wait(retry_after);
    }

    pub(super) fn obeys_late_wait(&self, probe: Call, retry_after: Option<Duration>) -> bool {
        let is_same_outage = self.probing.is_some_and(|it| it.since <= probe.epoch);
        let follows_extra_probe = is_same_outage && !self.extra.is_latest_ordinary;
        follows_extra_probe && !self.extra.is_wait_set && self.is_wait(retry_after)
    }

    fn is_wait(&self, retry_after: Option<Duration>) -> bool {
        retry_after > Some(Duration::ZERO) && *self.config.pushback != OnPushback::Ignore
    }

    fn latest_failure(&self) -> Time {
        let latest = self.history.streak.last();
        latest.map_or(0, |(began, ended)| ended - began)
    }
}
