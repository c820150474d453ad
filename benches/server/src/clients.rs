//! Clients with and without layers.

use std::cell::RefCell;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::error;
use mainstay::hedge::{HedgeConfig, HedgeLayer};
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer};
use mainstay::quota::{QuotaLayer, Rate};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::{PerKeyLayer, Stack};
use mainstay::throttle::{ThrottleConfig, ThrottleLayer};
use mainstay::timeout::TimeoutLayer;
use tokio::task::JoinHandle;
use tower::{Layer, Service, ServiceExt};

use crate::peers;
use crate::servers::RESPONSE;

pub const LIMIT: Duration = Duration::from_secs(10);

type Hyper = Client<HttpConnector, Full<Bytes>>;

/// hyper's client, or an empty place for it.
///
/// Two threads must share one layered service, but each needs its own connections. So the layers
/// wrap an empty place, and a clone of it has the newest client of the cloning thread.
pub struct Transport(Option<Hyper>);

thread_local!(static NEWEST: RefCell<Option<Hyper>> = const { RefCell::new(None) });

impl Transport {
    pub fn new(client: Hyper) -> Self {
        NEWEST.set(Some(client.clone()));
        Self(Some(client))
    }
}

impl Clone for Transport {
    fn clone(&self) -> Self {
        match &self.0 {
            Some(client) => Self(Some(client.clone())),
            None => Self(NEWEST.with_borrow(Option::clone)),
        }
    }
}

impl Service<Request<Full<Bytes>>> for Transport {
    type Response = <Hyper as Service<Request<Full<Bytes>>>>::Response;
    type Error = hyper_util::client::legacy::Error;
    type Future = hyper_util::client::legacy::ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Full<Bytes>>) -> Self::Future {
        self.0.as_ref().expect("it is a clone").request(request)
    }
}

/// Starts a call on the current runtime. The call panics if the response is wrong.
pub type Call = Box<dyn Fn(Request<Bytes>) -> JoinHandle<()>>;

/// Puts layers around a transport. Two threads use the same layers.
pub type MakeClient = Box<dyn Fn(Transport) -> Call + Send + Sync>;

pub fn bare() -> MakeClient {
    Box::new(calls)
}

pub fn stacks() -> Vec<(&'static str, MakeClient)> {
    let stack = Stack::client("payments").timeout(LIMIT);
    let retry = RetryLayer::http("payments", RetryConfig::default()).expect("valid");
    let bulkhead = BulkheadLayer::http("payments", BulkheadConfig::default()).expect("valid");
    let breaker = BreakerLayer::http("payments", BreakerConfig::default()).expect("valid");
    let timeout = TimeoutLayer::http("payments", LIMIT).expect("valid");
    let four = (retry, bulkhead, breaker, timeout, error::layer());
    vec![
        ("hyper's client alone", bare()),
        (
            "tower: retry, concurrency limit, timeout",
            peers::tower_client(),
        ),
        ("**`Stack::client`**", behind(stack.build().expect("valid"))),
        (
            "the same case with tower-resilience",
            peers::tower_resilience_client(true),
        ),
        ("the same case with seatbelt", peers::seatbelt_client(true)),
        ("**retry, bulkhead, breaker, timeout**", behind(four)),
        (
            "these four with tower-resilience",
            peers::tower_resilience_client(false),
        ),
        ("these four with seatbelt", peers::seatbelt_client(false)),
    ]
}

pub fn layers() -> Vec<(&'static str, MakeClient)> {
    let stack = Stack::client("payments").timeout(LIMIT);
    let stack = stack.build().expect("valid");
    let retry = RetryLayer::http("payments", RetryConfig::default()).expect("valid");
    let bulkhead = BulkheadLayer::http("payments", BulkheadConfig::default()).expect("valid");
    let breaker = BreakerLayer::http("payments", BreakerConfig::default()).expect("valid");
    let timeout = TimeoutLayer::http("payments", LIMIT).expect("valid");
    let body = BodyTimeoutLayer::new("payments", BodyTimeoutConfig::default()).expect("valid");
    // Hedges are planned but never due, because the server expects a fixed number of requests.
    let late = HedgeConfig::default().min_delay(LIMIT);
    let hedge = HedgeLayer::http("payments", late).expect("valid");
    let throttle = ThrottleLayer::http("payments", ThrottleConfig::default()).expect("valid");
    let quota = QuotaLayer::http("payments", Rate::per_second(u32::MAX)).expect("valid");
    vec![
        ("hyper's client alone", bare()),
        ("retry", behind((retry, error::layer()))),
        ("bulkhead", behind((bulkhead, error::layer()))),
        ("breaker", behind((breaker, error::layer()))),
        ("body timeout", behind((body, error::layer()))),
        ("timeout", behind((timeout, error::layer()))),
        ("hedge", behind((hedge, error::layer()))),
        ("throttle", behind((throttle, error::layer()))),
        ("quota", behind((quota, error::layer()))),
        (
            "`Stack::client` in a box",
            Box::new(move |transport| calls(stack.boxed(transport))),
        ),
        ("one stack for each of 10 hosts", per_host(10)),
        ("one stack for each of 10,000 hosts", per_host(10_000)),
    ]
}

/// Calls that take turns between the stacks of so many hosts.
fn per_host(hosts: usize) -> MakeClient {
    let turn = Arc::new(AtomicUsize::new(0));
    let next = move |_: &Request<Full<Bytes>>| {
        format!("host-{}", turn.fetch_add(1, Ordering::Relaxed) % hosts)
    };
    let make = |host| Stack::client(host).timeout(LIMIT).build();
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

pub fn behind<L, S, B>(layer: L) -> MakeClient
where
    L: Layer<Transport, Service = S>,
    S: Service<Request<Full<Bytes>>, Response = Response<B>> + Clone + Send + Sync + 'static,
    S::Future: Send,
    S::Error: Debug + Send,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Debug + Send,
{
    let shared = layer.layer(Transport(None));
    Box::new(move |_newest| calls(shared.clone()))
}

pub fn calls<S, B>(service: S) -> Call
where
    S: Service<Request<Full<Bytes>>, Response = Response<B>> + Clone + Send + 'static,
    S::Future: Send,
    S::Error: Debug + Send,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Debug + Send,
{
    Box::new(move |request| {
        let service = service.clone();
        let request = request.map(Full::new);
        tokio::spawn(async move {
            let response = service.oneshot(request).await.expect("a response");
            assert_eq!(response.status(), 200);
            let body = response.into_body().collect().await.expect("a body");
            assert_eq!(body.to_bytes(), RESPONSE);
        })
    })
}
