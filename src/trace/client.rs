//! The client layer: sends a trace context with each call.

use std::sync::Arc;
use std::task::{Context, Poll};

use tower::{Layer, Service};

use crate::context::{Carrier, recorded_span_context};
use crate::telemetry::{self, Labels};
use crate::value::{Name, Rng};

use super::normalize::normalize;
use super::origin::{Origin, OriginCounters};
use super::{Always, Baggage, Sampler, TraceContext, TraceHandle, TraceState, policy};

/// Makes [`TraceClient`] services.
///
/// The services of one layer and of its clones share their metrics.
#[derive(Clone, Debug)]
#[must_use]
pub struct TraceClientLayer<M = Always> {
    shared: Arc<Shared>,
    sampler: M,
}

/// State that the services of one layer share.
#[derive(Clone, Debug)]
struct Shared {
    handle: TraceHandle,
    counters: OriginCounters,
    rng: Rng,
    carries_baggage: bool,
    writer: Writer,
}

impl TraceClientLayer {
    /// Creates a layer that sends a child of the current trace context with each call. `name`
    /// identifies the called service.
    pub fn new(name: impl Into<Name>) -> Self {
        let labels = Labels::new("trace_client", name.into());
        let origins = [
            Origin::Attached,
            Origin::Current,
            Origin::Minted,
            Origin::Continued,
            Origin::Malformed,
        ];
        let shared = Shared {
            counters: OriginCounters::new(&labels, &origins),
            rng: Rng::thread(),
            carries_baggage: false,
            writer: Writer::Own,
            handle: TraceHandle::new(labels),
        };
        Self {
            shared: Arc::new(shared),
            sampler: Always,
        }
    }
}

impl<M> TraceClientLayer<M> {
    /// Sets the sampler, which decides whether a trace that starts here is sampled. Default: every
    /// trace is sampled, as with [`Always`].
    pub fn sampler<N>(self, sampler: N) -> TraceClientLayer<N> {
        TraceClientLayer {
            shared: self.shared,
            sampler,
        }
    }

    /// Sets the source of random ids. Default: [`Rng::thread`].
    pub fn rng(mut self, rng: Rng) -> Self {
        Arc::make_mut(&mut self.shared).rng = rng;
        self
    }

    /// Sets whether the layer sends W3C Baggage. Default: `false`, which leaves the baggage field
    /// unchanged. [`Writer::Other`] also leaves it unchanged.
    ///
    /// If `true`, the baggage field of the request is replaced by the attached baggage, or else by
    /// the task's:
    ///
    /// - Empty attached baggage removes the field.
    /// - If there is no attached baggage and the task's is empty, the field stays unchanged.
    pub fn baggage(mut self, carried: bool) -> Self {
        Arc::make_mut(&mut self.shared).carries_baggage = carried;
        self
    }

    /// Sets which layer writes the context, and how. Default: [`Writer::Own`], a child for each
    /// call. Use [`Writer::Forward`] for a service without spans that is between services with
    /// spans.
    pub fn writer(mut self, writer: Writer) -> Self {
        Arc::make_mut(&mut self.shared).writer = writer;
        self
    }

    /// Returns a handle that turns all services of this layer on and off.
    pub fn handle(&self) -> TraceHandle {
        self.shared.handle.clone()
    }
}

impl<S, M: Clone> Layer<S> for TraceClientLayer<M> {
    type Service = TraceClient<S, M>;

    fn layer(&self, inner: S) -> Self::Service {
        TraceClient {
            inner,
            shared: Arc::clone(&self.shared),
            sampler: self.sampler.clone(),
        }
    }
}

/// Selects the layer that writes the trace context of outgoing requests. Only one layer may write
/// it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Writer {
    /// This layer writes a child for each call: the same trace id and a new span id. The default.
    #[default]
    Own,
    /// This layer writes the parent unchanged. Use it for a service without spans that is between
    /// services with spans.
    ///
    /// The callee's span is then recorded under the span of this service's caller. With a child,
    /// its parent would be a span that no service recorded, and the tree would be cut there. All
    /// calls and attempts for one request have the same parent.
    Forward,
    /// An outer layer has written the context, for example an OpenTelemetry layer. This layer makes
    /// the fields canonical and starts no trace.
    ///
    /// It is a setting because the layer cannot detect it: a header that another layer wrote looks
    /// like one that was received and forwarded.
    Other,
}

/// Writes a trace context to each outgoing call; made by [`TraceClientLayer`].
#[derive(Clone, Debug)]
pub struct TraceClient<S, M = Always> {
    inner: S,
    shared: Arc<Shared>,
    sampler: M,
}

impl<S, M> TraceClient<S, M> {
    crate::layer::accessors!();
}

impl<S, Req, M> Service<Req> for TraceClient<S, M>
where
    S: Service<Req>,
    Req: Carrier,
    M: Sampler,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Req) -> Self::Future {
        if self.shared.handle.is_on() {
            match self.shared.writer {
                Writer::Own | Writer::Forward => self.write_context(&mut request),
                Writer::Other => normalize(&mut request, TraceState::LIMIT, &self.shared.counters),
            }
        }
        self.inner.call(request)
    }
}

impl<S, M: Sampler> TraceClient<S, M> {
    fn write_context<Req: Carrier>(&self, request: &mut Req) {
        let shared = &self.shared;
        let forwards = shared.writer == Writer::Forward;
        let attached = request.attached::<TraceContext>();
        // A recorded span is the callee's parent. A child of it would have an id that no span has.
        let span = recorded_span_context()
            .filter(|span| attached.is_none_or(|context| context.trace_id() == span.trace_id()));
        let (call, origin) = if let Some(span) = span {
            (span, Origin::Current)
        } else if let Some(context) = attached {
            let call = if forwards {
                context.clone()
            } else {
                context.child(&shared.rng)
            };
            (call, Origin::Attached)
        } else if let Some(call) = self.context_of_task() {
            (call, Origin::Current)
        } else {
            let root = policy::root(&self.sampler, None, &shared.rng);
            // Attach the new trace, so that inner layers stay in it.
            request.attach(root.clone());
            (root, Origin::Minted)
        };
        shared.counters.count(origin);
        let id_field = if forwards { "parent_id" } else { "span_id" };
        // A span with only `trace_id` belongs to a whole request or task. A text log would append
        // the id to it for each attempt, and a call with another trace would replace its id.
        telemetry::record(
            [("trace_id", &call.trace_id()), (id_field, &call.span_id())],
            Some(id_field),
        );
        call.inject_unique(request);
        if shared.carries_baggage {
            let current = || Some(Baggage::current()).filter(|baggage| !baggage.is_empty());
            let attached = request.attached::<Baggage>().cloned();
            if let Some(baggage) = attached.or_else(current) {
                baggage.inject(request);
            }
        }
    }

    /// Returns the context to send if the task has a current one.
    fn context_of_task(&self) -> Option<TraceContext> {
        if self.shared.writer == Writer::Forward {
            return TraceContext::current();
        }
        TraceContext::child_of_current(&self.shared.rng)
    }
}
