//! The event that the `on_retry` closure receives.

use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::telemetry::Cause;

/// A retry that was decided and has not been sent yet. The closure of
/// [`on_retry`](super::RetryLayer::on_retry) gets it.
///
/// It prints as the cause of the retry, without passwords and without the path and query of URLs.
#[derive(Debug)]
pub struct RetryEvent<'a> {
    pub(super) attempt: u32,
    pub(super) wait: Duration,
    pub(super) cause: Cause<'a>,
}

impl RetryEvent<'_> {
    /// Returns the number of the attempt that follows the wait: 2 for the first retry.
    pub const fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Returns the wait before that attempt. In [batch mode](super#batch-mode), an outage can
    /// extend the wait.
    pub const fn wait(&self) -> Duration {
        self.wait
    }

    /// Returns the error of the failed attempt, such as reqwest's error or a timeout's
    /// [`Rejection`](crate::Rejection).
    ///
    /// It is `None` for a response, and for an error that the layer [cannot read](super#causes).
    pub const fn error(&self) -> Option<&(dyn StdError + 'static)> {
        match self.cause {
            Cause::Error(error) => Some(error),
            Cause::Response(_) | Cause::Unreadable(_) => None,
        }
    }

    /// Returns the HTTP status or the gRPC code of the failed attempt.
    pub const fn code(&self) -> Option<u16> {
        match self.cause {
            Cause::Response(code) => code,
            Cause::Error(_) | Cause::Unreadable(_) => None,
        }
    }
}

impl fmt::Display for RetryEvent<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.cause.fmt(f)
    }
}

/// The closure of [`on_retry`](super::RetryLayer::on_retry).
#[derive(Clone)]
pub(super) struct RetryCallback(pub(super) Arc<dyn Fn(&RetryEvent<'_>) + Send + Sync>);

impl fmt::Debug for RetryCallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RetryCallback").finish_non_exhaustive()
    }
}
