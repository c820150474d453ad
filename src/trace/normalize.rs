//! The normalizing layer: makes trace fields canonical for another tracing system.

use std::sync::Arc;
use std::task::{Context, Poll};

use tower::{Layer, Service};

use crate::context::{Carrier, TRACEPARENT, TRACESTATE};
use crate::error::ConfigError;
use crate::telemetry::Labels;
use crate::value::Name;

use super::origin::{Origin, OriginCounters};
use super::{TraceContext, TraceHandle, TraceState, policy};

/// Makes [`NormalizeTrace`] services.
///
/// The services of one layer and of its clones share their metrics.
#[derive(Clone, Debug)]
#[must_use]
pub struct NormalizeTraceLayer {
    shared: Arc<Shared>,
}

/// State that the services of one layer share.
#[derive(Clone, Debug)]
struct Shared {
    handle: TraceHandle,
    counters: OriginCounters,
    state_bytes_max: usize,
}

impl NormalizeTraceLayer {
    /// Creates a layer. `name` identifies the service to which the requests are sent.
    pub fn new(name: impl Into<Name>) -> Self {
        let labels = Labels::new("trace_normalize", name.into());
        let shared = Shared {
            counters: OriginCounters::new(&labels, &[Origin::Continued, Origin::Malformed]),
            state_bytes_max: TraceState::LIMIT,
            handle: TraceHandle::new(labels),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Sets the longest `tracestate` to propagate, in bytes. A longer one is cut to whole members.
    /// Default: 8192. Range: at least 512.
    ///
    /// # Errors
    /// If `bytes` is below 512. Every system must propagate at least that much (W3C Trace Context
    /// level 2, §3.3.1.5).
    pub fn state_bytes_max(mut self, bytes: usize) -> Result<Self, ConfigError> {
        validate_state_bytes(bytes)?;
        Arc::make_mut(&mut self.shared).state_bytes_max = bytes;
        Ok(self)
    }

    /// Returns a handle that turns all services of this layer on and off.
    pub fn handle(&self) -> TraceHandle {
        self.shared.handle.clone()
    }
}

impl<S> Layer<S> for NormalizeTraceLayer {
    type Service = NormalizeTrace<S>;

    fn layer(&self, inner: S) -> Self::Service {
        NormalizeTrace {
            inner,
            shared: Arc::clone(&self.shared),
        }
    }
}

/// Makes the trace context of each request canonical, or removes it if it is not valid; made by
/// [`NormalizeTraceLayer`].
#[derive(Clone, Debug)]
pub struct NormalizeTrace<S> {
    inner: S,
    shared: Arc<Shared>,
}

impl<S> NormalizeTrace<S> {
    crate::layer::accessors!();
}

impl<S, Req> Service<Req> for NormalizeTrace<S>
where
    S: Service<Req>,
    Req: Carrier,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Req) -> Self::Future {
        let shared = &self.shared;
        if shared.handle.is_on() {
            normalize(&mut request, shared.state_bytes_max, &shared.counters);
        }
        self.inner.call(request)
    }
}

/// Leaves at most one `traceparent` and one `tracestate` field, in canonical form. It starts no
/// trace, and the parent span id stays unchanged.
pub(super) fn normalize<C: Carrier>(
    carrier: &mut C,
    state_bytes_max: usize,
    counters: &OriginCounters,
) {
    let extracted = TraceContext::read(carrier, state_bytes_max);
    counters.count_state(&extracted);
    if let Some(origin) = policy::origin(&extracted) {
        counters.count(origin);
    }
    match extracted.context {
        // Writing the same values again would allocate.
        Some(_) if extracted.is_canonical => {}
        Some(context) => context.inject(carrier),
        None => {
            carrier.remove(TRACEPARENT);
            carrier.remove(TRACESTATE);
        }
    }
}

/// Checks that the limit is at least the minimum that the standard requires every system to
/// propagate.
pub(super) fn validate_state_bytes(bytes: usize) -> Result<(), ConfigError> {
    if bytes < TraceState::LIMIT_MIN {
        return Err(ConfigError::new("state_bytes_max", bytes, "at least 512"));
    }
    Ok(())
}
