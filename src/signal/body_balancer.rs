//! Lets the layer that reads a response body report its end to the balancer.

use std::fmt;
use std::sync::{Arc, Weak};

/// The receiver of a [`BodyReport`].
pub(crate) trait BodyListener: Send + Sync {
    /// Records that the body of an attempt has failed, or else has ended with an error status.
    fn correct_success(&self, attempt: (u32, u32), failed: bool);
}

/// An extension of a response whose headers were classified as a success. The first layer that
/// wraps the body takes it, so the balancer needs no body type of its own.
pub(crate) struct BodyReport {
    listener: Arc<dyn BodyListener>,
    attempt: (u32, u32),
    /// The balancer counts the strong references as the open streams of the endpoint.
    streams: Weak<()>,
    open_stream: Option<Arc<()>>,
}

impl BodyReport {
    pub(crate) fn new(
        listener: Arc<dyn BodyListener>,
        attempt: (u32, u32),
        streams: Weak<()>,
    ) -> Self {
        Self {
            listener,
            attempt,
            streams,
            open_stream: None,
        }
    }

    /// Counts the body as load until this is dropped. A report that stays in a response is not
    /// counted, because the response's headers may be kept indefinitely.
    pub(crate) fn count_as_load(mut self) -> Self {
        self.open_stream = self.streams.upgrade();
        self
    }

    /// Reports that the body has failed.
    pub(crate) fn failure(&self) {
        self.listener.correct_success(self.attempt, true);
    }

    /// Reports trailers with an error that is not a failure, such as `NOT_FOUND`.
    pub(crate) fn error_status(&self) {
        self.listener.correct_success(self.attempt, false);
    }
}

impl Clone for BodyReport {
    fn clone(&self) -> Self {
        Self::new(
            Arc::clone(&self.listener),
            self.attempt,
            Weak::clone(&self.streams),
        )
    }
}

impl fmt::Debug for BodyReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BodyReport").finish_non_exhaustive()
    }
}
