//! The chaos layer and its handle.

use std::fmt;
use std::time::Duration;

use tower::Layer;

use crate::error::{ConfigError, Kind};
use crate::layer::{FileOverrides, LayerControl, LayerStats, Validate, handle};
use crate::sync::{Lock, Settings, ShardedArc, Toggle};
use crate::telemetry::{Calls, Counter, Labels, Metered, event, warning};
use crate::time::{self, Age, Instant};
use crate::value::{Name, Ratio};

use super::policy::{Experiment, Fault};
use super::{Chaos, ChaosConfig};

/// Creates [`Chaos`] services. `M` makes the responses of the fault `respond`, and `P` selects
/// requests.
///
/// The services of one layer and of its clones share one sequence of faults.
#[derive(Clone)]
pub struct ChaosLayer<M = (), P = ()> {
    pub(super) shared: ShardedArc<Shared>,
    pub(super) response: M,
    pub(super) only: P,
}

/// State that all services of one layer share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) experiment: Settings<Experiment>,
    /// Turned off once a call has seen that the experiment is over, so that later calls read no
    /// clock. It changes only under the lock of `injected`.
    may_be_running: Toggle,
    injected: Lock<u64>,
    has_response: bool,
    file_overrides: FileOverrides<ChaosConfig>,
    calls: Calls,
    faults: [(Fault, Counter); 5],
}

impl Metered for Shared {
    fn calls(&self) -> &Calls {
        &self.calls
    }
}

impl Shared {
    /// Chooses and counts the fault of a call. Also returns the length of the delay, if the fault
    /// is one.
    pub(super) fn choose_fault(
        &self,
        is_selected: impl FnOnce() -> bool,
    ) -> Option<(Fault, Duration)> {
        if !self.may_be_running.is_on() {
            return None;
        }
        let (experiment, now) = (self.experiment.get(), time::now());
        if !experiment.is_running(now) {
            self.end(now);
            return None;
        }
        let chosen = is_selected().then(|| experiment.choose_fault())??;
        if let Some((_, counter)) = self.faults.iter().find(|(fault, _)| *fault == chosen.0) {
            counter.increment(1);
        }
        let mut injected = self.injected.lock();
        *injected = injected.saturating_add(1);
        Some(chosen)
    }

    fn end(&self, now: Instant) {
        let injected = self.injected.lock();
        // Another call may have ended the experiment first, or a new experiment may have started.
        if self.may_be_running.is_on() && !self.experiment.get().is_running(now) {
            self.may_be_running.turn(false);
            drop(injected);
            event(
                self.calls.labels(),
                "the injected faults have ended",
                format_args!("their time is over, so calls pass unchanged"),
            );
        }
    }

    fn set(&self, experiment: Experiment) {
        let _injected = self.injected.lock();
        self.may_be_running.turn(experiment.config.enabled);
        self.experiment.set(experiment);
    }
}

impl ChaosLayer {
    /// Creates a layer that injects faults into the calls of the service called `name`.
    ///
    /// # Errors
    /// If a setting is out of range, or if `respond` is above zero.
    pub fn new(name: impl Into<Name>, config: ChaosConfig) -> Result<Self, ConfigError> {
        Self::start(name.into(), config, (), false)
    }
}

impl<M> ChaosLayer<M> {
    /// Creates a layer that also has the fault [`respond`](ChaosConfig::respond). `response`
    /// returns a response of the inner service's type, such as a 503.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn with_response<Res>(
        name: impl Into<Name>,
        config: ChaosConfig,
        response: M,
    ) -> Result<Self, ConfigError>
    where
        M: Fn() -> Res,
    {
        Self::start(name.into(), config, response, true)
    }

    fn start(
        name: Name,
        config: ChaosConfig,
        response: M,
        has_response: bool,
    ) -> Result<Self, ConfigError> {
        config.validate()?;
        let labels = Labels::new("chaos", name);
        let counter = |fault: Fault| {
            let (text, extra_labels) = ("Injected faults, by kind.", [("fault", fault.label())]);
            let counter = labels.counter_by("mainstay_chaos_faults_total", text, &extra_labels);
            (fault, counter)
        };
        let shared = ShardedArc::new(Shared {
            experiment: Settings::new(Experiment::new(ChaosConfig::default(), time::now())),
            may_be_running: Toggle::new(false),
            injected: Lock::new(0),
            has_response,
            file_overrides: FileOverrides::new(
                |it| if it.enabled { Ratio::ONE } else { Ratio::ZERO },
            ),
            faults: Fault::ALL.map(counter),
            calls: Calls::new(labels, &[Kind::Injected]),
        });
        let handle = ChaosHandle { shared };
        handle.check(&config)?;
        handle.apply(config);
        Ok(Self {
            shared: handle.shared,
            response,
            only: (),
        })
    }
}

impl<M, P> ChaosLayer<M, P> {
    /// Injects faults only into the requests for which `only` returns true. It is a
    /// `Fn(&Request) -> bool`.
    #[must_use]
    pub fn only<N>(self, only: N) -> ChaosLayer<M, N> {
        ChaosLayer {
            shared: self.shared,
            response: self.response,
            only,
        }
    }

    /// Returns a handle that starts and stops the faults of all services of this layer.
    pub fn handle(&self) -> ChaosHandle {
        ChaosHandle {
            shared: self.shared.clone(),
        }
    }
}

impl<S, M: Clone, P: Clone> Layer<S> for ChaosLayer<M, P> {
    type Service = Chaos<S, M, P>;

    fn layer(&self, inner: S) -> Self::Service {
        Chaos {
            inner,
            layer: self.clone(),
        }
    }
}

impl<M, P> fmt::Debug for ChaosLayer<M, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ChaosLayer").field(&self.handle()).finish()
    }
}

handle! {
    /// Controls a [`ChaosLayer`] at runtime.
    pub struct ChaosHandle(ShardedArc<Shared>);

    /// Replaces the settings. The time of [`lasts`](ChaosConfig::lasts) and a seeded sequence start
    /// again.
    pub fn reconfigure(ChaosConfig);
}

impl LayerControl for ChaosHandle {
    type Config = ChaosConfig;

    const VALIDATE: Validate<ChaosConfig> = ChaosConfig::validate;

    fn labels(&self) -> &Labels {
        self.shared.calls.labels()
    }

    fn calls(&self) -> Option<&Calls> {
        Some(&self.shared.calls)
    }

    fn current(&self) -> ChaosConfig {
        self.shared.experiment.get().config.clone()
    }

    fn check(&self, config: &ChaosConfig) -> Result<(), ConfigError> {
        if config.respond > Ratio::ZERO && !self.shared.has_response {
            let allowed = "0, unless the layer is made with `ChaosLayer::with_response`";
            return Err(ConfigError::new("respond", config.respond, allowed));
        }
        Ok(())
    }

    fn apply(&self, config: ChaosConfig) {
        self.apply_since(config, time::now());
    }

    fn apply_since(&self, config: ChaosConfig, since: Instant) {
        let experiment = Experiment::new(config, since);
        if experiment.is_running(time::now()) {
            warning(
                self.labels(),
                "faults are injected",
                format_args!("{}", experiment.describe()),
            );
        }
        self.shared.set(experiment);
    }

    fn file_overrides(&self) -> Option<&FileOverrides<ChaosConfig>> {
        Some(&self.shared.file_overrides)
    }

    /// Makes this experiment end no later than that of `other`. Otherwise each new key would start
    /// its own experiment, and the faults would never end.
    fn join(&self, other: &Self) {
        let ends = other.shared.experiment.get().ends;
        let mut own = Experiment::clone(&self.shared.experiment.get());
        own.ends = time::sooner(own.ends, ends);
        self.shared.set(own);
    }

    fn is_evictable(&self, _: Duration, _: Instant) -> bool {
        true
    }

    fn is_degraded(&self) -> bool {
        self.shared.experiment.get().is_running(time::now())
    }

    fn stats(&self, now: Instant) -> Option<LayerStats> {
        let (experiment, injected) = (self.shared.experiment.get(), *self.shared.injected.lock());
        let is_running = experiment.is_running(now);
        let left = experiment.ends.filter(|_| is_running);
        let left = left.map(|ends| Age::since(now, ends));
        let text = match left {
            Some(left) => format!("injects faults for another {left}"),
            None if is_running => "injects faults".to_owned(),
            None if experiment.config.enabled => "ended".to_owned(),
            None => "off".to_owned(),
        };
        let stats = LayerStats::new("chaos", text)
            .note(injected > 0, format!("; injected {injected}"))
            .value("running", is_running)
            .value("injected", injected);
        Some(stats.value("seconds_left", left.map(|left| left.0.as_secs())))
    }
}
