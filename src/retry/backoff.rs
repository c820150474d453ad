//! Calculates the wait before a retry.
//!
//! # Invariants
//! - B1: no wait is above `max_delay`, and the calculation never overflows.
//! - B2: random waits use their full range, in nanoseconds. They are not truncated to a larger
//!   unit, and do not cluster at a limit.

use std::time::Duration;

use crate::value::Rng;

use super::{Jitter, RetryConfig};

/// Returns the backoff with jitter for retry number `retry`, counted from 0. `previous` is the last
/// backoff, or zero for the first retry.
pub(crate) fn with_jitter(
    config: &RetryConfig,
    retry: u32,
    overload: bool,
    previous: Duration,
    rng: &Rng,
) -> Duration {
    let max = *config.max_delay;
    let base = if overload {
        *config.base_overload
    } else {
        *config.base_delay
    };
    let grown = || config.factor.grow(base, retry).min(max);
    match *config.jitter {
        Jitter::None => grown(),
        Jitter::Full => rng.duration(Duration::ZERO..=grown()),
        Jitter::Equal => {
            let most = grown();
            rng.duration(divide(most, 2)..=most)
        }
        Jitter::Decorrelated => {
            // If the base were near `max_delay`, the range would be too small for any jitter.
            let least = base.min(divide(max, 3));
            let most = previous.max(least).saturating_mul(3).min(max);
            rng.duration(least..=most)
        }
    }
}

/// Returns a random time to add to the wait that the service has `requested`. Callers that were
/// rejected together got the same wait, and would otherwise retry together.
pub(super) fn pushback_jitter(config: &RetryConfig, requested: Duration, rng: &Rng) -> Duration {
    match *config.jitter {
        Jitter::None => Duration::ZERO,
        _ => rng.duration(Duration::ZERO..=requested.min(*config.base_overload)),
    }
}

pub(super) fn divide(duration: Duration, divisor: u32) -> Duration {
    duration.checked_div(divisor).unwrap_or(Duration::ZERO)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const SECOND: Duration = Duration::from_secs(1);
    const ALL: [Jitter; 4] = [
        Jitter::Full,
        Jitter::Equal,
        Jitter::Decorrelated,
        Jitter::None,
    ];

    fn without_jitter(config: &RetryConfig, retry: u32) -> Duration {
        let config = config.clone().jitter(Jitter::None);
        with_jitter(&config, retry, false, Duration::ZERO, &Rng::thread())
    }

    fn sample_waits(config: &RetryConfig, retry: u32, count: usize) -> Vec<Duration> {
        let rng = Rng::seeded(11);
        (0..count)
            .map(|_| with_jitter(config, retry, false, Duration::ZERO, &rng))
            .collect()
    }

    #[test]
    fn waits_double_from_base_up_to_max_delay_b1() {
        let config = RetryConfig::default();
        assert_eq!(without_jitter(&config, 0), 50 * MS);
        assert_eq!(without_jitter(&config, 1), 100 * MS);
        assert_eq!(without_jitter(&config, 8), 12_800 * MS);
        for retry in [9, 63, 64, 65, 1024, u32::MAX] {
            assert_eq!(without_jitter(&config, retry), 20 * SECOND, "retry {retry}");
        }
        let steady = config.factor(1);
        assert_eq!(without_jitter(&steady, u32::MAX), 50 * MS);
    }

    #[test]
    fn overload_uses_its_own_base_delay() {
        let config = RetryConfig::default().jitter(Jitter::None);
        let wait = with_jitter(&config, 1, true, Duration::ZERO, &Rng::thread());
        assert_eq!(wait, 2 * SECOND);
    }

    #[test]
    fn largest_settings_do_not_overflow_or_exceed_max_delay_b1() {
        for jitter in ALL {
            for base in [Duration::ZERO, MS, SECOND, Duration::MAX] {
                for max in [Duration::ZERO, MS, 4 * SECOND, Duration::MAX] {
                    let config = RetryConfig::default()
                        .jitter(jitter)
                        .base_delay(base)
                        .factor(u32::MAX)
                        .max_delay(max);
                    for retry in [0, 1, 31, 64, u32::MAX] {
                        for previous in [Duration::ZERO, MS, Duration::MAX] {
                            let wait = with_jitter(&config, retry, false, previous, &Rng::thread());
                            assert!(wait <= max, "{config:?} {retry} {previous:?}: {wait:?}");
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn full_jitter_is_uniform_over_its_range_b2() {
        let config = RetryConfig::default().base_delay(SECOND);
        let waits = sample_waits(&config, 0, 20_000);
        let mut tenths = [0_usize; 10];
        for wait in &waits {
            let tenth = usize::try_from(wait.as_nanos() * 10 / (SECOND.as_nanos() + 1)).unwrap();
            tenths[tenth] += 1;
        }
        // Each tenth of the range expects 2000 samples; 212 is 5 standard deviations.
        assert!(tenths.iter().all(|n| n.abs_diff(2000) < 212), "{tenths:?}");
    }

    #[test]
    fn waits_are_not_truncated_to_whole_units_b2() {
        for jitter in [Jitter::Full, Jitter::Equal, Jitter::Decorrelated] {
            let config = RetryConfig::default().base_delay(SECOND).jitter(jitter);
            let mut waits = sample_waits(&config, 1, 2000);
            waits.sort_unstable();
            waits.dedup();
            assert!(waits.len() > 1990, "{jitter:?}: {}", waits.len());
        }
    }

    #[test]
    fn waits_do_not_cluster_at_max_delay_b2() {
        let config = RetryConfig::default()
            .base_delay(SECOND)
            .max_delay(4 * SECOND);
        for jitter in [Jitter::Full, Jitter::Equal, Jitter::Decorrelated] {
            let rng = Rng::seeded(5);
            let config = config.clone().jitter(jitter);
            let at_bound = (0..2000)
                .filter(|_| with_jitter(&config, 40, false, 4 * SECOND, &rng) == 4 * SECOND)
                .count();
            assert!(at_bound < 5, "{jitter:?}: {at_bound}");
        }
        let base_above_max = config.base_delay(9 * SECOND).jitter(Jitter::Decorrelated);
        let rng = Rng::seeded(5);
        let mut waits: Vec<_> = (0..100)
            .map(|_| with_jitter(&base_above_max, 0, false, Duration::ZERO, &rng))
            .collect();
        waits.sort_unstable();
        waits.dedup();
        assert!(waits.len() > 90, "{}", waits.len());
    }

    #[test]
    fn equal_and_decorrelated_jitter_stay_in_their_ranges() {
        let rng = Rng::seeded(3);
        let equal = RetryConfig::default()
            .base_delay(SECOND)
            .jitter(Jitter::Equal);
        let decorrelated = equal.clone().jitter(Jitter::Decorrelated);
        for _ in 0..1000 {
            let wait = with_jitter(&equal, 2, false, Duration::ZERO, &rng);
            assert!((2 * SECOND..=4 * SECOND).contains(&wait), "{wait:?}");
            let first = with_jitter(&decorrelated, 0, false, Duration::ZERO, &rng);
            assert!((SECOND..=3 * SECOND).contains(&first), "{first:?}");
            let second = with_jitter(&decorrelated, 1, false, first, &rng);
            assert!((SECOND..=first * 3).contains(&second), "{second:?}");
        }
    }
}
