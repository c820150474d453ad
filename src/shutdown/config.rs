//! Settings of a shutdown.

use std::time::Duration;

use crate::error::ConfigError;

/// Kubernetes kills a process 30 s after its SIGTERM.
const DEFAULT_LIMIT: Duration = Duration::from_secs(25);
/// The period of the readiness probe in [`guide::status`](crate::guide::status).
const MAX_DEFAULT_NOTICE: Duration = Duration::from_secs(5);

/// Settings of a [`Shutdown`](super::Shutdown).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct ShutdownConfig {
    pub(super) limit: Duration,
    notice: Option<Duration>,
}

impl Default for ShutdownConfig {
    fn default() -> Self {
        Self {
            limit: DEFAULT_LIMIT,
            notice: None,
        }
    }
}

impl ShutdownConfig {
    /// The time from the signal to the end, including the notice period. Keep it below the time
    /// after which the supervisor kills the process: 30 s in Kubernetes, 10 s in Docker. Default:
    /// 25 s. Range: above zero.
    pub const fn limit(mut self, limit: Duration) -> Self {
        self.limit = limit;
        self
    }

    /// The time for which the servers still accept requests, so that load balancers can notice the
    /// shutdown. Default: a fifth of the limit, at most 5 s; zero without `health` or `readiness`.
    /// Range: below three quarters of the limit.
    pub const fn notice(mut self, notice: Duration) -> Self {
        self.notice = Some(notice);
        self
    }

    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        if self.limit.is_zero() {
            return Err(ConfigError::duration("limit", self.limit, "above zero"));
        }
        match self.notice {
            Some(notice) if notice >= self.time_until_workers_stop() => {
                let allowed = "below three quarters of `limit`";
                Err(ConfigError::duration("notice", notice, allowed).given("limit", self.limit))
            }
            _ => Ok(()),
        }
    }

    /// Returns the time from the signal until the servers stop accepting.
    pub(super) fn time_until_servers_stop(&self, has_readiness: bool) -> Duration {
        match self.notice {
            Some(notice) => notice,
            None if has_readiness => self.limit_divided_by(5).min(MAX_DEFAULT_NOTICE),
            None => Duration::ZERO,
        }
    }

    /// Returns the longest time from the signal until the workers are asked to stop.
    pub(super) fn time_until_workers_stop(&self) -> Duration {
        self.limit.saturating_sub(self.limit_divided_by(4))
    }

    fn limit_divided_by(&self, divisor: u32) -> Duration {
        self.limit.checked_div(divisor).unwrap_or_default()
    }
}
