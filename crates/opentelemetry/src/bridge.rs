//! Converts between mainstay's trace context and OpenTelemetry's.
//!
//! OpenTelemetry's types have level 1 of W3C Trace Context. They lose the random flag, and reject
//! some keys of a `tracestate`. So the received context is kept beside the span, and supplies both.

use mainstay::context::{SpanBridge, SpanId, TraceContext, TraceFlags, TraceId, TraceState};
use opentelemetry::Context;
use opentelemetry::trace::{self as otel, SpanContext, TraceContextExt as _};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

/// Makes OpenTelemetry's innermost span the [current](TraceContext::current) trace context, in the
/// whole process. Sagas and the outbox then continue the trace.
///
/// The layers of this crate call it. Call it yourself in a process that has none of them.
pub fn install() {
    Bridge.install();
}

struct Bridge;

impl SpanBridge for Bridge {
    fn current(&self) -> Option<TraceContext> {
        Context::map_current(from_otel)
    }

    fn set_parent(&self, span: &Span, parent: &TraceContext) {
        // It fails if OpenTelemetry does not see the span. The caller's scope still has the trace.
        let _ = span.set_parent(child_of(parent));
    }
}

/// The context from which this process continued or started a trace. Spans inherit it.
struct Received {
    context: TraceContext,
    /// The state that OpenTelemetry got. A sampler may change that of a span.
    given: otel::TraceState,
}

/// Returns the context in which a span starts as a child of `parent`.
pub(crate) fn child_of(parent: &TraceContext) -> Context {
    let is_valid = |member: &(&str, &str)| otel::TraceState::from_key_value([*member]).is_ok();
    let members = parent.state().iter().filter(is_valid);
    let given = otel::TraceState::from_key_value(members).unwrap_or_default();
    let remote = SpanContext::new(
        otel::TraceId::from_bytes(parent.trace_id().to_bytes()),
        otel::SpanId::from_bytes(parent.span_id().to_bytes()),
        otel::TraceFlags::default().with_sampled(parent.flags().is_sampled()),
        true,
        given.clone(),
    );
    let context = parent.clone();
    Context::new()
        .with_remote_span_context(remote)
        .with_value(Received { context, given })
}

/// Returns the context in which a span starts a trace of its own, with the state of `root`.
pub(crate) fn in_place_of(root: &TraceContext) -> Context {
    Context::new().with_value(Received {
        context: root.clone(),
        given: otel::TraceState::NONE,
    })
}

/// Returns the context of the span of `context`, if it has one with valid ids.
pub(crate) fn from_otel(context: &Context) -> Option<TraceContext> {
    let span = context.span();
    let span = span.span_context();
    let trace_id = TraceId::from_bytes(span.trace_id().to_bytes())?;
    let span_id = SpanId::from_bytes(span.span_id().to_bytes())?;
    let received = context.get::<Received>();
    let same_trace = received.filter(|it| it.context.trace_id() == trace_id);
    let flags = same_trace.map_or_else(TraceFlags::default, |it| it.context.flags());
    let state = match same_trace.or(received.filter(|it| it.context.is_root())) {
        Some(it) if it.given == *span.trace_state() => it.context.state().clone(),
        _ => TraceState::parse(span.trace_state().header().as_bytes()).unwrap_or_default(),
    };
    let flags = flags.sampled(span.is_sampled());
    Some(TraceContext::new(trace_id, span_id, flags).with_state(state))
}
