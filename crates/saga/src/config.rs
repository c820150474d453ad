//! The settings of a runner.

use std::time::Duration;

use mainstay::ConfigError;

const DAY: Duration = Duration::from_hours(24);

/// The settings of a [`Runner`](crate::Runner). Replicas may have different ones.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct SagaConfig {
    pub(crate) concurrency: u32,
    pub(crate) lease: Duration,
    pub(crate) poll_interval: Duration,
    pub(crate) step_timeout: Duration,
    pub(crate) base_delay: Duration,
    pub(crate) max_delay: Duration,
    pub(crate) give_up: Duration,
    pub(crate) stuck_after: Duration,
    pub(crate) retention: Duration,
    pub(crate) max_state_bytes: usize,
}

impl Default for SagaConfig {
    fn default() -> Self {
        Self {
            // A backlog then gets 128 slots.
            concurrency: 150,
            lease: Duration::from_secs(30),
            poll_interval: Duration::from_millis(500),
            step_timeout: Duration::from_mins(1),
            base_delay: Duration::from_secs(1),
            max_delay: Duration::from_mins(1),
            give_up: Duration::from_mins(15),
            stuck_after: Duration::from_hours(1),
            retention: DAY.saturating_mul(7),
            max_state_bytes: 256 * 1024,
        }
    }
}

macro_rules! setters {
    ($($(#[$doc:meta])* $field:ident: $type:ty;)*) => {
        impl SagaConfig {
            $($(#[$doc])* pub const fn $field(mut self, $field: $type) -> Self {
                self.$field = $field;
                self
            })*
        }
    };
}

setters! {
    /// Sets the number of sagas that this runner works on at once. Further sagas wait in the log.
    /// A part of these slots is [reserved](crate#backlogs). Default: 150. Range: 1 to 100,000.
    concurrency: u32;
    /// Sets the time after which a saga is taken over from a runner that has stopped. A runner
    /// renews the lease after a third of it. Default: 30 s. Range: 1 s to 1 day.
    lease: Duration;
    /// Sets the longest pause between two searches for sagas that are due. Default: 500 ms. Range:
    /// 1 ms to 1 day.
    poll_interval: Duration;
    /// Sets the time limit of one attempt of a step or an undo. It is also the attempt's
    /// [`Deadline`](mainstay::Deadline). Default: 60 s. Range: 1 ms to 1 day.
    step_timeout: Duration;
    /// Sets the delay after the first failed attempt. It doubles with each further one, and jitter
    /// takes up to half of it away. Default: 1 s. Range: 1 ms to 1 day.
    base_delay: Duration;
    /// Sets the longest delay between two attempts. Default: 60 s. Range: `base_delay` to 1 day.
    max_delay: Duration;
    /// Sets the time for which a failing step is retried before the saga is undone. Default:
    /// 15 minutes. Range: any; zero allows one attempt.
    give_up: Duration;
    /// Sets the time for which a failing undo or [`then`](crate::Saga::then) step is retried
    /// before the saga is stuck. Default: 1 hour. Range: any; zero allows one attempt.
    stuck_after: Duration;
    /// Sets the time for which an ended saga is kept. Its id starts no second saga in that time.
    /// Default: 7 days. Range: at least `lease`.
    retention: Duration;
    /// Sets the largest size of the state as JSON. Default: 256 KiB. Range: 1 byte to 16 MiB.
    max_state_bytes: usize;
}

impl SagaConfig {
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        let (concurrency, bytes) = (self.concurrency, self.max_state_bytes);
        if !(1..=100_000).contains(&concurrency) {
            let allowed = "from 1 to 100,000";
            return Err(ConfigError::new("concurrency", concurrency, allowed));
        }
        if !(1..=16 * 1024 * 1024).contains(&bytes) {
            let allowed = "from 1 byte to 16 MiB";
            return Err(ConfigError::new("max_state_bytes", bytes, allowed));
        }
        let usual = (Duration::from_millis(1)..=DAY, "from 1 ms to 1 day");
        let lease = (Duration::from_secs(1)..=DAY, "from 1 s to 1 day");
        let delay = (self.base_delay..=DAY, "from `base_delay` to 1 day");
        let retention = (self.lease..=Duration::MAX, "at least `lease`");
        let times = [
            ("lease", self.lease, &lease),
            ("poll_interval", self.poll_interval, &usual),
            ("step_timeout", self.step_timeout, &usual),
            ("base_delay", self.base_delay, &usual),
            ("max_delay", self.max_delay, &delay),
            ("retention", self.retention, &retention),
        ];
        for (field, value, (range, allowed)) in times {
            if !range.contains(&value) {
                return Err(ConfigError::new(field, format!("{value:?}"), allowed));
            }
        }
        Ok(())
    }
}
