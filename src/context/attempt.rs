//! The attempt that a request belongs to.

use crate::classify::Failure;

/// Identifies one attempt of a retried call, for inner layers and the called service.
#[derive(Clone, Copy, Debug, Eq)]
pub struct Attempt {
    number: u32,
    max: u32,
    previous: Option<Failure>,
    /// True if the request is safe to run twice.
    is_safe: bool,
}

impl Attempt {
    /// Returns the first of at most `max` attempts.
    pub const fn first(max: u32) -> Self {
        Self {
            number: 1,
            max,
            previous: None,
            is_safe: false,
        }
    }

    /// Returns the attempt that follows this one, which ended with `previous`.
    #[must_use]
    pub const fn next(self, previous: Failure) -> Self {
        Self {
            number: self.number.saturating_add(1),
            previous: Some(previous),
            ..self
        }
    }

    /// Returns the attempt that the running code belongs to, if there is an outer retry layer.
    #[inline]
    pub fn current() -> Option<Self> {
        super::ambient::attempt()
    }

    /// Returns the number of this attempt. The first is 1.
    pub const fn number(self) -> u32 {
        self.number
    }

    /// Returns the largest possible number of attempts.
    pub const fn max(self) -> u32 {
        self.max
    }

    /// Returns true if no further attempt is possible.
    pub const fn is_last(self) -> bool {
        self.number >= self.max
    }

    /// Returns the failure of the previous attempt.
    pub const fn previous(self) -> Option<Failure> {
        self.previous
    }

    pub(crate) const fn with_safety(self, is_safe: bool) -> Self {
        Self { is_safe, ..self }
    }

    /// Returns true if calls like this one are retried after a transient failure. That includes
    /// the last attempt, because other calls of a burst may still wait for their retries.
    pub(crate) const fn is_retryable(self) -> bool {
        self.is_safe && self.max > 1
    }
}

/// Compares only the fields that a caller can set, so that an attempt equals the one that a caller
/// builds.
impl PartialEq for Attempt {
    fn eq(&self, other: &Self) -> bool {
        (self.number, self.max, self.previous) == (other.number, other.max, other.previous)
    }
}
