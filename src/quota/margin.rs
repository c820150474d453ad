//! Estimates the time that a call needs after its wait.
//!
//! Under a backlog, every call waits for as long as it may. Without a margin, each would be sent
//! at its deadline, and the whole quota would be spent on timeouts.

use std::time::Duration;

/// The weight of a new duration in the averages.
const WEIGHT: f64 = 1.0 / 16.0;

/// The moving average of the durations of calls, and that of their deviation, in seconds.
#[derive(Debug, Default)]
pub(super) struct Margin {
    mean: Option<f64>,
    deviation: f64,
}

impl Margin {
    /// Returns the longest wait of a call that has `time_left` until its deadline.
    ///
    /// The margin is that of RFC 6298, plus a quarter of the mean for durations that hardly vary. A
    /// tenth of the time is always allowed, so that a few slow calls do not prevent short waits.
    pub(super) fn patience(&self, time_left: Duration) -> Duration {
        let seconds = 1.25 * self.mean.unwrap_or_default() + 4.0 * self.deviation;
        let margin = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        let tenth = time_left.checked_div(10).unwrap_or_default();
        time_left.saturating_sub(margin).max(tenth)
    }

    pub(super) fn record(&mut self, duration: Duration) {
        let seconds = duration.as_secs_f64();
        let mean = self.mean.get_or_insert(seconds);
        self.deviation += WEIGHT * ((seconds - *mean).abs() - self.deviation);
        *mean += WEIGHT * (seconds - *mean);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_leaves_time_for_the_call_but_keeps_a_tenth_i6() {
        let seconds = Duration::from_secs;
        let mut margin = Margin::default();
        assert_eq!(margin.patience(seconds(20)), seconds(20));
        margin.record(seconds(4));
        assert_eq!(margin.patience(seconds(20)), seconds(15));
        margin.record(Duration::MAX);
        assert_eq!(margin.patience(seconds(20)), seconds(2));
    }
}
