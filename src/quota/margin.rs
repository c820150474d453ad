//! Estimates the time that a call needs after its wait.
//!
//! Under a backlog, every call waits for as long as it may. Without a margin, each would be sent
//! at its deadline, and the whole quota would be spent on timeouts.

use std::mem;
use std::time::Duration;

use crate::failure_history::FAILURE_TTL_FROM_CALL_END;
use crate::time::Instant;

/// The weight of a new duration in the averages.
const SAMPLE_WEIGHT: f64 = 1.0 / 16.0;

/// A duration counts for one or two periods, so that the slow calls of a fault are forgotten soon
/// after it.
const PERIOD: Duration = Duration::from_secs(FAILURE_TTL_FROM_CALL_END.as_secs() / 2);

/// The durations of recent calls.
#[derive(Debug)]
pub(super) struct Margin {
    /// The calls of this period and of the one before it.
    recent: Durations,
    of_period: Durations,
    period_began: Instant,
}

/// The moving average of the durations of calls, and that of their deviation, in seconds.
#[derive(Debug, Default)]
struct Durations {
    mean: Option<f64>,
    deviation: f64,
}

impl Margin {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            recent: Durations::default(),
            of_period: Durations::default(),
            period_began: now,
        }
    }

    /// Forgets old durations. A backlog needs a margin, so during one the old durations stay until
    /// there are newer ones.
    pub(super) fn advance(&mut self, has_backlog: bool, now: Instant) {
        let age = now.saturating_duration_since(self.period_began);
        if age < PERIOD || (has_backlog && self.of_period.mean.is_none()) {
            return;
        }
        self.recent = mem::take(&mut self.of_period);
        if !has_backlog && age >= PERIOD.saturating_mul(2) {
            self.recent = Durations::default();
        }
        self.period_began = now;
    }

    /// Returns the longest wait of a call that has `time_left` until its deadline.
    ///
    /// The margin is the retransmission timeout of RFC 6298, plus a quarter of the mean for
    /// durations that hardly vary. A tenth of the time is always allowed, so that a few slow calls
    /// do not prevent short waits.
    pub(super) fn allowed_wait(&self, time_left: Duration) -> Duration {
        let seconds = 1.25 * self.recent.mean.unwrap_or_default() + 4.0 * self.recent.deviation;
        let margin = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        let tenth = time_left.checked_div(10).unwrap_or_default();
        time_left.saturating_sub(margin).max(tenth)
    }

    pub(super) fn record(&mut self, duration: Duration) {
        self.recent.record(duration);
        self.of_period.record(duration);
    }
}

impl Durations {
    fn record(&mut self, duration: Duration) {
        let seconds = duration.as_secs_f64();
        let mean = self.mean.get_or_insert(seconds);
        self.deviation += SAMPLE_WEIGHT * ((seconds - *mean).abs() - self.deviation);
        *mean += SAMPLE_WEIGHT * (seconds - *mean);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_leaves_time_for_the_call_but_may_use_10_percent_i6() {
        let seconds = Duration::from_secs;
        let mut margin = Margin::new(crate::time::now());
        assert_eq!(margin.allowed_wait(seconds(20)), seconds(20));
        margin.record(seconds(4));
        assert_eq!(margin.allowed_wait(seconds(20)), seconds(15));
        margin.record(Duration::MAX);
        assert_eq!(margin.allowed_wait(seconds(20)), seconds(2));
    }

    #[test]
    fn old_call_durations_expire_except_the_last_in_a_backlog() {
        let seconds = Duration::from_secs;
        for (has_backlog, allowed_wait) in [(false, 20), (true, 15)] {
            let start = crate::time::now();
            let mut margin = Margin::new(start);
            margin.record(seconds(4));
            for second in 1..=25 {
                margin.advance(has_backlog, start + seconds(second));
            }
            assert_eq!(margin.allowed_wait(seconds(20)), seconds(allowed_wait));
        }
    }
}
