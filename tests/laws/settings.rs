//! Random settings for each kind of layer. Their limits are low, so that little traffic reaches
//! them.

use std::num::NonZeroU32;
use std::time::Duration;

use mainstay::balance::BalanceConfig;
use mainstay::breaker::{BreakerConfig, Cancelled, OnPushback, Rule, Window};
use mainstay::bulkhead::{BulkheadConfig, Order};
use mainstay::cache::CacheConfig;
use mainstay::chaos::ChaosConfig;
use mainstay::deadline::DeadlineConfig;
use mainstay::fallback::FallbackConfig;
use mainstay::hedge::HedgeConfig;
use mainstay::idempotency::{Duplicates, IdempotencyConfig, OnLeaseExpired};
use mainstay::quota::QuotaConfig;
use mainstay::rate::RateConfig;
use mainstay::retry::{Jitter, Nested, RetryConfig};
use mainstay::stack::PartConfig;
use mainstay::switch::SwitchConfig;
use mainstay::throttle::ThrottleConfig;
use mainstay::timeout::TimeoutConfig;
use mainstay::{Rate, Ratio};
use test_support::{MS, SECOND};

use crate::rng::{self, SplitMix};
use crate::service::ENDPOINTS;

/// The values of the settings `enabled` and `trial`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    On,
    Off,
    DryRun,
}

impl Mode {
    fn is_enabled(self) -> bool {
        self != Self::Off
    }
}

pub(crate) fn timeout(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    let config = TimeoutConfig::from(time(rng));
    config.enabled(mode.is_enabled()).into()
}

pub(crate) fn retry(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    let setters: &[Setter<RetryConfig>] = &[
        |config, rng| config.attempts(rng.pick([1, 2, 3, 5, 20])),
        |config, rng| config.base_delay(rng.pick([3, 20, 250, 900]) * MS),
        |config, rng| config.max_delay(time(rng)),
        |config, rng| config.factor(count(rng)),
        |config, rng| config.jitter(rng.pick([Jitter::None, Jitter::Equal, Jitter::Decorrelated])),
        |config, rng| config.max_elapsed(10 * time(rng)),
        |config, rng| config.ready_max(time(rng)),
        |config, _| config.nested(Nested::Retry),
        |config, rng| config.max_waiting(count(rng)),
        |config, _| config.retry_timeouts(false),
        |config, rng| config.budget_ratio(ratio(rng)),
        |config, rng| config.budget_floor(count(rng) - 1),
        |config, rng| config.budget_reserve(count(rng)),
    ];
    let base = RetryConfig::default().max_elapsed(60 * SECOND);
    let config = apply_some(base, setters, rng);
    config.enabled(mode.is_enabled()).into()
}

pub(crate) fn breaker(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    let setters: &[Setter<BreakerConfig>] = &[
        |config, rng| config.rule(rng.pick([Rule::Outage, Rule::Ratio, Rule::Textbook])),
        |config, rng| config.min_calls(count(rng)),
        |config, rng| config.failure_ratio(ratio(rng)),
        |config, rng| config.slow_ratio(ratio(rng)),
        |config, rng| config.slow_duration(time(rng)),
        |config, rng| config.window(window(rng)),
        |config, rng| config.consecutive_failures(NonZeroU32::new(count(rng))),
        |config, rng| config.open_base(time(rng)),
        |config, rng| config.open_max(time(rng)),
        |config, _| config.pushback(OnPushback::Trip),
        |config, rng| config.probes(rng.pick([1, 2, 3, 10])),
        |config, _| config.probe_successes(2),
        |config, rng| config.probe_lease(time(rng)),
        |config, rng| config.ramp(time(rng)),
        |config, rng| config.cancelled(Cancelled::FailureAfter(time(rng))),
        |config, _| config.overdue_factor(0),
        |config, rng| config.forget_failures(rng.chance(0.5)),
    ];
    let config = apply_some(BreakerConfig::default(), setters, rng);
    let config = config.trial(mode == Mode::DryRun);
    config.enabled(mode.is_enabled()).into()
}

pub(crate) fn bulkhead(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    let setters: &[Setter<BulkheadConfig>] = &[
        |config, rng| config.queue(count(rng) - 1),
        |config, rng| config.max_wait(time(rng)),
        |config, rng| config.order(Order::LifoUnderBacklog(ratio(rng))),
        |config, _| config.by_priority(true),
        |config, rng| config.backlog_wait(time(rng)),
        |config, _| config.adaptive(true),
        |config, rng| config.min_concurrency(count(rng)),
        |config, rng| config.retry_hint(time(rng)),
    ];
    let config = apply_some(BulkheadConfig::from(count(rng)), setters, rng);
    let config = config.trial(mode == Mode::DryRun);
    config.enabled(mode.is_enabled()).into()
}

pub(crate) fn rate(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    let setters: &[Setter<RateConfig>] = &[
        |config, rng| config.max_wait(time(rng)),
        |config, rng| config.queue(count(rng)),
    ];
    let config = apply_some(RateConfig::from(limit(rng)), setters, rng);
    let config = config.trial(mode == Mode::DryRun);
    config.enabled(mode.is_enabled()).into()
}

pub(crate) fn quota(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    let setters: &[Setter<QuotaConfig>] = &[
        |config, rng| config.max_wait(time(rng)),
        |config, rng| config.queue(count(rng)),
        |config, rng| config.clients(count(rng)),
    ];
    let config = apply_some(QuotaConfig::from(limit(rng)), setters, rng);
    config.enabled(mode.is_enabled()).into()
}

pub(crate) fn throttle(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    let setters: &[Setter<ThrottleConfig>] = &[
        |config, rng| config.accept_ratio(percent(rng.pick([80, 90, 100]))),
        |config, rng| config.max_rejected(ratio(rng)),
        |config, rng| config.window(rng.pick([1, 4, 30]) * SECOND),
    ];
    let base = ThrottleConfig::default().padding(count(rng));
    let config = apply_some(base, setters, rng);
    config.enabled(mode.is_enabled()).into()
}

pub(crate) fn hedge(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    let setters: &[Setter<HedgeConfig>] = &[
        |config, rng| config.share(ratio(rng)),
        |config, rng| config.min_delay(time(rng)),
        |config, rng| config.window(time(rng)),
    ];
    let base = HedgeConfig::default().min_calls(count(rng));
    let config = apply_some(base, setters, rng);
    config.enabled(mode.is_enabled()).into()
}

/// Leaves `hang` out, because that setting makes calls hang on purpose.
pub(crate) fn chaos(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    let setters: &[Setter<ChaosConfig>] = &[
        |config, rng| config.fail(ratio(rng)),
        |config, rng| config.lose_response(ratio(rng)),
        |config, rng| config.delay(ratio(rng)),
        |config, rng| config.delay_time(time(rng)),
        |config, rng| config.lasts(time(rng)),
    ];
    let base = ChaosConfig::default().seed(count(rng));
    let config = apply_some(base, setters, rng);
    config.enabled(mode.is_enabled()).into()
}

pub(crate) fn deadline(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    let total = if rng.chance(0.8) {
        time(rng)
    } else {
        Duration::MAX
    };
    let config = DeadlineConfig::default().total(total);
    config.enabled(mode.is_enabled()).into()
}

/// The store has room for all keys, or for none. Its choice of a result to evict has no seed.
pub(crate) fn cache(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    let setters: &[Setter<CacheConfig>] = &[
        |config, rng| config.early_refresh(rng.chance(0.5)),
        |config, rng| config.failure_pause(time(rng)),
        |config, rng| config.fetches_max(count(rng)),
        |config, rng| config.waiters_max(count(rng)),
        |config, rng| config.abandon_after(time(rng)),
    ];
    let store_setters: &[Setter<CacheConfig>] = &[
        |config, rng| config.stale_while_revalidate(time(rng)),
        |config, rng| config.stale_if_error(time(rng)),
        |config, rng| config.stale_if_error(time(rng)).soft_timeout(time(rng)),
    ];
    let base = if rng.chance(0.8) {
        apply_some(CacheConfig::default().ttl(time(rng)), store_setters, rng)
    } else {
        CacheConfig::default().entries(0)
    };
    let config = apply_some(base, setters, rng);
    config.enabled(mode.is_enabled()).into()
}

pub(crate) fn fallback(_: &mut SplitMix, mode: Mode) -> PartConfig {
    FallbackConfig::default().enabled(mode.is_enabled()).into()
}

/// A switch has no `enabled`. It has nothing to do if its feature is on for all users.
pub(crate) fn switch(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    if mode == Mode::Off {
        return SwitchConfig::from(true).into();
    }
    SwitchConfig::from(ratio(rng)).on(rng.chance(0.8)).into()
}

/// A balancer has no `enabled`.
pub(crate) fn balance(rng: &mut SplitMix, _: Mode) -> PartConfig {
    let setters: &[Setter<BalanceConfig>] = &[
        |config, rng| config.eject_after(rng.pick([1, 2, 3])),
        |config, rng| config.max_ejection(time(rng)),
        |config, rng| config.slow_start(time(rng)),
        |config, rng| config.weight(rng.pick(ENDPOINTS), count(rng)),
        |config, rng| config.weight(rng.pick(ENDPOINTS), 0),
    ];
    apply_some(BalanceConfig::default(), setters, rng).into()
}

pub(crate) fn idempotency(rng: &mut SplitMix, mode: Mode) -> PartConfig {
    let setters: &[Setter<IdempotencyConfig>] = &[
        |config, rng| config.lease(time(rng)),
        |config, rng| config.ceiling(time(rng)),
        |config, rng| config.retention(time(rng)),
        |config, _| config.on_lapse(OnLeaseExpired::TakeOver),
        |config, rng| config.duplicates(Duplicates::Wait { max: time(rng) }),
        |config, rng| config.waiters(count(rng) - 1),
        |config, rng| config.executions(count(rng)),
    ];
    let short = IdempotencyConfig::default().lease(2 * SECOND);
    let config = apply_some(short.ceiling(4 * SECOND), setters, rng);
    config.enabled(mode.is_enabled()).into()
}

/// Sets one setting to a random value.
type Setter<C> = fn(C, &mut SplitMix) -> C;

/// Applies about half of the setters, so that the other settings keep their defaults.
fn apply_some<C>(mut config: C, setters: &[Setter<C>], rng: &mut SplitMix) -> C {
    for set in setters {
        if rng.chance(0.5) {
            config = set(config, rng);
        }
    }
    config
}

/// Returns whole milliseconds from 3 ms to 30 s.
pub(crate) fn time(rng: &mut SplitMix) -> Duration {
    rng::count(rng.magnitude(2.0, 30_000.0)) * MS
}

/// Returns a number from 1 to 20.
pub(crate) fn count(rng: &mut SplitMix) -> u32 {
    rng::count(rng.magnitude(0.5, 20.0))
}

fn ratio(rng: &mut SplitMix) -> Ratio {
    percent(rng.pick([5, 20, 50, 90, 100]))
}

fn percent(percent: u8) -> Ratio {
    Ratio::percent(percent).unwrap()
}

fn limit(rng: &mut SplitMix) -> Rate {
    Rate::new(count(rng), rng.pick([20, 250, 900, 4_000, 30_000]) * MS)
}

fn window(rng: &mut SplitMix) -> Window {
    if rng.chance(0.5) {
        Window::Count { calls: count(rng) }
    } else {
        Window::Time {
            length: time(rng),
            buckets: 4,
        }
    }
}
