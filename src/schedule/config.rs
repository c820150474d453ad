//! The settings of a job.

use std::time::Duration;

use crate::error::ConfigError;

const PERIOD_MAX: Duration = Duration::from_hours(365 * 24);
/// Long enough for nearly every healthy run. A run that hangs still ends without an operator.
const DEFAULT_TIMEOUT: Duration = Duration::from_hours(24);

/// The periods of a [`PeriodicJob`](super::PeriodicJob), and the time limit of a run.
///
/// Periods count from the Unix epoch, so all replicas agree on them.
///
/// ```
/// use mainstay::schedule::Schedule;
/// use std::time::Duration;
///
/// const HOUR: Duration = Duration::from_hours(1);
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
}
