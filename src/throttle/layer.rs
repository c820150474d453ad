//! The throttle layer and its handle.

use std::time::Duration;

use tower::Layer;

use crate::classify::{ByError, Outcome};
use crate::error::{ConfigError, Kind};
use crate::layer::{LayerControl, LayerStats, Validate, handle};
use crate::sync::atomic::{AtomicU64, Ordering};
use crate::sync::{Lock, Sharded, ShardedArc, Toggle};
use crate::telemetry::{Calls, Labels, Metered};
use crate::time::{self, Instant};
use crate::value::{Name, Rng};

use super::policy::Policy;
use super::{Throttle, ThrottleConfig};

/// Creates [`Throttle`] services.
///
/// The services of one layer and of its clones share their window of calls.
#[derive(Clone, Debug)]
pub struct ThrottleLayer<K = ByError> {
    shared: ShardedArc<Shared>,
    rng: Rng,
    classify: K,
}

/// State that all services of one layer share.
#[derive(Debug)]
pub(super) struct Shared {
    policy: Lock<Policy>,
    /// This toggle and `may_reject` change only under the lock of the policy.
    enabled: Toggle,
    may_reject: Toggle,
    /// The total number of calls that were sent while the layer was on.
    began: Sharded<AtomicU64>,
    calls: Calls,
}

impl Metered for Shared {
    fn calls(&self) -> &Calls {
        &self.calls
    }

    fn explain(&self, _: Kind) -> String {
        let accept_ratio = self.policy.lock().config().accept_ratio;
        format!(
            "the service is overloaded, so some calls are not sent; it has accepted a smaller \
             share of the calls than `accept_ratio`, which is {accept_ratio}"
        )
    }
}

impl Shared {
    /// Decides at random whether a call may pass.
    pub(super) fn should_pass(&self, rng: &Rng) -> bool {
        if !self.may_reject.is_on() {
            return true;
        }
        rng.fraction() >= self.probability()
    }

    fn probability(&self) -> f64 {
        // Ordering: Relaxed suffices; a count that is slightly old changes the share only slightly.
        let began = self.began.iter().map(|count| count.load(Ordering::Relaxed));
        let (began, now) = (began.fold(0, u64::saturating_add), time::now());
        self.policy.lock().probability(began, now)
    }

    /// Records the start of a call that passes. Returns true if its end must be recorded.
    pub(super) fn begin(&self) -> bool {
        let is_counted = self.enabled.is_on();
        if is_counted {
            // Ordering: Relaxed suffices; see `probability`.
            self.began.mine().fetch_add(1, Ordering::Relaxed);
        }
        is_counted
    }

    pub(super) fn record_rejection(&self) {
        self.policy.lock().record_rejection();
    }

    /// Records the end of a call that passed.
    pub(super) fn record(&self, outcome: Outcome) {
        let now = time::now();
        let mut policy = self.policy.lock();
        policy.record(outcome, now);
        self.may_reject.turn(policy.may_reject());
    }
}

impl ThrottleLayer {
    /// Creates a layer that throttles calls to the service called `name`.
    ///
    /// Set a [classifier](Self::classify) that finds [overloads](crate::Failure::overload). The
    /// default classifier finds none.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn new(
        name: impl Into<Name>,
        config: impl Into<ThrottleConfig>,
    ) -> Result<Self, ConfigError> {
        let config = config.into();
        config.validate()?;
        let shared = Shared {
            enabled: Toggle::new(config.enabled),
            may_reject: Toggle::new(false),
            began: Sharded::new(AtomicU64::default),
            policy: Lock::new(Policy::new(config, time::now())),
            calls: Calls::new(Labels::new("throttle", name.into()), &[Kind::Throttled]),
        };
        Ok(Self {
            shared: ShardedArc::new(shared),
            rng: Rng::thread(),
            classify: ByError,
        })
    }
}

impl<K> ThrottleLayer<K> {
    /// Sets the classifier, which decides which results are overloads.
    #[must_use]
    pub fn classify<N>(self, classify: N) -> ThrottleLayer<N> {
        ThrottleLayer {
            shared: self.shared,
            rng: self.rng,
            classify,
        }
    }

    /// Sets the random source that chooses the rejected calls.
    #[must_use]
    pub fn rng(mut self, rng: Rng) -> Self {
        self.rng = rng;
        self
    }

    /// Returns a handle that watches and controls all services of this layer.
    pub fn handle(&self) -> ThrottleHandle {
        ThrottleHandle {
            shared: self.shared.clone(),
        }
    }
}

impl<S, K: Clone> Layer<S> for ThrottleLayer<K> {
    type Service = Throttle<S, K>;

    fn layer(&self, inner: S) -> Self::Service {
        Throttle {
            inner,
            shared: self.shared.clone(),
            rng: self.rng.clone(),
            classify: self.classify.clone(),
            passes: None,
        }
    }
}

handle! {
    /// Watches and controls a [`ThrottleLayer`] at runtime.
    pub struct ThrottleHandle(ShardedArc<Shared>);

    /// Replaces the settings. The counted calls stay.
    pub fn reconfigure(ThrottleConfig);
}

impl ThrottleHandle {
    /// Returns the current state.
    pub fn snapshot(&self) -> ThrottleSnapshot {
        ThrottleSnapshot {
            probability: self.shared.probability(),
        }
    }
}

impl LayerControl for ThrottleHandle {
    type Config = ThrottleConfig;

    const VALIDATE: Validate<ThrottleConfig> = ThrottleConfig::validate;

    fn labels(&self) -> &Labels {
        self.shared.calls.labels()
    }

    fn calls(&self) -> Option<&Calls> {
        Some(&self.shared.calls)
    }

    fn current(&self) -> ThrottleConfig {
        self.shared.policy.lock().config().clone()
    }

    fn apply(&self, config: ThrottleConfig) {
        let mut policy = self.shared.policy.lock();
        self.shared.enabled.turn(config.enabled);
        policy.reconfigure(config);
        self.shared.may_reject.turn(policy.may_reject());
    }

    fn is_evictable(&self, _: Duration, _: Instant) -> bool {
        self.shared.probability() <= 0.0
    }

    fn is_degraded(&self) -> bool {
        self.shared.probability() > 0.0
    }

    fn stats(&self, _: Instant) -> Option<LayerStats> {
        let share = self.shared.probability();
        let stats = LayerStats::new("throttle", format!("rejects {:.0} %", 100.0 * share));
        Some(stats.value("rejected_share", share))
    }
}

/// The state of a throttle, returned by [`ThrottleHandle::snapshot`].
#[derive(Clone, Debug)]
pub struct ThrottleSnapshot {
    probability: f64,
}

impl ThrottleSnapshot {
    /// Returns the probability that the next call is rejected.
    pub const fn probability(&self) -> f64 {
        self.probability
    }
}
