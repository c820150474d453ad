//! The fallback layer and its handle.

use std::time::Duration;

use tower::Layer;

use crate::classify::ByError;
use crate::context::Degraded;
use crate::error::{Kind, Rejection};
use crate::layer::{LayerControl, LayerStats, Validate, handle};
use crate::sync::{Lock, Settings, ShardedArc, Toggle};
use crate::telemetry::{
    Calls, Cause, Counter, Labels, Metered, decided, fell_back, warning, without_secrets,
};
use crate::time::{self, Age, Instant};
use crate::value::Name;

use super::{Fallback, FallbackConfig};

/// Creates [`Fallback`] services. `A` is the source of the fallback's response, `K` the classifier,
/// and `R` the rule for [safe](super::Safe) requests.
#[derive(Clone, Debug)]
pub struct FallbackLayer<A, K = ByError, R = bool> {
    pub(crate) shared: ShardedArc<Shared>,
    pub(crate) answer: A,
    pub(crate) classify: K,
    pub(crate) safe: R,
}

/// State that all services of one layer share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(super) enabled: Toggle,
    /// The setting `shared_keys`.
    has_shared_keys: Settings<Option<bool>>,
    has_warned_of_key: Toggle,
    calls: Calls,
    responded: [(&'static str, Counter); 4],
    missed: [(&'static str, Counter); 2],
    totals: Lock<Totals>,
}

/// The counts for the status page.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    responded: u64,
    missed: u64,
    last_response: Option<Instant>,
}

impl Metered for Shared {
    fn calls(&self) -> &Calls {
        &self.calls
    }
}

impl Shared {
    fn new(name: Name) -> Self {
        let labels = Labels::new("fallback", name);
        let responded = |cause| {
            let text = "Calls that got the response of a fallback, by cause.";
            let counter = labels.counter_by("mainstay_fallbacks_total", text, &[("cause", cause)]);
            (cause, counter)
        };
        let missed = |why| {
            let text = "Failed calls that a fallback left to their callers, by reason.";
            let extra_labels = [("why", why)];
            let counter = labels.counter_by("mainstay_fallbacks_missed_total", text, &extra_labels);
            (why, counter)
        };
        Self {
            enabled: Toggle::new(true),
            has_shared_keys: Settings::new(None),
            has_warned_of_key: Toggle::new(false),
            responded: ["response", "error", "rejection", "switched_off"].map(responded),
            missed: ["may_have_run", "no_answer"].map(missed),
            totals: Lock::default(),
            calls: Calls::new(labels, &[Kind::DeadlineExceeded]),
        }
    }

    /// Counts a call that got the fallback's response instead of an error or a failed response.
    pub(super) fn count_fallback(&self, cause: &Degraded, was_error: bool) {
        let label = match cause.rejection().map(Rejection::kind) {
            Some(Kind::SwitchedOff) => "switched_off",
            Some(_) => "rejection",
            None if was_error => "error",
            None => "response",
        };
        fell_back(self.calls.labels(), label, || describe(cause));
        count(&self.responded, label);
        let now = time::now();
        let mut totals = self.totals.lock();
        totals.responded = totals.responded.saturating_add(1);
        totals.last_response = Some(now);
    }

    /// Returns true if the second service may get a keyed write. Warns once if the user has not
    /// decided, because a healthy day shows no other sign of the default.
    pub(super) fn shares_keys(&self) -> bool {
        let setting = **self.has_shared_keys.get();
        if setting.is_none() && self.has_warned_of_key.turn_on_first() {
            warning(
                self.calls.labels(),
                "a keyed write will not fail over",
                format_args!(
                    "a write that comes with an idempotency key never goes to the second service, \
                    and fails while the first is down. Set `shared_keys` to true if both services \
                    share their keys, and otherwise to false"
                ),
            );
        }
        setting == Some(true)
    }

    pub(super) fn count_miss(&self, why: &'static str) {
        decided(self.calls.labels(), "did not fall back", why);
        count(&self.missed, why);
        let mut totals = self.totals.lock();
        totals.missed = totals.missed.saturating_add(1);
    }
}

fn count(counters: &[(&str, Counter)], label: &str) {
    if let Some((_, counter)) = counters.iter().find(|(own, _)| *own == label) {
        counter.increment(1);
    }
}

/// Returns the failure that a fallback has replaced, without secrets.
fn describe(cause: &Degraded) -> String {
    match (cause.rejection(), cause.error()) {
        (Some(rejection), _) => Cause::Error(rejection).to_string(),
        (None, Some(error)) => without_secrets(error),
        (None, None) => Cause::Response(cause.code()).to_string(),
    }
}

impl<A> FallbackLayer<A> {
    /// Creates a layer for requests of any type. It responds with `answer` if the service `name`
    /// fails, or if an inner layer rejects the call.
    ///
    /// **Every request counts as safe,** as with [`ByClone`](crate::replay::ByClone). If some have
    /// an effect, set [`safe`](Self::safe).
    pub fn new(name: impl Into<Name>, answer: A) -> Self {
        Self {
            shared: ShardedArc::new(Shared::new(name.into())),
            answer,
            classify: ByError,
            safe: true,
        }
    }
}

impl<A, K, R> FallbackLayer<A, K, R> {
    /// Sets the classifier, which decides which results are failures.
    #[must_use]
    pub fn classify<N>(self, classify: N) -> FallbackLayer<A, N, R> {
        FallbackLayer {
            shared: self.shared,
            answer: self.answer,
            classify,
            safe: self.safe,
        }
    }

    /// Sets which requests are [safe](super::Safe). The others get the fallback's response only if
    /// they did not run.
    #[must_use]
    pub fn safe<N>(self, safe: N) -> FallbackLayer<A, K, N> {
        FallbackLayer {
            shared: self.shared,
            answer: self.answer,
            classify: self.classify,
            safe,
        }
    }

    /// Returns a handle that controls all services of this layer.
    pub fn handle(&self) -> FallbackHandle {
        FallbackHandle {
            shared: self.shared.clone(),
        }
    }
}

impl<S, A: Clone, K: Clone, R: Clone> Layer<S> for FallbackLayer<A, K, R> {
    type Service = Fallback<S, Self>;

    fn layer(&self, inner: S) -> Self::Service {
        Fallback {
            inner,
            layer: self.clone(),
        }
    }
}

handle! {
    /// Controls a [`FallbackLayer`] at runtime.
    pub struct FallbackHandle(ShardedArc<Shared>);

    /// Replaces the settings. They apply to new calls.
    pub fn reconfigure(FallbackConfig);
}

impl LayerControl for FallbackHandle {
    type Config = FallbackConfig;

    const VALIDATE: Validate<FallbackConfig> = |_| Ok(());

    fn labels(&self) -> &Labels {
        self.shared.calls.labels()
    }

    fn calls(&self) -> Option<&Calls> {
        Some(&self.shared.calls)
    }

    fn current(&self) -> FallbackConfig {
        FallbackConfig {
            enabled: self.shared.enabled.is_on(),
            shared_keys: **self.shared.has_shared_keys.get(),
        }
    }

    fn apply(&self, config: FallbackConfig) {
        self.shared.enabled.turn(config.enabled);
        self.shared.has_shared_keys.set(config.shared_keys);
    }

    fn is_evictable(&self, _: Duration, _: Instant) -> bool {
        true
    }

    /// The inner layers count the failures, so the status page already shows a failing service.
    fn is_degraded(&self) -> bool {
        false
    }

    fn stats(&self, now: Instant) -> Option<LayerStats> {
        let totals = *self.shared.totals.lock();
        let age = totals.last_response.map(|then| Age::since(then, now));
        let text = match age {
            _ if !self.shared.enabled.is_on() => "off".to_owned(),
            Some(age) => format!("answered {}, the last {age} ago", totals.responded),
            None => "not used so far".to_owned(),
        };
        let missed = format!("; not answered {}", totals.missed);
        let stats = LayerStats::new("fallback", text)
            .note(totals.missed > 0, missed)
            .value("answered", totals.responded)
            .value("missed", totals.missed);
        Some(stats.value("last_answer_age", age.map(|age| age.0.as_secs())))
    }
}
