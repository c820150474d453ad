//! Settings of a quorum lease.

use std::sync::Arc;
use std::time::Duration;

use crate::coordination::{BootClock, Clock, Incarnation, Timing};
use crate::value::Rng;

/// Settings for a node that requests a lease from a quorum.
#[derive(Clone, Debug)]
#[must_use]
pub struct QuorumConfig {
    pub(super) timing: Timing,
    pub(super) allow_even: bool,
    pub(super) wait: Duration,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) incarnation: Option<Incarnation>,
    pub(super) rng: Rng,
}

/// The default settings, with these durations.
impl From<Timing> for QuorumConfig {
    fn from(timing: Timing) -> Self {
        Self::new(timing)
    }
}

impl QuorumConfig {
    /// Creates the settings. All members must use the same `timing`.
    pub fn new(timing: Timing) -> Self {
        Self {
            timing,
            allow_even: false,
            wait: Duration::from_millis(500),
            clock: Arc::new(BootClock),
            incarnation: None,
            rng: Rng::thread(),
        }
    }

    /// Allows an even number of acceptors. It tolerates no more failures than one acceptor fewer,
    /// and there is one more that can fail. With two acceptors, the election stops if either of
    /// them fails.
    pub const fn allow_even(mut self) -> Self {
        self.allow_even = true;
        self
    }

    /// How long a request may stay open while it waits for the release of the lease. After that it
    /// is sent again, but at most once every hundredth of the ttl.
    ///
    /// Set the timeout of the transport higher than this. Otherwise each of these requests counts
    /// as a failure. With zero there are no such requests, and the next leader waits until the
    /// lease ends. Default: 500 ms.
    pub const fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// The clock that decides when a lease ends. Default: [`BootClock`].
    pub fn clock(mut self, clock: impl Clock) -> Self {
        self.clock = Arc::new(clock);
        self
    }

    /// Sets a fixed incarnation, for tests that must be repeatable. Two starts of a node with the
    /// same incarnation may hold the lease at once. Default: 128 random bits.
    pub const fn incarnation(mut self, incarnation: Incarnation) -> Self {
        self.incarnation = Some(incarnation);
        self
    }

    /// The source of the jitter. Default: the generator of the thread.
    pub fn rng(mut self, rng: Rng) -> Self {
        self.rng = rng;
        self
    }
}
