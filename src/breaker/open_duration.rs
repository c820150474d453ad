//! The open duration of a circuit.

use std::time::Duration;

use crate::classify::{Failure, Pushback};

use super::config::{BreakerConfig, OnPushback};
use super::policy::outage::pushback_limit;

/// A call that failed or was slow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FailedOrSlow {
    /// The time that the service asked callers to wait.
    pub(super) retry_after: Option<Duration>,
}

impl FailedOrSlow {
    /// Returns `None` if the call succeeded and was not slow.
    pub(super) fn new(failure: Option<Failure>, is_slow: bool) -> Option<Self> {
        let retry_after = match failure.map(Failure::requested_pushback) {
            Some(Pushback::After(wait)) => Some(wait),
            Some(Pushback::None | Pushback::Never) | None => None,
        };
        (failure.is_some() || is_slow).then_some(Self { retry_after })
    }
}

/// Returns the requested open duration if [`OnPushback::Trip`] opens the circuit for it.
pub(super) fn trip_duration(
    config: &BreakerConfig,
    failed_or_slow: FailedOrSlow,
) -> Option<Duration> {
    let requested = failed_or_slow.retry_after?.min(config.pushback_max());
    (*config.pushback == OnPushback::Trip && !requested.is_zero()).then_some(requested)
}

/// Returns the open duration after a failed or slow call. `failed` is the number of failed
/// half-open periods. `outage` is the time that an outage has lasted.
pub(super) fn open_duration(
    config: &BreakerConfig,
    failed: u32,
    failed_or_slow: FailedOrSlow,
    outage: Option<Duration>,
    random: u64,
) -> Duration {
    let limit = match outage {
        _ if *config.pushback != OnPushback::Extend => Duration::ZERO,
        Some(lasted) if config.open_max.is_none() => pushback_limit(lasted),
        _ => Duration::MAX,
    };
    let requested = failed_or_slow.retry_after.unwrap_or_default().min(limit);
    jittered_duration(config, failed, random).max(requested.min(config.pushback_max()))
}

/// Returns `open_base · 2^failed`, limited by the configured maximum.
pub(super) fn backoff_duration(config: &BreakerConfig, failed: u32) -> Duration {
    let cap = config.backoff_max();
    let doubled = 1_u32.checked_shl(failed);
    doubled.map_or(cap, |factor| {
        config.open_base.saturating_mul(factor).min(cap)
    })
}

/// Returns the backoff duration, shortened by a uniformly random part of up to `jitter`.
fn jittered_duration(config: &BreakerConfig, failed: u32, random: u64) -> Duration {
    let full = backoff_duration(config, failed);
    let Ok(nanos) = u64::try_from(full.as_nanos()) else {
        return full;
    };
    let span = u128::from(config.jitter.of(nanos));
    let cut = span.saturating_mul(u128::from(random)) >> u64::BITS;
    Duration::from_nanos(nanos.saturating_sub(u64::try_from(cut).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Ratio;

    const SECOND: Duration = Duration::from_secs(1);

    fn config(base: Duration, cap: Duration, jitter: Ratio) -> BreakerConfig {
        BreakerConfig::default()
            .open_base(base)
            .open_max(cap)
            .jitter(jitter)
    }

    #[test]
    fn duration_doubles_up_to_the_maximum_b3() {
        let config = config(5 * SECOND, 300 * SECOND, Ratio::ZERO);
        let times = [0, 1, 5, 6, 7, 63, 64, 127, 128, u32::MAX];
        let seconds = times.map(|failed| jittered_duration(&config, failed, u64::MAX).as_secs());
        assert_eq!(seconds, [5, 10, 160, 300, 300, 300, 300, 300, 300, 300]);
    }

    #[test]
    fn largest_maximum_does_not_limit_the_open_duration_b3() {
        let base = config(Duration::MAX, Duration::MAX, Ratio::ONE);
        assert_eq!(jittered_duration(&base, 0, u64::MAX), Duration::MAX);
        let uncapped = config(SECOND, Duration::MAX, Ratio::ONE);
        assert_eq!(
            jittered_duration(&uncapped, u32::MAX, u64::MAX),
            Duration::MAX
        );
    }

    #[test]
    fn jitter_keeps_a_duration_of_one_nanosecond() {
        let nano = Duration::from_nanos(1);
        let config = config(nano, nano, Ratio::hundredths(10));
        assert_eq!(jittered_duration(&config, 0, u64::MAX), nano);
    }

    #[test]
    fn jitter_is_uniform() {
        let config = config(SECOND, SECOND, Ratio::hundredths(50));
        let mut parts = [0_u32; 10];
        let samples = 10_000_u64;
        for n in 0..samples {
            let time = jittered_duration(&config, 0, n * (u64::MAX / samples));
            let part = (time.as_nanos() - 500_000_000) * 10 / 500_000_000;
            parts[usize::try_from(part).unwrap().min(9)] += 1;
        }
        assert!(parts.iter().all(|n| (990..=1010).contains(n)), "{parts:?}");
    }

    proptest! {
        #[test]
        fn duration_is_within_the_jitter_range_b3(
            base in 1_u64..u64::MAX,
            more in 0_u64..u64::MAX,
            percent in 0_u8..=100,
            failed: u32,
            random: u64,
        ) {
            let base = Duration::from_nanos(base);
            let cap = base.saturating_add(Duration::from_nanos(more));
            let jitter = Ratio::percent(percent).unwrap();
            let full = jittered_duration(&config(base, cap, Ratio::ZERO), failed, random);
            let time = jittered_duration(&config(base, cap, jitter), failed, random);
            prop_assert!(time <= full && full <= cap && full >= base);
            let floor = u128::from(100 - percent) * full.as_nanos() / 100;
            prop_assert!(time.as_nanos() >= floor);
        }
    }
}
