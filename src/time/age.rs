//! The time since an event, in a readable form.

use std::fmt;
use std::time::Duration;

use super::Instant;

/// A duration that is displayed in its largest unit, and serialized in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Age(pub(crate) Duration);

impl Age {
    pub(crate) fn since(then: Instant, now: Instant) -> Self {
        Self(now.saturating_duration_since(then))
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for Age {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(self.0.as_secs())
    }
}

impl fmt::Display for Age {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs();
        match seconds {
            0..60 => write!(f, "{seconds} s"),
            60..3600 => write!(f, "{} min", seconds / 60),
            3600..172_800 => write!(f, "{} h", seconds / 3600),
            _ => write!(f, "{} days", seconds / 86_400),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_is_displayed_in_a_single_unit() {
        let age = |seconds| Age(Duration::from_secs(seconds)).to_string();
        assert_eq!(
            [age(0), age(59), age(60), age(3599)],
            ["0 s", "59 s", "1 min", "59 min"]
        );
        assert_eq!(
            [age(3600), age(172_799), age(172_800)],
            ["1 h", "47 h", "2 days"]
        );
        assert_eq!(Age(Duration::MAX).to_string(), "213503982334601 days");
    }
}
