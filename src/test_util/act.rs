//! The scripted behaviour of the mock service `Probe`.

use std::time::Duration;

/// How a [`Probe`](super::Probe) handles one call: its result, and when it ends.
///
/// ```
/// use mainstay::test_util::Act;
/// use std::time::Duration;
///
/// let slow_failure = Act::fail().after(Duration::from_secs(1));
/// let prompt = Act::answer();
/// # let _ = (slow_failure, prompt);
/// ```
///
/// Default: [`Act::answer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Act {
    pub(super) end: End,
    pub(super) when: When,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Respond,
    Fail,
    Panic,
    PanicInCall,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum When {
    Immediately,
    AfterPolls(u32),
    After(Duration),
    Released,
}

impl Act {
    const fn immediately(end: End) -> Self {
        Self {
            end,
            when: When::Immediately,
        }
    }

    /// Responds in the first poll.
    pub const fn answer() -> Self {
        Self::immediately(End::Respond)
    }

    /// Fails in the first poll.
    pub const fn fail() -> Self {
        Self::immediately(End::Fail)
    }

    /// Panics in the first poll of the future.
    pub const fn panic() -> Self {
        Self::immediately(End::Panic)
    }

    /// Panics in `call`, before it returns a future.
    pub const fn panic_in_call() -> Self {
        Self::immediately(End::PanicInCall)
    }

    /// Waits until [`Watch::release`](super::Watch::release) is called, then responds.
    pub const fn hang() -> Self {
        Self::answer().when_released()
    }

    /// Delays the end until this time has passed since `call`, on tokio's clock. If the clock
    /// cannot represent that time, the call hangs.
    pub const fn after(mut self, wait: Duration) -> Self {
        self.when = When::After(wait);
        self
    }

    /// Delays the end by this many pending polls. Each of them wakes the task immediately.
    pub const fn after_polls(mut self, pending: u32) -> Self {
        self.when = When::AfterPolls(pending);
        self
    }

    /// Delays the end until [`Watch::release`](super::Watch::release) is called.
    pub const fn when_released(mut self) -> Self {
        self.when = When::Released;
        self
    }
}

impl Default for Act {
    fn default() -> Self {
        Self::answer()
    }
}

/// The result of `poll_ready` of a [`Probe`](super::Probe).
///
/// An instance that has returned `Ready` stays ready until it is called.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Readiness {
    /// Returns `Ready`.
    #[default]
    Ready,
    /// Returns `Pending`, until the readiness is changed.
    Pending,
    /// Returns an error, which ends that instance.
    Fail,
    /// Panics.
    Panic,
}
