//! The layer that creates rate limits, and its handle.

use std::sync::Arc;
use std::time::Duration;

use tower::Layer;

use crate::context::Ambient;
use crate::error::{ConfigError, Kind};
use crate::layer::{DryRun, LayerControl, LayerStats, Validate, handle};
use crate::sync::{Lock, Settings, ShardedArc, Toggle};
use crate::telemetry::{Calls, Gauge, Labels, Metered};
use crate::time::{self, Instant};
use crate::value::{Name, Rate};

use super::bucket::Bucket;
use super::buckets::Buckets;
use super::health::Remote;
use super::policy::Limits;
use super::{NoReport, OneUnit, RateConfig, RateKey, RateLimit, Remaining, Sharing, Unkeyed};

/// The rejections that the layer can make.
const KINDS: [Kind; 3] = [Kind::RateLimited, Kind::CostTooHigh, Kind::DeadlineExceeded];

/// Creates [`RateLimit`] services.
///
/// The services of one layer and of its clones share their keys and metrics.
#[derive(Clone, Debug)]
pub struct RateLayer<K = Unkeyed, C = OneUnit, R = NoReport, X = Ambient> {
    shared: ShardedArc<Shared>,
    key: K,
    cost: C,
    report: R,
    context: X,
}

/// State that all services of one layer share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) settings: Settings<Current>,
    pub(super) buckets: Buckets,
    pub(super) waiting: Gauge,
    /// The number of queue slots in use.
    pub(super) slots_in_use: Lock<u32>,
    /// On if the server has another rate limit inside this one.
    pub(super) has_inner_limit: Toggle,
    /// Only for a limit that several processes share.
    pub(super) remote: Option<Arc<Remote>>,
    pub(super) dry_run: DryRun,
    calls: Calls,
}

/// The current settings, and the limits derived from them.
#[derive(Debug)]
pub(super) struct Current {
    pub(super) config: RateConfig,
    pub(super) limits: Arc<Limits>,
}

impl Metered for Shared {
    fn calls(&self) -> &Calls {
        &self.calls
    }
}

impl Shared {
    /// Returns the state of the limits of a bucket.
    pub(super) fn remaining(&self, bucket: &Bucket) -> Vec<Remaining> {
        bucket.remaining(&self.settings.get().limits, time::now())
    }

    fn set_dry_run(&self, is_on: bool) {
        if is_on {
            self.dry_run.prepare(self.calls.labels(), &KINDS);
        }
        self.dry_run.turn(is_on);
    }
}

impl RateLayer {
    /// Creates a layer that limits the calls to the service called `name`. Without a
    /// [key](Self::key), all calls share the limits.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn new(name: impl Into<Name>, config: impl Into<RateConfig>) -> Result<Self, ConfigError> {
        Self::build(name.into(), config.into(), None)
    }

    /// Creates a layer that shares its limits with all processes that have the same `name` and
    /// store. See [the page of this module](super#a-limit-for-several-processes).
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn shared(
        name: impl Into<Name>,
        config: impl Into<RateConfig>,
        sharing: Sharing,
    ) -> Result<Self, ConfigError> {
        sharing.validate()?;
        Self::build(name.into(), config.into(), Some(sharing))
    }

    fn build(
        name: Name,
        config: RateConfig,
        sharing: Option<Sharing>,
    ) -> Result<Self, ConfigError> {
        config.validate()?;
        let labels = Labels::new("rate", name);
        let limits = Arc::new(Limits::new(&config));
        let buckets = Buckets::new(time::now(), &limits, &labels);
        buckets.resize(config.keys, &labels);

        let shared = Shared {
            buckets,
            slots_in_use: Lock::new(0),
            has_inner_limit: Toggle::new(false),
            waiting: labels.gauge(
                "mainstay_rate_waiting",
                "Calls that wait for their rate limit.",
            ),
            remote: sharing.map(|sharing| Arc::new(Remote::new(sharing, &labels))),
            dry_run: DryRun::new(),
            calls: Calls::new(labels, &KINDS),
            settings: Settings::new(Current { config, limits }),
        };
        shared.set_dry_run(shared.settings.get().config.is_dry_run());
        Ok(Self {
            shared: ShardedArc::new(shared),
            key: Unkeyed,
            cost: OneUnit,
            report: NoReport,
            context: Ambient,
        })
    }
}

impl<K, C, R, X> RateLayer<K, C, R, X> {
    /// Gives each key limits of its own. `key` finds the key of a request; see
    /// [`FindKey`](super::FindKey).
    #[must_use]
    pub fn key<L>(self, key: L) -> RateLayer<L, C, R, X> {
        RateLayer {
            shared: self.shared,
            key,
            cost: self.cost,
            report: self.report,
            context: self.context,
        }
    }

    /// Computes the cost of each request in units; see [`Cost`](super::Cost). Default: one unit.
    #[must_use]
    pub fn cost<D>(self, cost: D) -> RateLayer<K, D, R, X> {
        RateLayer {
            shared: self.shared,
            key: self.key,
            cost,
            report: self.report,
            context: self.context,
        }
    }

    /// Adds the state of the limits to responses; see [`Report`](super::Report). Default: off.
    #[must_use]
    pub fn report<Q>(self, report: Q) -> RateLayer<K, C, Q, X> {
        RateLayer {
            shared: self.shared,
            key: self.key,
            cost: self.cost,
            report,
            context: self.context,
        }
    }

    /// Sets the context from which the layer reads deadlines.
    #[must_use]
    pub fn context<Y>(self, context: Y) -> RateLayer<K, C, R, Y> {
        RateLayer {
            shared: self.shared,
            key: self.key,
            cost: self.cost,
            report: self.report,
            context,
        }
    }

    /// Returns a handle that watches and controls all services of this layer.
    pub fn handle(&self) -> RateHandle {
        RateHandle {
            shared: self.shared.clone(),
        }
    }
}

impl<S, K: Clone, C: Clone, R: Clone, X: Clone> Layer<S> for RateLayer<K, C, R, X> {
    type Service = RateLimit<S, K, C, R, X>;

    fn layer(&self, inner: S) -> Self::Service {
        RateLimit {
            inner,
            shared: self.shared.clone(),
            key: self.key.clone(),
            cost: self.cost.clone(),
            report: self.report.clone(),
            context: self.context.clone(),
        }
    }
}

handle! {
    /// Watches and controls a [`RateLayer`] at runtime.
    pub struct RateHandle(ShardedArc<Shared>);

    /// Replaces the settings. Each key [keeps its used units](super#changing-the-limits), and
    /// waiting calls keep their times.
    pub fn reconfigure(RateConfig);
}

impl RateHandle {
    /// Returns the number of keys in the table, up to [`keys`](RateConfig::keys). Keys whose limits
    /// are full again are dropped as new keys come.
    pub fn keys(&self) -> usize {
        self.shared.buckets.keys()
    }

    /// Returns the state of each limit of a key, and costs nothing. `None` means the requests
    /// without a key.
    pub fn remaining(&self, key: Option<RateKey>) -> Vec<Remaining> {
        let limits = &self.shared.settings.get().limits;
        self.shared
            .remaining(&self.shared.buckets.peek(key, limits))
    }

    /// Makes this layer refund a call if an inner rate limit rejects it.
    pub(crate) fn set_has_inner_limit(&self) {
        self.shared.has_inner_limit.turn(true);
    }

    /// Returns the units that requests without a key can use now.
    fn units_without_key(&self) -> Option<u32> {
        self.remaining(None).iter().map(Remaining::units).min()
    }

    /// Returns the current settings and the number of keys.
    pub fn snapshot(&self) -> RateSnapshot {
        RateSnapshot {
            keys: self.keys(),
            config: self.config(),
        }
    }
}

impl LayerControl for RateHandle {
    type Config = RateConfig;

    const VALIDATE: Validate<RateConfig> = RateConfig::validate;

    fn labels(&self) -> &Labels {
        self.shared.calls.labels()
    }

    fn calls(&self) -> Option<&Calls> {
        Some(&self.shared.calls)
    }

    fn current(&self) -> RateConfig {
        self.shared.settings.get().config.clone()
    }

    fn apply(&self, config: RateConfig) {
        let shared = &self.shared;
        shared.buckets.resize(config.keys, self.labels());
        shared.set_dry_run(config.is_dry_run());
        let now = shared.buckets.nanos(time::now());
        let limits = Arc::new(shared.settings.get().limits.change(&config, now));
        shared.settings.set(Current { config, limits });
    }

    fn is_evictable(&self, _: Duration, now: Instant) -> bool {
        let limits = &self.shared.settings.get().limits;
        // The usage recorded in a dry run must not keep this stack from being evicted for another
        // key.
        self.shared.dry_run.is_on() || self.shared.buckets.are_idle(limits, now)
    }

    fn is_degraded(&self) -> bool {
        // A key that has used up its limit affects no other caller.
        let config = self.config();
        config.enabled && !config.trial && self.units_without_key() == Some(0)
    }

    fn dry_run(&self) -> Option<&DryRun> {
        Some(&self.shared.dry_run)
    }

    fn stats(&self, now: Instant) -> Option<LayerStats> {
        let RateSnapshot { keys, config } = self.snapshot();
        let limits: Vec<_> = config.limits.iter().map(Rate::to_string).collect();
        let left = self.units_without_key();
        let state = match left.unwrap_or(0) {
            units if keys == 0 => format!("{units} left"),
            _ => format!("for each key; keys: {keys}"),
        };
        let (without_key, lacks_keys) = self.shared.buckets.without_key.count_and_is_recent(now);
        let (table_full, is_full) = self.shared.buckets.table_full.count_and_is_recent(now);
        let layer_stats =
            LayerStats::new("rate limit", format!("{}, {state}", limits.join(" and ")))
                .note(
                    lacks_keys,
                    format_args!("; calls without a key: {without_key}"),
                )
                .note(
                    is_full,
                    format_args!("; table of keys full, calls without room: {table_full}"),
                )
                .note(!config.enabled, "; off: no limit")
                .note(config.is_dry_run(), "; in trial: not enforced")
                .value("remaining", left)
                .value("calls_without_key", without_key)
                .value("calls_without_room", table_full);
        Some(layer_stats.value("keys", u64::try_from(keys).ok()))
    }
}

/// The state of a rate limit, returned by [`RateHandle::snapshot`].
#[derive(Clone, Debug)]
pub struct RateSnapshot {
    keys: usize,
    config: RateConfig,
}

impl RateSnapshot {
    /// Returns the number of keys in the table.
    pub fn keys(&self) -> usize {
        self.keys
    }

    /// Returns the settings.
    pub fn config(&self) -> &RateConfig {
        &self.config
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use tower::{BoxError, ServiceExt as _, service_fn};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stats_show_recent_missing_keys_and_a_full_table() {
        let config = RateConfig::from(Rate::per_day(9)).keys(1);
        let layer = RateLayer::new("desk", config).unwrap();
        let layer = layer.key(|key: &Option<u8>| key.map(|key| RateKey::of(&key)));
        let service = layer.layer(service_fn(async |_| Ok::<_, BoxError>(())));
        let text = || layer.handle().stats(time::now()).unwrap().text;
        service.clone().oneshot(Some(1)).await.unwrap();
        assert!(text().ends_with("keys: 1"), "{}", text());
        for key in [None, Some(2), Some(3)] {
            service.clone().oneshot(key).await.unwrap();
        }
        let notes = "; calls without a key: 1; table of keys full, calls without room: 2";
        assert!(text().ends_with(notes), "{}", text());
        tokio::time::advance(Duration::from_mins(10)).await;
        assert!(text().ends_with("keys: 1"), "{}", text());
    }
}
