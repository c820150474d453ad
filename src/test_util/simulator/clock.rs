//! Clocks with their own origin and rate, in nanoseconds of true time.

/// The rate of a clock without drift. Rates are fixed-point numbers, in which 2³² is 1.
pub(super) const TRUE_RATE: u64 = 1 << 32;

#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    /// The time on the clock at `since`.
    reading: u64,
    /// The true time since which the clock runs. In the future while the clock is stopped.
    since: u64,
    /// Above zero.
    rate: u64,
}

impl Clock {
    pub(super) const fn new(now: u64, reading: u64, rate: u64) -> Self {
        Self {
            reading,
            since: now,
            rate: if rate == 0 { 1 } else { rate },
        }
    }

    pub(super) fn at(&self, now: u64) -> u64 {
        let elapsed = u128::from(now.saturating_sub(self.since));
        let elapsed = elapsed.saturating_mul(u128::from(self.rate)) >> 32_u32;
        let elapsed = u64::try_from(elapsed).unwrap_or(u64::MAX);
        self.reading.saturating_add(elapsed)
    }

    /// Returns the true time at which the clock reaches `target`.
    pub(super) fn true_time_of(&self, now: u64, target: u64) -> u64 {
        let wait = u128::from(target.saturating_sub(self.at(now))) << 32_u32;
        let wait = wait.div_ceil(u128::from(self.rate));
        let wait = u64::try_from(wait).unwrap_or(u64::MAX);
        // `at` rounds down, so one more nanosecond may be needed.
        let from = self.since.max(now);
        let rest = u64::from(wait > 0);
        from.saturating_add(wait).saturating_add(rest)
    }

    /// Stops the clock until `until`.
    pub(super) fn stop(&mut self, now: u64, until: u64) {
        self.reading = self.at(now);
        self.since = self.since.max(until);
    }

    /// Changes the rate from now on.
    pub(super) fn set_rate(&mut self, now: u64, rate: u64) {
        let since = self.since.max(now);
        *self = Self::new(since, self.at(now), rate);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAST: u64 = TRUE_RATE / 4 * 5;

    #[test]
    fn clock_runs_at_its_rate_and_never_backwards() {
        let mut clock = Clock::new(50, 1_000, FAST);
        assert_eq!(clock.at(0), 1_000);
        assert_eq!(clock.at(100_000_050), 125_001_000);
        let reading = clock.at(200);
        clock.set_rate(200, TRUE_RATE / 2);
        assert_eq!(clock.at(200), reading);
        assert_eq!(clock.at(400), reading + 100);
    }

    #[test]
    fn stopped_clock_resumes_at_the_same_time() {
        let mut clock = Clock::new(0, 0, TRUE_RATE);
        clock.stop(100, 200);
        assert_eq!(
            [clock.at(100), clock.at(200), clock.at(201)],
            [100, 100, 101]
        );
        clock.stop(150, 300);
        clock.set_rate(160, FAST);
        assert_eq!([clock.at(300), clock.at(400)], [100, 225]);
        assert_eq!(clock.true_time_of(250, 225), 401);
    }

    #[test]
    fn clock_has_reached_target_at_predicted_time() {
        for rate in [
            1 << 20,
            TRUE_RATE / 2,
            TRUE_RATE - 1,
            TRUE_RATE,
            FAST,
            7 * FAST,
        ] {
            let clock = Clock::new(3, 17, rate);
            for (now, target) in [(3, 18), (5, 1_000_003), (1_000, 123_456_789)] {
                assert!(
                    clock.at(clock.true_time_of(now, target)) >= target,
                    "{rate}"
                );
            }
            assert_eq!(clock.true_time_of(9, 0), 9);
        }
        assert_eq!(Clock::new(0, 0, 0).true_time_of(0, u64::MAX), u64::MAX);
        assert_eq!(Clock::new(0, u64::MAX, u64::MAX).at(u64::MAX), u64::MAX);
    }
}
