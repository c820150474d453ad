//! A proxy that resends failed requests. The client's first attempt then gets the response to a
//! duplicate request.

use std::convert::Infallible;
use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use mainstay::breaker::{BreakerLayer, State};
use mainstay::http::ByStatus;
use mainstay::stack::{ClientStack, SendWith as _, Stack};
use mainstay::{Classify as _, Outcome};
use test_support::{MS, SECOND};
use tokio::net::TcpListener;
use tonic::body::Body;
use tower::util::BoxCloneSyncService;
use tower::{Service, ServiceExt as _, service_fn};

use super::bank::Bank;
use super::case::{Breaker, Caller, Case, Fault, Keys, Layers, Protocol};
use super::minute_of;

/// Passes each request to `server`, and once more after a server error.
pub(super) fn proxy<S, B, R>(server: S) -> BoxCloneSyncService<Request<B>, Response<R>, Infallible>
where
    S: Service<Request<Body>, Response = Response<R>, Error = Infallible, Future: Send>,
    S: Clone + Send + Sync + 'static,
    B: http_body::Body<Data = Bytes, Error: Debug> + Send + 'static,
    R: Send + 'static,
{
    BoxCloneSyncService::new(service_fn(move |request: Request<B>| {
        let server = server.clone();
        async move {
            let (parts, body) = request.into_parts();
            let body = Full::new(body.collect().await.unwrap().to_bytes());
            let request = Request::from_parts(parts, body);
            let Ok(response) = server.clone().oneshot(request.clone().map(Body::new)).await;
            let code = response.headers().get("grpc-status");
            if response.status().is_server_error() || code.is_some_and(|code| code != "0") {
                return server.oneshot(request.map(Body::new)).await;
            }
            Ok(response)
        }
    }))
}

/// Returns an endless outage behind the proxy. The circuit opens after five failures.
fn outage(fault: Fault, protocol: Protocol) -> Case {
    Case {
        breaker: Breaker::Textbook,
        keys: Keys::Generated,
        has_proxy: true,
        outage: Duration::ZERO..Duration::MAX,
        latency: MS,
        ..minute_of(fault, Caller::Live, protocol)
    }
}

#[tokio::test(start_paused = true)]
async fn calls_that_wait_in_the_bulkhead_open_the_circuit() {
    for protocol in [Protocol::Http, Protocol::Grpc] {
        for fault in [Fault::Unavailable, Fault::Internal] {
            let case = Case {
                layers: Layers::Queue,
                ..outage(fault, protocol)
            };
            let bank = Bank::new(&case);
            let (client, circuit) = bank.client();
            join_all((0..50).map(|order| client.clone().oneshot(order))).await;
            let charges: u32 = (0..50).map(|order| bank.charges(order)).sum();
            assert_eq!((circuit.state(), charges), (State::Open, 5), "{case:?}");
        }
    }
}

#[tokio::test]
async fn send_with_and_the_middleware_open_the_circuit() {
    for is_middleware in [false, true] {
        for fault in [Fault::Unavailable, Fault::Internal] {
            let case = outage(fault, Protocol::Http);
            let bank = Bank::new(&case);
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}/", listener.local_addr().unwrap());
            tokio::spawn(axum::serve(listener, bank.http_server()).into_future());

            let stack = Stack::client("bank").idempotency_keys();
            let stack = stack.breaker(case.breaker_config()).build().unwrap();
            let stack = ClientStack::from(stack);
            let client = reqwest::Client::builder().no_proxy().build().unwrap();
            let middleware = reqwest_middleware::ClientBuilder::new(client.clone());
            let middleware = middleware.with(stack.clone()).build();
            for _ in 0..20 {
                if is_middleware {
                    drop(middleware.post(&url).body("0").send().await);
                } else {
                    drop(client.post(&url).body("0").send_with(&stack).await);
                }
            }
            assert_eq!(bank.charges(0), 5, "middleware: {is_middleware}, {fault:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn classifier_can_count_the_duplicates_of_own_keys() {
    let count_duplicates = |result: Result<&Response<_>, &mainstay::Error<Infallible>>| {
        let is_duplicate = result.is_ok_and(|response| {
            let names = ["idempotency-status", "idempotency-replayed"];
            names
                .iter()
                .any(|name| response.headers().contains_key(*name))
        });
        match ByStatus.classify(result) {
            Outcome::Failure(it) if is_duplicate => Outcome::Failure(it.with_counted(true)),
            outcome => outcome,
        }
    };
    for fault in [Fault::Unavailable, Fault::Internal] {
        let case = outage(fault, Protocol::Http);
        let bank = Bank::new(&case);
        let breaker = BreakerLayer::http("bank", case.breaker_config()).unwrap();
        let layers = (breaker.classify(count_duplicates), mainstay::error::layer());
        let client = tower::Layer::layer(&layers, bank.http_server());
        for key in 0..20 {
            let request = Request::post("/").header("idempotency-key", key);
            drop(
                client
                    .clone()
                    .oneshot(request.body("0".to_owned()).unwrap())
                    .await,
            );
        }
        assert_eq!(bank.charges(0), 5, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn batch_with_generated_keys_slows_down() {
    for protocol in [Protocol::Http, Protocol::Grpc] {
        let bank = Bank::new(&Case {
            keys: Keys::Generated,
            has_proxy: true,
            outage: 200 * MS..60 * SECOND,
            ..minute_of(Fault::Unavailable, Caller::Batch, protocol)
        });
        let (client, _) = bank.client();
        let mut lost = 0;
        for order in 0..1000 {
            lost += u32::from(client.clone().oneshot(order).await.is_err());
        }
        assert!(lost <= 300, "{protocol:?}: {lost}");
    }
}
