//! The series `layer="stack"`, on which `docs/monitoring.md` bases its alert.

use std::convert::Infallible;

use axum::body::Body;
use futures::future::join_all;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use mainstay::grpc::{self, IdempotentMethods};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::quota::QuotaLayer;
use mainstay::rate::{Rate, RateLayer};
use mainstay::stack::Stack;
use test_support::{Metrics, SECOND};
use tokio::time::timeout;
use tower::{Service, ServiceExt as _, service_fn};

use crate::fixtures::{reply, status};

/// Responds as the path says, with an HTTP status and a gRPC status.
async fn handle<B>(request: Request<B>) -> Result<Response<Body>, Infallible> {
    let (code, mut response) = match request.uri().path() {
        "/hangs" => std::future::pending().await,
        "/fails" => (500, status("13")),
        "/missing" => (404, status("5")),
        "/stream_fails" => (500, reply("13")),
        _ => (200, reply("0")),
    };
    if !request.headers().contains_key("content-type") {
        *response.status_mut() = code.try_into().unwrap();
    }
    Ok(response.map(Body::new))
}

fn request<B: Default>(path: &str, is_grpc: bool) -> Request<B> {
    let mut request = Request::post(path);
    if is_grpc {
        request = request.header("content-type", "application/grpc");
    }
    request.body(B::default()).unwrap()
}

/// A path, the seconds that its caller waits, and its outcome. The stack has a timeout of 2 s.
const CASES: [(&str, u32, &str); 6] = [
    ("/works", 9, "ok"),
    ("/missing", 9, "ok"),
    ("/stream_fails", 9, "error"),
    ("/fails", 9, "error"),
    ("/hangs", 9, "rejected"),
    ("/hangs", 1, "cancelled"),
];

async fn assert_outcomes<S, A, B>(service: S, metrics: &Metrics, is_grpc: bool, stack: &str)
where
    S: Service<Request<A>, Response = Response<B>> + Clone,
    A: Default,
    B: http_body::Body,
{
    for (path, patience, outcome) in CASES {
        let sent = service.clone().oneshot(request(path, is_grpc));
        if let Ok(Ok(response)) = timeout(patience * SECOND, sent).await {
            drop(response.collect().await);
        }
        let expected = format!("calls_total{{{outcome}}} 1");
        assert_eq!(metrics.changes(), [expected], "{stack}, {path}");
    }
}

/// Checks each builder, after giving it a timeout of 2 s.
macro_rules! assert_counted {
    ($body:ty, $is_grpc:expr, [$($builder:expr),* $(,)?]) => {$(
        let metrics = Metrics::of_stack("shop");
        let stack = metrics.record(|| $builder.timeout(2 * SECOND).build().unwrap());
        let service = stack.service(service_fn(handle));
        let name = stringify!($builder);
        Box::pin(assert_outcomes::<_, $body, _>(service, &metrics, $is_grpc, name)).await;
    )*};
}

fn rate() -> RateLayer {
    RateLayer::new("shop", Rate::per_second(100)).unwrap()
}

#[tokio::test(start_paused = true)]
async fn http_server_counts_alike_with_any_layers() {
    let server = || Stack::server("shop");
    assert_counted!(
        Body,
        false,
        [
            server(),
            server().without_deadline().rate(rate()),
            server().without_deadline().without_bulkhead(),
            server().map_respond(|_| mainstay::http::RespondLayer::new()),
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn grpc_server_counts_alike_with_any_layers() {
    let server = || Stack::grpc_server("shop");
    assert_counted!(
        Body,
        true,
        [
            server(),
            server().without_deadline().without_bulkhead().rate(rate()),
            server().without_deadline().rate(rate()),
            server().map_respond(|_| grpc::RespondLayer::new()),
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn keyed_grpc_server_without_deadline_counts_trailers() {
    let server = || {
        let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
        let once = IdempotencyLayer::grpc("shop", IdempotencyConfig::at_most_once(), store);
        let server = Stack::grpc_server("shop").without_deadline();
        server.idempotency(once.unwrap().single_tenant())
    };
    assert_counted!(Body, true, [server(), server().without_bulkhead()]);
}

#[tokio::test(start_paused = true)]
async fn http_client_counts_alike_with_any_layers() {
    let client = || Stack::client("shop");
    assert_counted!(
        String,
        false,
        [
            client(),
            client().without_retry(),
            client().without_retry().without_bulkhead(),
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn grpc_client_counts_alike_with_any_layers() {
    let client = || Stack::tonic_client("shop", IdempotentMethods::default());
    assert_counted!(
        tonic::body::Body,
        true,
        [
            client(),
            client().without_retry(),
            client().without_retry().without_bulkhead(),
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn limits_count_their_rejections_for_the_stack() {
    let metrics = Metrics::of_stack("shop");
    let stack = metrics.record(|| Stack::server("shop").bulkhead(1).build().unwrap());
    let server = stack.service(service_fn(handle));
    let call = |path| timeout(SECOND, server.clone().oneshot(request::<Body>(path, false)));
    join_all(["/hangs", "/works"].map(call)).await;
    let counted = ["calls_total{cancelled} 1", "calls_total{rejected} 1"];
    assert_eq!(metrics.changes(), counted);

    let quota = QuotaLayer::http("shop", Rate::per_hour(1)).unwrap();
    let stack = metrics.record(|| Stack::client("shop").without_retry().quota(quota).build());
    let client = stack.unwrap().service(service_fn(handle));
    for outcome in ["calls_total{error} 1", "calls_total{rejected} 1"] {
        drop(
            client
                .clone()
                .oneshot(request::<String>("/fails", false))
                .await,
        );
        assert_eq!(metrics.changes(), [outcome]);
    }
}

#[tokio::test(start_paused = true)]
async fn open_stream_is_counted_only_when_it_ends() {
    let metrics = Metrics::of_stack("shop");
    let stack = metrics.record(|| Stack::grpc_server("shop").build().unwrap());
    let server = stack.service(service_fn(handle));
    let response = server.oneshot(request::<Body>("/stream_fails", true)).await;
    assert_eq!(metrics.changes(), [""; 0]);
    drop(response);
    assert_eq!(metrics.changes(), ["calls_total{ok} 1"]);
}

#[tokio::test(start_paused = true)]
async fn rejected_request_of_another_protocol_gets_an_http_status() {
    let stack = Stack::grpc_server("shop").timeout(SECOND).build().unwrap();
    let server = stack.service(service_fn(handle));
    for (kind, status) in [
        (None, 504),
        (Some("application/json"), 504),
        (Some("application/grpc"), 200),
        (Some("application/grpc+proto"), 200),
        (Some("application/grpc-web-text"), 200),
    ] {
        let mut request = request::<Body>("/hangs", false);
        if let Some(kind) = kind {
            request
                .headers_mut()
                .insert("content-type", kind.parse().unwrap());
        }
        let response = server.clone().oneshot(request).await.unwrap();
        assert_eq!(response.status(), status, "{kind:?}");
        assert_eq!(response.headers()["grpc-status"], "4");
    }
}
