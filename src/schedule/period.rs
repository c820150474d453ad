//! The period that contains a given time.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::Schedule;

/// One period, in seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Period {
    pub(super) start: u64,
    pub(super) end: u64,
}

impl Period {
    /// Returns the period that contains `now`. A time before the first period belongs to it.
    pub(super) fn at(schedule: &Schedule, now: SystemTime) -> Self {
        let length = schedule.period.as_secs();
        let offset = schedule.offset.as_secs();
        let now = since_epoch(now).as_secs().max(offset);
        let elapsed = now.saturating_sub(offset).checked_rem(length);
        let start = now.saturating_sub(elapsed.unwrap_or_default());
        Self {
            start,
            end: start.saturating_add(length),
        }
    }

    pub(super) fn start_time(self) -> SystemTime {
        let start = UNIX_EPOCH.checked_add(Duration::from_secs(self.start));
        start.unwrap_or(UNIX_EPOCH)
    }

    /// Returns the time until the period ends, or zero after its end.
    pub(super) fn remaining(self, now: SystemTime) -> Duration {
        Duration::from_secs(self.end).saturating_sub(since_epoch(now))
    }

    /// Returns the Unix time of the period's end. `now` is the time on the job's clock, which may
    /// be in another zone than `utc`.
    pub(super) fn end_in_utc(self, now: SystemTime, utc: SystemTime) -> Duration {
        Duration::from_secs(self.end)
            .saturating_add(since_epoch(utc))
            .saturating_sub(since_epoch(now))
    }
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the period from Unix time {}", self.start)
    }
}

fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}
