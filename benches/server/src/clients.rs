//! Clients with and without layers.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body::Body;
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::hedge::{HedgeConfig, HedgeLayer};
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer};
use mainstay::quota::{QuotaLayer, Rate};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::{PerKeyLayer, Stack};
use mainstay::throttle::{ThrottleConfig, ThrottleLayer};
use mainstay::timeout::TimeoutLayer;
use tokio::task::JoinHandle;
use tower::{Layer, Service, ServiceBuilder, ServiceExt};

use crate::subjects::RESPONSE;

pub type Transport = Client<HttpConnector, Full<Bytes>>;

/// Starts a call on the current runtime. The call panics if the response is wrong.
pub type Call = Box<dyn Fn(Uri) -> JoinHandle<()>>;

/// Puts layers around a transport. Two threads use the same layers.
pub type MakeClient = Box<dyn Fn(Transport) -> Call + Send + Sync>;

pub fn bare() -> MakeClient {
    Box::new(calls)
}

pub fn all() -> Vec<(&'static str, MakeClient)> {
    const LIMIT: Duration = Duration::from_millis(800);
    let retry = RetryLayer::http("payments", RetryConfig::default()).expect("valid");
    let bulkhead = BulkheadLayer::http("payments", BulkheadConfig::default()).expect("valid");
    let breaker = BreakerLayer::http("payments", BreakerConfig::default()).expect("valid");
    let body = BodyTimeoutLayer::new("payments", BodyTimeoutConfig::default()).expect("valid");
    let timeout = TimeoutLayer::http("payments", LIMIT).expect("valid");
    let error = mainstay::error::layer();
    let stack = ServiceBuilder::new()
        .layer(retry.clone())
        .layer(bulkhead.clone())
        .layer(breaker.clone())
        .layer(body.clone())
        .layer(timeout.clone())
        .layer(error)
        .into_inner();
    let built = || {
        Stack::client("payments")
            .timeout(LIMIT)
            .build()
            .expect("valid")
    };
    let boxed = built();
    let with = ServiceBuilder::new;
    vec![
        ("hyper's client alone", bare()),
        ("`Stack::client`", behind(built())),
        ("the same, written by hand", behind(stack)),
        (
            "the same in a box",
            Box::new(move |transport| calls(boxed.boxed(transport))),
        ),
        ("one stack for each of 10 hosts", per_host(10)),
        ("one stack for each of 10,000 hosts", per_host(10_000)),
        ("retry", behind(with().layer(retry).layer(error))),
        ("bulkhead", behind(with().layer(bulkhead).layer(error))),
        ("breaker", behind(with().layer(breaker).layer(error))),
        ("body timeout", behind(with().layer(body).layer(error))),
        ("timeout", behind(with().layer(timeout).layer(error))),
    ]
}

/// The layers that `Stack::client` has only on request.
pub fn optional() -> Vec<(&'static str, MakeClient)> {
    // Hedges are planned but never due, because the server expects a fixed number of requests.
    let late = HedgeConfig::default().min_delay(Duration::from_secs(10));
    let hedge = HedgeLayer::http("payments", late).expect("valid");
    let throttle = ThrottleLayer::http("payments", ThrottleConfig::default()).expect("valid");
    let quota = QuotaLayer::http("payments", Rate::per_second(u32::MAX)).expect("valid");
    let error = mainstay::error::layer;
    vec![
        ("hedge", behind((hedge, error()))),
        ("throttle", behind((throttle, error()))),
        ("quota", behind((quota, error()))),
    ]
}

/// Calls that take turns between the stacks of so many hosts.
fn per_host(hosts: usize) -> MakeClient {
    let turn = Arc::new(AtomicUsize::new(0));
    let next = move |_: &Request<Full<Bytes>>| {
        format!("host-{}", turn.fetch_add(1, Ordering::Relaxed) % hosts)
    };
    let make = |host| {
        Stack::client(host)
            .timeout(Duration::from_millis(800))
            .build()
    };
    let partners = PerKeyLayer::new("partners", next, hosts, make).expect("valid");
    Box::new(move |transport| {
        let mut service = partners.layer(transport);
        for _ in 0..hosts {
            // Makes the stack. A call that is never polled sends nothing.
            drop(service.call(Request::default()));
        }
        calls(service)
    })
}

fn behind<L, S, B>(layer: L) -> MakeClient
where
    L: Layer<Transport, Service = S> + Send + Sync + 'static,
    S: Service<Request<Full<Bytes>>, Response = Response<B>> + Clone + Send + 'static,
    S::Future: Send,
    S::Error: Debug + Send,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Debug + Send,
{
    Box::new(move |transport| calls(layer.layer(transport)))
}

fn calls<S, B>(service: S) -> Call
where
    S: Service<Request<Full<Bytes>>, Response = Response<B>> + Clone + Send + 'static,
    S::Future: Send,
    S::Error: Debug + Send,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Debug + Send,
{
    Box::new(move |uri| {
        let service = service.clone();
        let request = Request::get(uri).body(Full::default()).expect("valid");
        tokio::spawn(async move {
            let response = service.oneshot(request).await.expect("a response");
            assert_eq!(response.status(), 200);
            let body = response.into_body().collect().await.expect("a body");
            assert_eq!(body.to_bytes(), RESPONSE);
        })
    })
}
