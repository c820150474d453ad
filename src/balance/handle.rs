//! The handle of a balancer, and its row on the status page.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::error::ConfigError;
use crate::layer::{LayerControl, LayerStats, Stat, Validate, handle};
use crate::telemetry::{Calls, Labels};
use crate::time::{self, Instant};

use super::BalanceConfig;
use super::member::Member;
use super::policy::Policy;
use super::pool::{Pool, Shared};

handle! {
    /// Watches and controls a balancer at runtime.
    pub struct BalanceHandle(Arc<Shared>);

    /// Replaces the settings. The endpoints keep their state.
    pub fn reconfigure(BalanceConfig);
}

impl BalanceHandle {
    pub(super) fn of<E>(pool: &Pool<E>) -> Self {
        let shared = Arc::clone(&pool.shared);
        Self { shared }
    }

    /// Returns the current state of each endpoint, in the order of the list.
    pub fn snapshot(&self) -> Vec<EndpointSnapshot> {
        self.shared.change(Policy::expire);
        let now = time::now();
        let state = self.shared.state.lock();
        let (policy, all_stats) = (&state.policy, &state.stats.each);
        let each = policy
            .members
            .iter()
            .zip(all_stats)
            .map(|(member, endpoint_stats)| {
                let slowness = member.averages(policy.moment(now)).slowness;
                EndpointSnapshot {
                    name: Arc::clone(&member.listing.name),
                    tier: member.listing.tier,
                    weight: member.weight,
                    is_ejected: member.is_ejected() || member.check_state.is_excluded,
                    check_error: member.check_state.failure.clone(),
                    in_flight: member.open_calls(),
                    calls: endpoint_stats.calls,
                    failures: endpoint_stats.failures,
                    latency: slowness * policy.latency(member.listing.tier),
                }
            });
        each.collect()
    }
}

impl LayerControl for BalanceHandle {
    type Config = BalanceConfig;

    const VALIDATE: Validate<BalanceConfig> = BalanceConfig::validate;

    fn labels(&self) -> &Labels {
        self.shared.calls.labels()
    }

    fn calls(&self) -> Option<&Calls> {
        Some(&self.shared.calls)
    }

    fn current(&self) -> BalanceConfig {
        self.shared.state.lock().policy.config.clone()
    }

    fn check(&self, config: &BalanceConfig) -> Result<(), ConfigError> {
        self.shared.check(config)
    }

    fn apply(&self, config: BalanceConfig) {
        self.shared.apply(config);
    }

    fn is_evictable(&self, _: Duration, _: Instant) -> bool {
        let is_idle = |member: &Member| member.open_calls() == 0;
        self.shared.state.lock().policy.members.iter().all(is_idle)
    }

    fn is_degraded(&self) -> bool {
        self.shared.change(Policy::expire);
        let members = &self.shared.state.lock().policy.members;
        let is_unavailable =
            |it: &Member| (it.is_ejected() || it.check_state.failure.is_some()) && it.weight > 0;
        members.is_empty() || members.iter().any(is_unavailable)
    }

    fn stats(&self, _: Instant) -> Option<LayerStats> {
        let endpoints = self.snapshot();
        let state = self.shared.state.lock();
        let (lookup_error, config) = (state.lookup_error.clone(), state.policy.config.clone());
        drop(state);
        let serving = endpoints.iter().filter(|it| !it.is_ejected).count();
        let rows: Vec<_> = endpoints.iter().map(EndpointSnapshot::stats_row).collect();
        let text = format!("{serving} of {} serving", endpoints.len());
        let error = lookup_error.as_deref().unwrap_or_default();
        let mut layer_stats = LayerStats::new("endpoints", text)
            .note(lookup_error.is_some(), format_args!("; lookup of {error}"))
            .value("endpoints", rows)
            .value("lookup_error", lookup_error);
        layer_stats.details = endpoints.iter().map(ToString::to_string).collect();
        let unknown = config.unknown_weights(endpoints.iter().map(EndpointSnapshot::name));
        let unknown = unknown.map(|(name, _)| format!("{name:?} has a weight, but is not listed"));
        layer_stats.details.extend(unknown);
        Some(layer_stats)
    }
}

/// The state of one endpoint, returned by [`BalanceHandle::snapshot`]. It prints as one line.
#[derive(Clone, Debug)]
pub struct EndpointSnapshot {
    name: Arc<str>,
    tier: u8,
    weight: u32,
    is_ejected: bool,
    check_error: Option<Arc<str>>,
    in_flight: u32,
    calls: u64,
    failures: u64,
    /// The endpoint's estimated mean latency, in seconds.
    latency: f64,
}

impl EndpointSnapshot {
    /// Returns the name of the endpoint.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the weight that applies.
    pub const fn weight(&self) -> u32 {
        self.weight
    }

    /// Returns true if the endpoint is ejected, by its calls or by its checks.
    pub const fn is_ejected(&self) -> bool {
        self.is_ejected
    }

    /// Returns the reason if the endpoint fails its [active checks](super::ActiveCheck).
    pub fn check_error(&self) -> Option<&str> {
        self.check_error.as_deref()
    }

    /// Returns the number of attempts that wait for their response, or whose body is being read.
    pub const fn in_flight(&self) -> u32 {
        self.in_flight
    }

    /// Returns the number of attempts that have ended.
    pub const fn calls(&self) -> u64 {
        self.calls
    }

    /// Returns the number of attempts that have failed or timed out, also after the response
    /// headers.
    pub const fn failures(&self) -> u64 {
        self.failures
    }

    fn stats_row(&self) -> BTreeMap<&'static str, Stat> {
        BTreeMap::from([
            ("name", self.name.to_string().into()),
            ("tier", u32::from(self.tier).into()),
            ("weight", self.weight.into()),
            ("ejected", self.is_ejected.into()),
            ("check_error", self.check_error().map(str::to_owned).into()),
            ("in_flight", self.in_flight.into()),
            ("calls", self.calls.into()),
            ("failures", self.failures.into()),
            ("latency_seconds", self.latency.into()),
        ])
    }
}

impl fmt::Display for EndpointSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_ejected {
            "ejected"
        } else {
            "serving"
        };
        write!(f, "{}: {state}, ", self.name)?;
        write!(f, "tier {}, weight {}, ", self.tier, self.weight)?;
        write!(f, "{} in flight, ", self.in_flight)?;
        write!(f, "{} of {} failed", self.failures, self.calls)?;
        if self.calls > self.failures {
            write!(f, ", {:.0} ms", self.latency * 1000.0)?;
        }
        if let Some(error) = &self.check_error {
            write!(f, "; check: {error}")?;
        }
        Ok(())
    }
}
