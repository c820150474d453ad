//! The span of an outgoing attempt.

use std::iter::successors;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll};

use http::{Request, Response};
use mainstay::StackError;
use mainstay::classify::Classify;
use mainstay::context::{CallContext as _, Carrier as _, TraceContext};
use mainstay::http::{ByStatus, RequestContext};
use mainstay::telemetry::without_secrets;
use tower::{Layer, Service};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

use crate::bridge;
use crate::conventions::{Protocol, Side};
use crate::future::{OpenSpan, ResponseFuture};

/// A chain of sources can be a cycle.
const CAUSES_MAX: usize = 16;

/// Makes [`ClientSpan`] services. A stack gets it from
/// [`opentelemetry`](crate::WithOpenTelemetry::opentelemetry).
///
/// Put it inside the retry and the timeout, and outside of `error::layer()`.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct ClientSpanLayer(());

impl ClientSpanLayer {
    /// Creates the layer, and calls [`install`](crate::install).
    pub fn new() -> Self {
        bridge::install();
        Self(())
    }
}

impl Default for ClientSpanLayer {
    fn default() -> Self {
        Self::new()
    }
}

impl<S> Layer<S> for ClientSpanLayer {
    type Service = ClientSpan<S>;

    fn layer(&self, inner: S) -> ClientSpan<S> {
        ClientSpan(inner)
    }
}

/// Runs each attempt in a span, and sends that span's context; made by [`ClientSpanLayer`].
#[derive(Clone, Debug)]
pub struct ClientSpan<S>(S);

impl<S, A, B> Service<Request<A>> for ClientSpan<S>
where
    S: Service<Request<A>, Response = Response<B>, Error: StackError + 'static>,
{
    type Response = Response<B>;
    type Error = S::Error;
    type Future = ResponseFuture<S::Future, S::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<A>) -> Self::Future {
        let protocol = Protocol::new(Side::Client, &request);
        let enclosing = tracing::Span::current().id();
        let span = tracing::info_span!(
            parent: enclosing.filter(|_| !protocol.is_detached()),
            "attempt",
            otel.name = protocol.name(&request),
            otel.kind = "client"
        );
        let resends = count_resends(&request);
        if resends > 0 {
            span.set_attribute("http.request.resend_count", i64::from(resends));
        }
        let deadline = RequestContext::default().deadline(&request);
        let span = OpenSpan::start(span, parent(&request), protocol, deadline, &mut request);
        ResponseFuture {
            inner: span.enter(|| self.0.call(request)),
            span: Some(span),
            describe,
        }
    }
}

/// Returns the `error.type` of an error, and its text with its causes if its type is known.
fn describe<E: StackError + 'static>(error: &E) -> (&'static str, String) {
    if let Some(rejection) = error.rejection() {
        return (rejection.kind().label(), String::new());
    }
    let read = Classify::<Response<()>, E>::read_client_error(&ByStatus, error);
    let causes = successors(read, |&cause| cause.source()).take(CAUSES_MAX);
    let texts: Vec<_> = causes.map(ToString::to_string).collect();
    ("transport", without_secrets(texts.join(": ")))
}

/// Returns the innermost span, unless another trace is attached to the request. Without either, it
/// returns the task's context.
fn parent<B>(request: &Request<B>) -> opentelemetry::Context {
    let current = opentelemetry::Context::current();
    let trace_id = bridge::from_otel(&current).map(|span| span.trace_id());
    let attached = request.attached::<TraceContext>();
    let attached = attached.filter(|it| !it.is_root() && Some(it.trace_id()) != trace_id);
    let of_task = || trace_id.is_none().then(TraceContext::current).flatten();
    let other = attached.cloned().or_else(of_task);
    other.as_ref().map_or(current, bridge::child_of)
}

/// Counts this attempt, and returns the number of earlier ones.
fn count_resends<B>(request: &Request<B>) -> u32 {
    let attempt = RequestContext::default().attempt(request);
    let retries = attempt.map_or(0, |attempt| attempt.number().saturating_sub(1));
    // Ordering: the count guards no other data.
    let count = |sent: &Sent| sent.0.fetch_add(1, Ordering::Relaxed);
    request.attached().map_or(0, count).max(retries)
}

/// The number of attempts that a call has sent. The copies of a request share it.
#[derive(Clone, Default)]
struct Sent(Arc<AtomicU32>);

/// Makes [`CountResends`] services. Put it outside of a hedge, so that `http.request.resend_count`
/// includes hedges. Retries are counted without it.
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub struct CountResendsLayer(());

impl<S> Layer<S> for CountResendsLayer {
    type Service = CountResends<S>;

    fn layer(&self, inner: S) -> CountResends<S> {
        CountResends(inner)
    }
}

/// Gives each call a counter of its attempts; made by [`CountResendsLayer`].
#[derive(Clone, Debug)]
pub struct CountResends<S>(S);

impl<S: Service<Request<B>>, B> Service<Request<B>> for CountResends<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> S::Future {
        request.attach(Sent::default());
        self.0.call(request)
    }
}
