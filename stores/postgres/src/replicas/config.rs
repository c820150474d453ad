//! Settings of reads from replicas.

use std::time::Duration;

use mainstay::ConfigError;

const MILLISECOND: Duration = Duration::from_millis(1);
const SHORTEST_LAG: Duration = Duration::from_millis(100);
const MINUTE: Duration = Duration::from_mins(1);

/// Settings of [`Replicas`](super::Replicas).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct ReplicasConfig {
    pub(super) wait: Duration,
    pub(super) time_limit: Duration,
    pub(super) max_lag: Duration,
    /// True if no replica may serve while the lag is unknown.
    pub(super) needs_lag: bool,
}

impl Default for ReplicasConfig {
    fn default() -> Self {
        Self {
            wait: Duration::from_millis(50),
            time_limit: Duration::from_secs(30),
            max_lag: Duration::from_secs(10),
            needs_lag: false,
        }
    }
}

impl ReplicasConfig {
    /// How long a read waits for a replica before it uses the primary. Default: 50 ms. Range: 1 ms
    /// to 1 minute.
    ///
    /// It includes the wait for a connection, the pool's test of it, and a round trip. A replica
    /// that is further away than this serves no reads.
    pub const fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// The longest time for a closure. On the primary, it includes the wait for a connection.
    /// Default: 30 s. Range: from 1 ms; `Duration::MAX` means no limit.
    pub const fn time_limit(mut self, limit: Duration) -> Self {
        self.time_limit = limit;
        self
    }

    /// The longest replication lag at which a replica still serves users who have not seen the
    /// missing commits. Default: 10 s. Range: from 100 ms; `Duration::MAX` means no limit.
    ///
    /// **A limit that you set also holds while the primary does not respond**: reads fail after
    /// that time. With the default, replicas then continue to serve, with an unknown lag.
    pub const fn max_lag(mut self, lag: Duration) -> Self {
        self.max_lag = lag;
        self.needs_lag = lag.as_secs() < u64::MAX;
        self
    }

    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        let out_of_range = |field, value: Duration, allowed| {
            Err(ConfigError::new(field, format!("{value:?}"), allowed))
        };
        if !(MILLISECOND..=MINUTE).contains(&self.wait) {
            return out_of_range("wait", self.wait, "1 ms to 1 minute");
        }
        if self.time_limit < MILLISECOND {
            return out_of_range("time_limit", self.time_limit, "at least 1 ms");
        }
        if self.max_lag < SHORTEST_LAG {
            return out_of_range("max_lag", self.max_lag, "at least 100 ms");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_outside_their_range_are_rejected() {
        let config = ReplicasConfig::default;
        let tick = Duration::from_nanos(1);
        for valid in [
            config().wait(MILLISECOND).time_limit(MILLISECOND),
            config().wait(MINUTE).time_limit(Duration::MAX),
            config().max_lag(SHORTEST_LAG),
            config().max_lag(Duration::MAX),
        ] {
            assert_eq!(valid.validate(), Ok(()));
        }
        for (field, invalid) in [
            ("wait", config().wait(Duration::ZERO)),
            ("wait", config().wait(MINUTE + tick)),
            ("wait", config().wait(Duration::MAX)),
            ("time_limit", config().time_limit(Duration::ZERO)),
            (
                "max_lag",
                config().max_lag(SHORTEST_LAG.saturating_sub(tick)),
            ),
        ] {
            assert_eq!(invalid.validate().unwrap_err().field(), field);
        }
    }
}
