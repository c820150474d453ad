//! The state of one layer of a stack.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Serialize, Serializer};
use serde_json::{Value, to_value};

use crate::breaker::{BreakerHandle, Cause, State};
use crate::bulkhead::BulkheadHandle;
use crate::error::config::present_name;
use crate::retry::{RetryHandle, Stop};
use crate::stack::Part;
use crate::time::Instant;
use crate::trace::TraceHandle;

use super::limits::ClientLimit;
use super::optional::{Executions, Leadership, executions, leadership};
use super::text::Age;

#[derive(Debug, Serialize)]
pub(super) struct PartView {
    pub(super) kind: &'static str,
    pub(super) degraded: bool,
    #[serde(flatten)]
    pub(super) figures: Figures,
    /// As they stand in settings files. Null for the stacks of single keys.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub(super) settings: Value,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum Figures {
    Breaker(Circuit),
    Bulkhead(Permits),
    Retry(Retries),
    Limit(ClientLimit),
    Idempotency(Executions),
    Leader(Leadership),
    Trace(Switch),
    None {},
}

/// The figures of a breaker.
#[derive(Debug, Serialize)]
pub(super) struct Circuit {
    #[serde(serialize_with = "label")]
    state: State,
    /// The last time at which it began or stopped rejecting calls.
    #[serde(rename = "turned_seconds_ago")]
    turned: Option<Age>,
    calls: u64,
    failures: u64,
    slow: u64,
    last_cause: Option<&'static str>,
    failed_probations: u32,
}

/// The figures of a bulkhead.
#[derive(Debug, Serialize)]
pub(super) struct Permits {
    in_flight: u32,
    limit: u32,
    waiting: u32,
    #[serde(skip)]
    is_enabled: bool,
}

/// The figures of a retry since its layer was made.
#[derive(Debug, Serialize)]
pub(super) struct Retries {
    retries: u64,
    /// Calls that were not retried, by reason.
    stops: BTreeMap<&'static str, u64>,
}

/// Whether a layer without figures is on. The settings have it too, if it is off.
#[derive(Debug, Serialize)]
pub(super) struct Switch {
    #[serde(skip)]
    is_enabled: bool,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "the signature that serde calls"
)]
fn label<S: Serializer>(state: &State, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(state.label())
}

impl Figures {
    /// Returns the name of the figures on the page.
    pub(super) const fn label(&self) -> Option<&'static str> {
        match self {
            Self::Breaker(_) => Some("circuit"),
            Self::Bulkhead(_) => Some("in flight"),
            Self::Retry(_) => Some("retries"),
            Self::Limit(limit) => Some(limit.label()),
            Self::Idempotency(_) => Some("requests"),
            Self::Leader(_) => Some("leader"),
            Self::Trace(_) => Some("trace"),
            Self::None {} => None,
        }
    }

    /// Returns true if there are recent calls.
    pub(super) const fn has_calls(&self) -> bool {
        match self {
            Self::Breaker(circuit) => circuit.calls > 0,
            Self::Bulkhead(permits) => permits.in_flight > 0,
            Self::Idempotency(executions) => executions.has_calls(),
            Self::Retry(_) | Self::Limit(_) | Self::Leader(_) | Self::Trace(_) | Self::None {} => {
                false
            }
        }
    }
}

impl Figures {
    fn of_optional(part: &Part) -> Self {
        let executions = executions(part).map(Self::Idempotency);
        let figures = executions.or_else(|| leadership(part).map(Self::Leader));
        let figures = figures.or_else(|| ClientLimit::of(part).map(Self::Limit));
        figures.unwrap_or(Self::None {})
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Breaker(circuit) => circuit.fmt(f),
            Self::Bulkhead(permits) => permits.fmt(f),
            Self::Retry(retries) => retries.fmt(f),
            Self::Limit(limit) => limit.fmt(f),
            Self::Idempotency(executions) => executions.fmt(f),
            Self::Leader(leadership) => leadership.fmt(f),
            Self::Trace(trace) => trace.fmt(f),
            Self::None {} => Ok(()),
        }
    }
}

impl PartView {
    pub(super) fn new(part: &Part, now: Instant) -> Self {
        let figures = match part {
            Part::Breaker(breaker) => Figures::Breaker(Circuit::new(breaker, now)),
            Part::Bulkhead(bulkhead) => Figures::Bulkhead(Permits::new(bulkhead)),
            Part::Retry(retry) => Figures::Retry(Retries::new(retry)),
            Part::Trace(trace) => Figures::Trace(Switch::new(trace)),
            _ => Figures::of_optional(part),
        };
        Self {
            kind: part.kind(),
            degraded: is_degraded(part),
            figures,
            settings: Value::Null,
        }
    }

    pub(super) fn with_settings(mut self, part: &Part) -> Self {
        // A table with one key: the kind of the layer.
        let mut settings = to_value(part.config()).unwrap_or_default();
        let settings = settings.get_mut(self.kind).map(Value::take);
        self.settings = settings.map(with_present_names).unwrap_or_default();
        self
    }
}

/// Replaces the former names that the configs are written with.
fn with_present_names(settings: Value) -> Value {
    let Value::Object(fields) = settings else {
        return settings;
    };
    let fields = fields.into_iter();
    let renamed = fields.map(|(name, value)| (present_name(&name).to_owned(), value));
    Value::Object(renamed.collect())
}

/// Returns true if the layer cannot admit the next call at once.
pub(super) fn is_degraded(part: &Part) -> bool {
    match part {
        Part::Breaker(breaker) => !breaker.state().admits(),
        Part::Bulkhead(bulkhead) => Permits::new(bulkhead).is_full(),
        Part::Throttle(_) | Part::Quota(_) => {
            ClientLimit::of(part).is_some_and(|limit| limit.is_limiting())
        }
        _ => executions(part).is_some_and(|executions| executions.is_full),
    }
}

impl Circuit {
    fn new(breaker: &BreakerHandle, now: Instant) -> Self {
        let snapshot = breaker.snapshot();
        Self {
            state: snapshot.state(),
            turned: breaker.turned().map(|turned| Age::since(turned, now)),
            calls: snapshot.calls(),
            failures: snapshot.failures(),
            slow: snapshot.slow(),
            last_cause: snapshot.last_cause().map(Cause::label),
            failed_probations: snapshot.failed_probations(),
        }
    }
}

impl fmt::Display for Circuit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.state {
            State::Closed => "closed",
            // An open circuit is half-open for moments, again and again.
            State::Open | State::HalfOpen => "open",
            State::ForcedOpen => "forced open",
            State::Disabled => "disabled",
        })?;
        if let (false, Some(turned)) = (self.state.admits(), self.turned) {
            write!(f, " for {turned}")?;
        }
        if self.calls > 0 {
            write!(f, ", {} of {} calls failed", self.failures, self.calls)?;
        }
        if self.slow > 0 {
            write!(f, ", {} slow", self.slow)?;
        }
        if self.failed_probations > 0 {
            write!(f, "; failed probes since: {}", self.failed_probations)?;
        }
        Ok(())
    }
}

impl Permits {
    fn new(bulkhead: &BulkheadHandle) -> Self {
        let snapshot = bulkhead.snapshot();
        Self {
            in_flight: snapshot.in_flight(),
            limit: snapshot.limit(),
            waiting: snapshot.waiting(),
            is_enabled: snapshot.config().enabled,
        }
    }

    const fn is_full(&self) -> bool {
        self.is_enabled && self.in_flight >= self.limit
    }
}

impl fmt::Display for Permits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.in_flight, self.limit)?;
        if self.waiting > 0 {
            write!(f, ", {} waiting", self.waiting)?;
        }
        if !self.is_enabled {
            f.write_str("; off: no limit")?;
        }
        Ok(())
    }
}

impl Switch {
    fn new(trace: &TraceHandle) -> Self {
        Self {
            is_enabled: trace.config().enabled,
        }
    }
}

impl fmt::Display for Switch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_enabled { "on" } else { "off" })
    }
}

impl Retries {
    fn new(retry: &RetryHandle) -> Self {
        let snapshot = retry.snapshot();
        let stops = Stop::ALL.map(|stop| (stop.label(), snapshot.stops(stop)));
        Self {
            retries: snapshot.further_attempts(),
            stops: stops.into_iter().filter(|(_, calls)| *calls > 0).collect(),
        }
    }
}

impl fmt::Display for Retries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.retries)?;
        match self.stops.get(Stop::Budget.label()) {
            Some(calls) => write!(f, " ({calls} denied by the budget)"),
            None => Ok(()),
        }
    }
}
