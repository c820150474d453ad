//! The attempt that a request belongs to.

use crate::classify::Failure;

/// Identifies one attempt of a retried call, for inner layers and the called service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt {
    number: u32,
    max: u32,
    previous: Option<Failure>,
}

impl Attempt {
    /// Returns the first of at most `max` attempts.
    pub const fn first(max: u32) -> Self {
        Self {
            number: 1,
            max,
            previous: None,
        }
    }

    /// Returns the attempt that follows this one, which ended with `previous`.
    #[must_use]
    pub const fn next(self, previous: Failure) -> Self {
        Self {
            number: self.number.saturating_add(1),
            max: self.max,
            previous: Some(previous),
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
}
