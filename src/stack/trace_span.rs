//! Runs each request of a server in a span that has its trace id.

use std::task::{Context, Poll};

use tower::{Layer, Service};
use tracing::field::display;
use tracing::instrument::{Instrument as _, Instrumented};

use crate::trace::TraceContext;

use super::ServerBuilder;

impl<Respond, Trace, Deadline, Rate, Bulkhead, Timeout, Around, Last, Body>
    ServerBuilder<Respond, Trace, Deadline, Rate, Bulkhead, Timeout, Around, Last, Body>
{
    /// Puts the trace id into each log line of a request's handler, in the field `trace_id` of a
    /// span called `request`. It needs the default feature `tracing`.
    ///
    /// ```
    /// use axum::{Router, routing::get};
    /// use mainstay::stack::Stack;
    ///
    /// let stack = Stack::server("shop").trace_span().build()?;
    /// let handler = async || tracing::warn!("sold out"); // request{trace_id=4bf9..}: sold out
    /// let app: Router = Router::new().route("/", get(handler)).layer(stack);
    /// # Ok::<(), mainstay::ConfigError>(())
    /// ```
    ///
    /// The span has the level error, so it stays enabled if you log only warnings. **A filter that
    /// names only your own crates turns it off:** write `shop=info,mainstay=info` or
    /// `warn,shop=info` instead of `shop=info`.
    ///
    /// The span also covers all layers of [`around_handler`](Self::around_handler), and the
    /// idempotency layer. It does not cover the stack's other layers, the response's body, or a
    /// task that the handler spawns.
    ///
    /// Our lines about rejections have a field `trace_id` of their own. So a text log shows the id
    /// twice for a rejection inside the span, as by a client's stack in the handler.
    pub fn trace_span(
        self,
    ) -> ServerBuilder<
        Respond,
        Trace,
        Deadline,
        Rate,
        Bulkhead,
        Timeout,
        (TraceSpanLayer, Around),
        Last,
        Body,
    > {
        self.map_around(|around| (TraceSpanLayer, around))
    }
}

/// The layer that [`trace_span`](ServerBuilder::trace_span) adds.
#[derive(Clone, Copy, Debug)]
pub struct TraceSpanLayer;

impl<S> Layer<S> for TraceSpanLayer {
    type Service = TraceSpan<S>;

    fn layer(&self, inner: S) -> TraceSpan<S> {
        TraceSpan { inner }
    }
}

/// Runs each call in a span with the current trace id; made by [`TraceSpanLayer`].
#[derive(Clone, Debug)]
pub struct TraceSpan<S> {
    inner: S,
}

impl<S: Service<Req>, Req> Service<Req> for TraceSpan<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = Instrumented<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Req) -> Self::Future {
        // `display` prints the id without quotes, as our events do, so that one query finds both.
        let id = || TraceContext::current().map(|context| display(context.trace_id()));
        let span = tracing::error_span!("request", trace_id = id());
        let future = span.in_scope(|| self.inner.call(request));
        future.instrument(span)
    }
}
