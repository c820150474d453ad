//! Steps for the timeout's gauge, and for a timeout around a tonic channel.

use std::future::pending;
use std::io;

use http::{Request, Response};
use hyper_util::rt::TokioIo;
use mainstay::bulkhead::BulkheadLayer;
use mainstay::grpc::{self, StallLayer};
use mainstay::http::{RequestContext, UntilBodyEnd};
use mainstay::timeout::{Fixed, TimeoutLayer};
use test_support::{Metrics, SECOND};
use tokio::io::DuplexStream;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::{BoxError, Layer, Service, ServiceExt as _, service_fn};

use crate::changelog::Row;
use crate::step;

#[tokio::test(start_paused = true)]
async fn bulkheads_gauge_shows_the_pending_calls() {
    let gauge = "mainstay_bulkhead_in_flight";
    Row::of("`mainstay_timeout_pending`").assert_code(gauge);
    let metrics = Metrics::of("bulkhead", "stock");
    let bulkhead = metrics.record(|| BulkheadLayer::new("stock", 8).unwrap());
    let timeout = TimeoutLayer::new("stock", 2 * SECOND).unwrap();
    let service = (bulkhead, timeout).layer(service_fn(|()| pending::<Result<(), BoxError>>()));
    tokio::spawn(service.oneshot(()));
    for expected in ["1", "0"] {
        sleep(SECOND * 3 / 2).await;
        assert_eq!(metrics.value(gauge, None).to_string(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn bulkheads_gauge_shows_an_open_body_if_it_holds_the_permit() {
    let metrics = Metrics::of("bulkhead", "files");
    let bulkhead = metrics.record(|| BulkheadLayer::http("files", 8).unwrap());
    Row::of("`mainstay_bodies_open`").assert_code("hold(UntilBodyEnd)");
    let files = service_fn(async |_| Ok::<_, BoxError>(Response::new("text".to_owned())));
    let files = bulkhead.hold(UntilBodyEnd).layer(files);
    let in_flight = || {
        metrics
            .value("mainstay_bulkhead_in_flight", None)
            .to_string()
    };
    let response = files.oneshot(Request::new(())).await.unwrap();
    assert_eq!(in_flight(), "1");
    drop(response);
    assert_eq!(in_flight(), "0");
}

/// Returns a channel that never connects, with room for two calls.
fn stalled_channel() -> Channel {
    let connect = service_fn(|_| pending::<io::Result<TokioIo<DuplexStream>>>());
    let endpoint = Endpoint::from_static("http://kit").buffer_size(2);
    endpoint.connect_with_connector_lazy(connect)
}

/// Returns true if each of ten calls has ended after a minute.
async fn ends_all_calls<S>(service: S) -> bool
where
    S: Service<Request<Body>, Future: Send> + Clone + Send + 'static,
{
    let mut calls = JoinSet::new();
    for _ in 0..10 {
        let call = service.clone().oneshot(Request::new(Body::empty()));
        calls.spawn(async { drop(call.await) });
    }
    let all = calls.join_all();
    tokio::time::timeout(60 * SECOND, all).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn grpc_ends_the_wait_for_a_stalled_channel() {
    let old = TimeoutLayer::new("kit", SECOND).unwrap();
    assert!(!ends_all_calls(grpc::channel(old).layer(stalled_channel())).await);

    let create = step!(Row::of("waits for a stalled") => TimeoutLayer::grpc);
    Row::of("has another type").assert_code("TimeoutLayer<Fixed, RequestContext, StallLayer>");
    let new: TimeoutLayer<Fixed, RequestContext, StallLayer> = create("kit", SECOND).unwrap();
    assert!(ends_all_calls(grpc::channel(new).layer(stalled_channel())).await);
}
