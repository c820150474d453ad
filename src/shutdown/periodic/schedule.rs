//! The periods of a job.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::error::ConfigError;
use crate::retry::{Jitter, RetryConfig, backoff_with_jitter};
use crate::value::Rng;

const PERIOD_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// Long enough for nearly every healthy run. A run that hangs still ends without an operator.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
const FIRST_PAUSE: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(5 * 60);

/// The periods of a [`PeriodicJob`](super::PeriodicJob), and the time limit of a run.
///
/// Periods count from the Unix epoch, so all replicas agree on them.
///
/// ```
/// use mainstay::shutdown::Schedule;
/// use std::time::Duration;
///
/// const HOUR: Duration = Duration::from_secs(60 * 60);
///
/// let hourly = Schedule::every(HOUR); // at 00:00, 01:00 and so on
/// let nightly = Schedule::every(24 * HOUR).offset(2 * HOUR); // at 02:00 UTC
/// // The epoch was a Thursday.
/// let mondays = Schedule::every(7 * 24 * HOUR).offset(4 * 24 * HOUR);
/// # drop((hourly, nightly, mondays));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Schedule {
    pub(super) period: Duration,
    pub(super) offset: Duration,
    pub(super) timeout: Duration,
}

impl Schedule {
    /// Creates a schedule with one run in each `period`. Range: whole seconds, from 1 s to 365
    /// days.
    pub const fn every(period: Duration) -> Self {
        Self {
            period,
            offset: Duration::ZERO,
            timeout: DEFAULT_TIMEOUT,
        }
    }

    crate::settings::setters! {
        /// Starts each period this much later. With a period of one day, it is the time of day in
        /// UTC. Default: zero. Range: whole seconds, below the period.
        pub const fn offset(offset: Duration);

        /// The time after which a run is dropped, and counts as failed. It may be longer than the
        /// period. Default: 24 h. Range: above zero.
        pub const fn timeout(timeout: Duration);
    }

    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        let Self { period, offset, .. } = *self;
        if period.is_zero() || period > PERIOD_MAX || period.subsec_nanos() != 0 {
            let allowed = "whole seconds, from 1 s to 365 days";
            return Err(ConfigError::duration("period", period, allowed));
        }
        if offset >= period || offset.subsec_nanos() != 0 {
            let allowed = "whole seconds, below the period";
            return Err(ConfigError::duration("offset", offset, allowed).given("period", period));
        }
        if self.timeout.is_zero() {
            return Err(ConfigError::duration("timeout", self.timeout, "above zero"));
        }
        Ok(())
    }

    /// Returns the period that contains `now`. An earlier time than the first period belongs to it.
    pub(super) fn period_at(&self, now: SystemTime) -> Period {
        let (length, offset) = (self.period.as_secs(), self.offset.as_secs());
        let now = since_epoch(now).as_secs().max(offset);
        let elapsed = now.saturating_sub(offset).checked_rem(length);
        let start = now.saturating_sub(elapsed.unwrap_or_default());
        Period {
            start,
            end: start.saturating_add(length),
        }
    }

    /// Returns the pause before retry number `retry`, counted from 0. It is at most a tenth of the
    /// period, so that a dependency that recovers late in the period still gets a run.
    pub(super) fn pause(&self, retry: u32) -> Duration {
        let tenth = self.period.checked_div(10).unwrap_or_default();
        let config = RetryConfig::default()
            .base_delay(FIRST_PAUSE)
            .max_delay(tenth.min(PAUSE_MAX))
            .jitter(Jitter::Equal);
        backoff_with_jitter(&config, retry, false, Duration::ZERO, &Rng::thread())
    }
}

/// One period, in seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Period {
    pub(super) start: u64,
    end: u64,
}

impl Period {
    pub(super) fn start_time(self) -> SystemTime {
        let start = UNIX_EPOCH.checked_add(Duration::from_secs(self.start));
        start.unwrap_or(UNIX_EPOCH)
    }

    /// Returns the time until the period ends, or zero after its end.
    pub(super) fn remaining(self, now: SystemTime) -> Duration {
        Duration::from_secs(self.end).saturating_sub(since_epoch(now))
    }
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the period from Unix time {}", self.start)
    }
}

pub(super) fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}
