//! A duration in an error or a log line.

use std::fmt;
use std::time::Duration;

/// Displays a duration such as `1.002s`, `37.5ms`, `0s` or `unlimited`.
///
/// It rounds up, so that a caller who waits for the displayed time is not early.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rounded(pub(crate) Duration);

impl fmt::Display for Rounded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanos = super::nanos(self.0);
        let step = match nanos {
            0 => return f.write_str("0s"),
            1..1_000 => 1,
            1_000..1_000_000 => 1_000,
            1_000_000..100_000_000 => 100_000,
            _ => 1_000_000,
        };
        match nanos.checked_next_multiple_of(step) {
            Some(rounded) => write!(f, "{:?}", Duration::from_nanos(rounded)),
            None => f.write_str("unlimited"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_is_rounded_up_and_its_extremes_are_plain() {
        for (nanos, text) in [
            (0, "0s"),
            (1, "1ns"),
            (1_001, "2µs"),
            (999_999, "1ms"),
            (1_500_000, "1.5ms"),
            (37_412_345, "37.5ms"),
            (100_000_001, "101ms"),
            (1_001_234_567, "1.002s"),
        ] {
            assert_eq!(Rounded(Duration::from_nanos(nanos)).to_string(), text);
        }
        assert_eq!(Rounded(Duration::MAX).to_string(), "unlimited");
    }
}
