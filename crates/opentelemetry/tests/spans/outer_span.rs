//! The field `trace_id` of a span outside the stack.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};

use axum::Router;
use mainstay::stack::Stack;
use mainstay::trace::{Boundary, Never, TraceServerLayer};
use mainstay_opentelemetry::{ServerSpanLayer, WithOpenTelemetry as _};
use opentelemetry_sdk::trace::Sampler;
use tracing::field::{Empty, Field};
use tracing::span::{Id, Record};
use tracing::{Instrument as _, info_span};
use tracing_subscriber::layer::Context;
use tracing_subscriber::{Layer, Registry};

use crate::fixtures::{CALLER, Callee, Spans, calling, post, server};

const NAME: &str = "POST /orders/{id}";

/// Keeps each value that is written to a field `trace_id`.
#[derive(Clone, Default)]
struct WrittenIds(Arc<Mutex<Vec<String>>>);

impl Layer<Registry> for WrittenIds {
    fn on_record(&self, _: &Id, values: &Record<'_>, _: Context<'_, Registry>) {
        values.record(&mut |field: &Field, value: &dyn Debug| {
            if field.name() == "trace_id" {
                self.0.lock().unwrap().push(format!("{value:?}"));
            }
        });
    }
}

impl WrittenIds {
    /// Sends a request inside a span that has the field, and returns the values that it gets.
    async fn of_request(&self, server: Router, headers: &[(&str, &str)]) -> Vec<String> {
        let outer = info_span!("outer", trace_id = Empty);
        assert_eq!(post(server, headers).instrument(outer).await, 200);
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

fn routes(callee: &Callee) -> Router {
    Router::new().route("/orders/{id}", calling(callee.client()))
}

#[tokio::test(start_paused = true)]
async fn outer_span_gets_the_exported_trace_id_once() {
    for (boundary, headers) in [
        (Boundary::Continue, &[][..]),
        (Boundary::Continue, &[("traceparent", "not valid")]),
        (Boundary::Continue, &[("traceparent", CALLER)]),
        (Boundary::Restart, &[("traceparent", CALLER)]),
    ] {
        let written = WrittenIds::default();
        let spans = Spans::beside(written.clone(), Sampler::AlwaysOn, "mainstay=info");
        let stack = Stack::server("api").map_trace(|trace| trace.boundary(boundary));
        let server = routes(&Callee::default()).layer(stack.opentelemetry().build().unwrap());

        let ids = written.of_request(server, headers).await;
        let exported = spans.one(NAME).span_context.trace_id().to_string();
        assert_eq!(ids, [exported], "{boundary:?} {headers:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn trace_that_is_not_exported_has_the_id_that_is_sent_on() {
    for (sampler, filter) in [(Sampler::AlwaysOff, "info"), (Sampler::AlwaysOn, "off")] {
        let written = WrittenIds::default();
        let _spans = Spans::beside(written.clone(), sampler, filter);
        let callee = Callee::default();
        let server = server(calling(callee.client()));

        let ids = written.of_request(server, &[]).await;
        let sent = callee.received()[0].trace_id().to_string();
        assert_eq!(ids, [sent], "{filter}");
    }
}

#[tokio::test(start_paused = true)]
async fn trace_that_the_layer_drops_has_the_id_that_is_sent_on() {
    let written = WrittenIds::default();
    let _spans = Spans::beside(written.clone(), Sampler::AlwaysOn, "mainstay=info");
    let callee = Callee::default();
    let stack = Stack::server("api").map_trace(|trace| trace.sampler(Never));
    let server = routes(&callee).layer(stack.opentelemetry().build().unwrap());

    let ids = written.of_request(server, &[]).await;
    assert_eq!(ids, [callee.received()[0].trace_id().to_string()]);
}

#[tokio::test(start_paused = true)]
async fn single_layers_write_twice_and_the_exported_id_last() {
    let written = WrittenIds::default();
    let spans = Spans::beside(written.clone(), Sampler::AlwaysOn, "mainstay=info");
    let layers = (TraceServerLayer::new("api"), ServerSpanLayer::new());
    let server = routes(&Callee::default()).layer(layers);

    let ids = written.of_request(server, &[]).await;
    assert_eq!(ids.len(), 2, "{ids:?}");
    assert_eq!(ids[1], spans.one(NAME).span_context.trace_id().to_string());
}
