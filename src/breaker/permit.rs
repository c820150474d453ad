//! The record that an admitted call carries until it ends.

use std::time::Duration;

use super::half_open::ProbeId;
use super::hung_calls::Period;
use super::state::Epoch;

/// The permit of an admitted call. It is returned to the circuit once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Permit {
    pub(super) epoch: Epoch,
    pub(super) role: Role,
    pub(super) age: Age,
}

/// The role of an admitted call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// An ordinary call, with the period in which it began if it is tracked as in flight.
    Call(Option<Period>),
    /// A probe. Its result decides whether the circuit closes.
    Probe(ProbeId),
}

/// The age of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Age {
    /// The call is running. It started at this time, in nanoseconds since the circuit's origin.
    Started(u64),
    /// The response arrived after this many nanoseconds.
    Fixed(u64),
}

impl Permit {
    /// Returns the start of the call. A stream counts as begun just before its end.
    pub(super) const fn began(&self, now: u64) -> u64 {
        match self.age {
            Age::Started(at) => at,
            Age::Fixed(nanos) => now.saturating_sub(nanos),
        }
    }

    /// Returns the age of the call at `now`, or its duration if the response has arrived.
    pub(super) fn age(&self, now: u64) -> Duration {
        Duration::from_nanos(match self.age {
            Age::Started(at) => now.saturating_sub(at),
            Age::Fixed(nanos) => nanos,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_grows_until_it_is_fixed() {
        let permit = |age| Permit {
            epoch: Epoch::FIRST,
            role: Role::Call(None),
            age,
        };
        let nanos = |permit: Permit, now| permit.age(now).as_nanos();
        assert_eq!(nanos(permit(Age::Started(3)), 5), 2);
        assert_eq!(
            nanos(permit(Age::Started(3)), 2),
            0,
            "an earlier clock reading"
        );
        assert_eq!(nanos(permit(Age::Fixed(10)), 5), 10);
    }
}
