//! Fixtures: an exporter that keeps its spans, a scripted callee, and a server.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::routing::MethodRouter;
use http::{Request, Response};
use mainstay::hedge::HedgeConfig;
use mainstay::stack::Stack;
use mainstay::trace::TraceContext;
use mainstay::{Error, Ratio};
use mainstay_opentelemetry::WithOpenTelemetry as _;
use opentelemetry::trace::{SpanKind, Status, TracerProvider as _};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanData, SpanExporter};
use tower::util::BoxCloneSyncService;
use tower::{ServiceExt as _, service_fn};
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::Identity;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{Layer, Registry};

pub(crate) const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
pub(crate) const CALLER_SPAN: &str = "b7ad6b7169203331";
pub(crate) const CALLER: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
struct Exporter(Arc<Mutex<Vec<SpanData>>>);

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().unwrap().extend(batch);
        Ok(())
    }
}

/// Records the spans of this thread.
pub(crate) struct Spans {
    exporter: Exporter,
    _subscriber: DefaultGuard,
}

impl Spans {
    pub(crate) fn record() -> Self {
        Self::with(Sampler::AlwaysOn, "info")
    }

    /// `sampler` decides for new traces, and `filter` selects the spans that OpenTelemetry sees.
    pub(crate) fn with(sampler: Sampler, filter: &str) -> Self {
        Self::beside(Identity::new(), sampler, filter)
    }

    /// Like [`with`](Self::with), in a subscriber that also has the layer `other`.
    pub(crate) fn beside(
        other: impl Layer<Registry> + Send + Sync,
        sampler: Sampler,
        filter: &str,
    ) -> Self {
        let exporter = Exporter::default();
        let provider = SdkTracerProvider::builder()
            .with_sampler(Sampler::ParentBased(Box::new(sampler)))
            .with_simple_exporter(exporter.clone())
            .build();
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
        let layer = layer.with_filter(filter.parse::<Targets>().unwrap());
        let subscriber = tracing_subscriber::registry().with(other).with(layer);
        Self {
            exporter,
            _subscriber: subscriber.set_default(),
        }
    }

    /// Returns the spans that have ended, in that order.
    pub(crate) fn all(&self) -> Vec<SpanData> {
        self.exporter.0.lock().unwrap().clone()
    }

    pub(crate) fn attempts(&self) -> Vec<SpanData> {
        let all = self.all().into_iter();
        all.filter(|it| it.span_kind == SpanKind::Client).collect()
    }

    #[track_caller]
    pub(crate) fn one(&self, name: &str) -> SpanData {
        let mut all = self.all();
        all.retain(|span| span.name == name);
        assert_eq!(all.len(), 1, "{name} in {:#?}", self.all());
        all.remove(0)
    }
}

pub(crate) fn attribute(span: &SpanData, key: &str) -> Option<String> {
    let found = span.attributes.iter().find(|it| it.key.as_str() == key);
    found.map(|it| it.value.to_string())
}

/// Returns the `error.type`, and checks that the status agrees.
#[track_caller]
pub(crate) fn error(span: &SpanData) -> Option<String> {
    let error = attribute(span, "error.type");
    let status = match error.as_deref() {
        None => Status::Unset,
        Some("transport") => Status::error("reset by http://stock.test/…"),
        Some(_) => Status::error(""),
    };
    assert_eq!(span.status, status);
    error
}

#[track_caller]
pub(crate) fn assert_child(child: &SpanData, parent: &SpanData) {
    let parent = &parent.span_context;
    assert_eq!(child.span_context.trace_id(), parent.trace_id());
    assert_eq!(child.parent_span_id, parent.span_id());
}

#[track_caller]
pub(crate) fn assert_continues_caller(span: &SpanData) {
    assert_eq!(span.span_context.trace_id().to_string(), TRACE);
    assert_eq!(span.parent_span_id.to_string(), CALLER_SPAN);
}

/// Checks that a context has the ids of an exported span.
#[track_caller]
pub(crate) fn assert_ids(context: &TraceContext, span: &SpanData) {
    let span = &span.span_context;
    assert_eq!(context.trace_id().to_bytes(), span.trace_id().to_bytes());
    assert_eq!(context.span_id().to_bytes(), span.span_id().to_bytes());
}

#[derive(Clone, Copy)]
pub(crate) enum Reply {
    Status(u16),
    Grpc(u8),
    Reset,
    /// A 200 that a cache may store.
    Fresh,
    Hang,
}

pub(crate) type Service<R, E> = BoxCloneSyncService<Request<String>, R, E>;
pub(crate) type Client = Service<(), Error<io::Error>>;

/// Responds by its script and then with 200, each time after 10 ms.
#[derive(Clone, Default)]
pub(crate) struct Callee {
    script: Arc<Mutex<VecDeque<Reply>>>,
    received: Arc<Mutex<Vec<Option<TraceContext>>>>,
}

impl Callee {
    pub(crate) fn then(&self, replies: &[Reply]) -> &Self {
        self.script.lock().unwrap().extend(replies);
        self
    }

    /// Returns the context of each request.
    pub(crate) fn received(&self) -> Vec<TraceContext> {
        let all = self.received.lock().unwrap().clone().into_iter();
        all.map(|it| it.expect("a valid context")).collect()
    }

    pub(crate) fn service(&self) -> Service<Response<Body>, io::Error> {
        let this = self.clone();
        Service::new(service_fn(move |request: Request<String>| {
            let context = TraceContext::extract(&request);
            this.received.lock().unwrap().push(context);
            let reply = this.script.lock().unwrap().pop_front();
            async move {
                tokio::time::sleep(Duration::from_millis(10)).await;
                let response = match reply.unwrap_or(Reply::Status(200)) {
                    Reply::Status(status) => Response::builder().status(status),
                    Reply::Grpc(code) => Response::builder().header("grpc-status", u16::from(code)),
                    Reply::Reset => return Err(io::Error::other("reset by http://stock.test/key")),
                    Reply::Fresh => Response::builder().header("cache-control", "max-age=60"),
                    Reply::Hang => std::future::pending().await,
                };
                Ok(response.body(Body::empty()).unwrap())
            }
        }))
    }

    /// Returns a client with both writers of `traceparent`. It hedges after 20 calls.
    pub(crate) fn client(&self) -> Client {
        let hedge = HedgeConfig::default().min_calls(20);
        let hedge = hedge.share(Ratio::percent(50).unwrap());
        let stack = Stack::client("callee").timeout(TIMEOUT).hedge(hedge);
        let stack = stack.trace().opentelemetry().build().unwrap();
        Client::new(stack.service(self.service()).map_response(drop))
    }
}

pub(crate) fn get() -> Request<String> {
    let request = Request::get("http://stock.test/items");
    request.body(String::new()).unwrap()
}

/// Returns a handler that calls `client` once.
pub(crate) fn calling(client: Client) -> MethodRouter {
    axum::routing::any(async move || client.oneshot(get()).await.unwrap())
}

pub(crate) fn server(handler: MethodRouter) -> Router {
    let stack = Stack::server("api").timeout(TIMEOUT * 10).opentelemetry();
    let router = Router::new().route("/orders/{id}", handler);
    router.layer(stack.build().unwrap())
}

/// Sends `POST /orders/7`, and returns the status.
pub(crate) async fn post(server: Router, headers: &[(&str, &str)]) -> u16 {
    let mut request = Request::post("/orders/7");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response = server.oneshot(request.body(Body::empty()).unwrap()).await;
    response.unwrap().status().as_u16()
}
