//! The fields that the trace layers write to a span.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use axum::body::Body;
use axum::{Router, routing::get};
use http::Request;
use mainstay::stack::Stack;
use mainstay::trace::TraceClientLayer;
use tower::{Layer as _, ServiceExt as _, service_fn};
use tracing::field::{Empty, Field};
use tracing::span::{Attributes, Id, Record};
use tracing::{Dispatch, Instrument as _, Subscriber, info_span};
use tracing_subscriber::layer::{Context, SubscriberExt as _};

/// The names of the span fields that get a value.
#[derive(Clone, Default)]
struct Written(Arc<Mutex<Vec<&'static str>>>);

impl Written {
    async fn by(work: impl Future) -> Vec<&'static str> {
        let written = Self::default();
        // With only one subscriber, tracing permanently disables a span if another thread reaches
        // it first.
        let _second = Dispatch::new(tracing_subscriber::registry());
        let subscriber = tracing_subscriber::registry().with(written.clone());
        let _default = tracing::subscriber::set_default(subscriber);
        work.await;
        written.0.lock().unwrap().clone()
    }

    fn add(&self, values: &Record<'_>) {
        let mut names = self.0.lock().unwrap();
        values.record(&mut |field: &Field, _: &dyn std::fmt::Debug| names.push(field.name()));
    }
}

impl<S: Subscriber> tracing_subscriber::Layer<S> for Written {
    fn on_new_span(&self, span: &Attributes<'_>, _: &Id, _: Context<'_, S>) {
        self.add(&Record::new(span.values()));
    }

    fn on_record(&self, _: &Id, values: &Record<'_>, _: Context<'_, S>) {
        self.add(values);
    }
}

#[tokio::test(start_paused = true)]
async fn span_of_a_request_has_the_printed_field() {
    let stack = Stack::server("shop").trace_span().build().unwrap();
    let app = Router::new().route("/", get(async || ())).layer(stack);
    let written = Written::by(app.oneshot(Request::new(Body::empty()))).await;
    assert_eq!(written, ["trace_id"]);
}

#[tokio::test(start_paused = true)]
async fn field_span_id_gives_the_clients_trace_id() {
    let call = || {
        let callee = service_fn(async |_: Request<()>| Ok::<_, Infallible>(()));
        let client = TraceClientLayer::new("stock").layer(callee);
        client.oneshot(Request::new(()))
    };
    let old = async {
        let span = info_span!("call", trace_id = Empty);
        call().instrument(span).await
    };
    assert_eq!(Written::by(old).await, [""; 0]);
    let new = async {
        let span = info_span!("call", trace_id = Empty, span_id = Empty);
        call().instrument(span).await
    };
    assert_eq!(Written::by(new).await, ["trace_id", "span_id"]);
}
