//! The advice of `docs/operations.md` for an alert on a server's failed calls.

use std::convert::Infallible;

use futures::future::join_all;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::stack::Stack;
use mainstay::{grpc, http::route};
use tokio::time::timeout;
use tonic::body::Body;
use tonic::service::LayerExt as _;
use tower::{Layer as _, Service, ServiceExt as _, service_fn};

use crate::fixtures::{reply, status};
use crate::support::{Metrics, SECOND};

/// Responds as the path says, with an HTTP status and a gRPC status.
async fn handle<B>(request: Request<B>) -> Result<Response<Body>, Infallible> {
    let (code, mut response) = match request.uri().path() {
        "/hangs" => std::future::pending().await,
        "/fails" => (500, status("13")),
        "/missing" => (404, status("5")),
        "/stream_fails" => (200, reply("13")),
        _ => (200, reply("0")),
    };
    if !request.headers().contains_key("content-type") {
        *response.status_mut() = code.try_into().unwrap();
    }
    Ok(response.map(Body::new))
}

/// The paths of simultaneous calls, the seconds that their callers wait, and their outcome. The
/// server has room for one call, and a timeout of 2 s.
const CASES: [(&[&str], u32, &str); 6] = [
    (&["/works"], 9, "calls_total{ok} 1"),
    (&["/missing"], 9, "calls_total{ok} 1"),
    (&["/stream_fails"], 9, "calls_total{ok} 1"),
    (&["/fails"], 9, "calls_total{error} 1"),
    (&["/hangs", "/works"], 9, "calls_total{error} 2"),
    (&["/hangs"], 1, "calls_total{cancelled} 1"),
];

async fn assert_outcomes<S, B>(server: S, metrics: &Metrics, is_grpc: bool)
where
    S: Service<Request<Body>, Response = Response<B>, Error = Infallible> + Clone,
    B: http_body::Body,
{
    for (paths, patience, outcome) in CASES {
        let call = async |path: &&str| {
            let mut request = Request::post(*path);
            if is_grpc {
                request = request.header("content-type", "application/grpc");
            }
            let sent = server.clone().oneshot(request.body(Body::empty()).unwrap());
            if let Ok(Ok(response)) = timeout(patience * SECOND, sent).await {
                drop(response.collect().await);
            }
        };
        join_all(paths.iter().map(call)).await;
        let mut counted = metrics.changes();
        counted.retain(|change| change.starts_with("calls_total"));
        assert_eq!(counted, [outcome], "{paths:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn outer_dry_run_counts_each_failure_of_a_grpc_server() {
    let metrics = Metrics::of("breaker", "server");
    let config = BreakerConfig::default().trial(true);
    let breaker = metrics.record(|| BreakerLayer::grpc("server", config).unwrap());
    let stack = Stack::grpc_server("stock").bulkhead(1).timeout(2 * SECOND);
    let service = stack.build().unwrap().named_layer(service_fn(handle));
    assert_outcomes(grpc::server(breaker).layer(service), &metrics, true).await;
}

#[tokio::test(start_paused = true)]
async fn outer_dry_run_counts_each_failure_of_an_axum_server() {
    let metrics = Metrics::of("breaker", "server");
    let config = BreakerConfig::default().trial(true);
    let breaker = metrics.record(|| BreakerLayer::http("server", config).unwrap());
    let stack = Stack::server("stock").bulkhead(1).timeout(2 * SECOND);
    let app = axum::Router::new().fallback_service(service_fn(handle));
    let app = app.layer(stack.build().unwrap()).layer(route(breaker));
    assert_outcomes(app, &metrics, false).await;
}
