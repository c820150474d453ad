//! A keyed client sees the outage of a server that runs each key at most once.

use std::convert::Infallible;
use std::io;

use axum::Router;
use axum::body::Body;
use axum::routing::post;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use mainstay::grpc::IdempotentMethods;
use mainstay::http::{RecordResponse, Verdict};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, release_key};
use mainstay::stack::{Outage as _, Stack, TonicChannel};
use mainstay::{Executed, Kind, StackError as _};
use test_support::MS;
use test_support::tonic_fixtures::{Kit, KitClient};
use tonic::{Code, Status};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer as _, Service, ServiceExt as _, service_fn};

use super::app::{RunCounter, layer, send, store, with_key};

/// Passes each request to `server`. With `is_lossy`, the first response to each key is lost.
fn wire<S, B, R>(server: S, is_lossy: bool) -> BoxCloneSyncService<Request<B>, R, io::Error>
where
    S: Service<Request<B>, Response = R, Error = Infallible> + Clone + Send + Sync + 'static,
    S::Future: Send,
    B: Send + 'static,
    R: 'static,
{
    BoxCloneSyncService::new(service_fn(move |mut request: Request<B>| {
        let attempt: mainstay::Attempt = *request.extensions().get().unwrap();
        request.extensions_mut().clear();
        let response = server.clone().oneshot(request);
        async move {
            let Ok(response) = response.await;
            if is_lossy && attempt.number() == 1 {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            Ok(response)
        }
    }))
}

fn http_client(
    handler: axum::routing::MethodRouter,
    is_lossy: bool,
) -> BoxCloneSyncService<Request<String>, Response<()>, mainstay::Error<io::Error>> {
    let server = Stack::server("api").idempotency(layer().single_tenant());
    let app = Router::new()
        .route("/", handler)
        .layer(server.build().unwrap());
    let client = Stack::client("api").idempotency_keys().build().unwrap();
    let client = client.service(wire(app, is_lossy));
    BoxCloneSyncService::new(client.map_response(|response| response.map(drop)))
}

fn payment() -> Request<String> {
    Request::post("/").body(String::new()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn http_503_is_an_outage_and_opens_the_circuit() {
    for (is_lossy, status) in [(false, 503), (true, 409)] {
        let client = http_client(post(StatusCode::SERVICE_UNAVAILABLE), is_lossy);
        let first = client.clone().oneshot(payment()).await;
        assert_eq!(first.outage(), Some(Executed::Unknown));
        assert_eq!(first.unwrap().status(), status);
        let mut not_sent = 0;
        for _ in 0..400 {
            let result = client.clone().oneshot(payment()).await;
            assert!(result.outage().is_some(), "{result:?}");
            let kind = result
                .as_ref()
                .err()
                .and_then(|it| Some(it.rejection()?.kind()));
            not_sent += u32::from(kind == Some(Kind::CircuitOpen));
            tokio::time::sleep(50 * MS).await;
        }
        assert!(not_sent > 200, "{not_sent}");
    }
}

#[tokio::test(start_paused = true)]
async fn lost_result_is_an_outage_but_a_handler_409_is_not() {
    let not_stored = post(async || (axum::Extension(Verdict::Tombstone), "paid"));
    let conflict = post(StatusCode::CONFLICT);
    let status = [("idempotency-status", "result_unavailable")];
    let forwarded = post((StatusCode::CONFLICT, status));
    let unknown = Some(Executed::Unknown);
    for (handler, outage) in [
        (not_stored, unknown),
        (forwarded, unknown),
        (conflict, None),
    ] {
        let client = http_client(handler, true);
        for _ in 0..100 {
            let result = client.clone().oneshot(payment()).await;
            assert_eq!(result.outage(), outage);
            assert_eq!(result.unwrap().status(), 409, "the circuit stays closed");
            tokio::time::sleep(1000 * MS).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn retry_is_forbidden_only_if_it_cannot_run() {
    let down = || post(StatusCode::SERVICE_UNAVAILABLE);
    let releases = post(async || {
        release_key();
        StatusCode::SERVICE_UNAVAILABLE
    });
    let unknown = post(async || {
        (
            StatusCode::BAD_GATEWAY,
            axum::Extension(Verdict::Unknown),
            (),
        )
    });
    let cases = [
        (IdempotencyConfig::at_most_once(), down(), true),
        (IdempotencyConfig::at_most_once(), releases, false),
        (IdempotencyConfig::at_least_once(), down(), false),
        (IdempotencyConfig::at_least_once(), unknown, false),
    ];
    for (config, handler, is_forbidden) in cases {
        let once = IdempotencyLayer::http("api", config, store()).unwrap();
        let app = Router::new().route("/", handler);
        let app = app.layer(mainstay::http::route(once.single_tenant()));
        let response = send(&app, with_key("/", "k", "")).await;
        assert_eq!(
            response.headers.contains_key("x-should-retry"),
            is_forbidden
        );
        let without_key = send(&app, Request::post("/").body(Body::empty()).unwrap()).await;
        assert!(!without_key.headers.contains_key("x-should-retry"));
    }
}

#[tokio::test(start_paused = true)]
async fn error_that_is_too_large_to_store_forbids_a_retry() {
    let cases = [
        (StatusCode::BAD_GATEWAY, 0, true),
        (StatusCode::INTERNAL_SERVER_ERROR, 5, true),
        (StatusCode::BAD_GATEWAY, 1000, false),
        (StatusCode::CREATED, 0, false),
    ];
    for (status, record_max, is_forbidden) in cases {
        let once = IdempotencyLayer::http("api", IdempotencyConfig::at_most_once(), store());
        let capture = RecordResponse::default().record_max(record_max);
        let once = once.unwrap().single_tenant().capture(capture);
        let app = Router::new().route("/", post((status, "the bank's reply")));
        let app = app.layer(mainstay::http::route(once));
        let response = send(&app, with_key("/", "k", "")).await;
        assert_eq!(
            response.headers.contains_key("x-should-retry"),
            is_forbidden,
            "{status} with {record_max} bytes"
        );
        let client = Stack::client("api").build().unwrap().service(app);
        let request = Request::post("/").header("idempotency-key", "next");
        let response = client.oneshot(request.body(String::new()).unwrap()).await;
        assert_eq!(response.unwrap().status(), status);
    }
}

fn grpc_client(status: Status, runs: &RunCounter, is_lossy: bool) -> KitClient<TonicChannel> {
    let runs = runs.clone();
    let kit = Kit::new(move |_, _| {
        runs.count_run();
        std::future::ready(Err(status.clone()))
    });
    let once = IdempotencyLayer::grpc("api", IdempotencyConfig::at_most_once(), store());
    let server = Stack::grpc_server("api").idempotency(once.unwrap().single_tenant());
    let kit = kit.map_request(
        |request: Request<mainstay::http::ReadBody<tonic::body::Body>>| {
            request.map(tonic::body::Body::new)
        },
    );
    let server = server.build().unwrap().layer(kit);
    let client = Stack::tonic_client("api", IdempotentMethods::default());
    let client = client.keyed_writes(["/kit.Kit/Pay"]).build().unwrap();
    KitClient::new(client.boxed(wire(server, is_lossy)))
}

#[tokio::test(start_paused = true)]
async fn grpc_unavailable_is_an_outage_and_opens_the_circuit() {
    for (is_lossy, code) in [(false, Code::Unavailable), (true, Code::FailedPrecondition)] {
        let runs = RunCounter::default();
        let mut client = grpc_client(Status::unavailable("down"), &runs, is_lossy);
        let first = client
            .unary("/kit.Kit/Pay", Bytes::new())
            .await
            .unwrap_err();
        assert_eq!(
            (first.code(), first.outage()),
            (code, Some(Executed::Unknown))
        );
        for _ in 0..400 {
            let result = client.unary("/kit.Kit/Pay", Bytes::new()).await;
            assert!(result.outage().is_some(), "{result:?}");
            tokio::time::sleep(50 * MS).await;
        }
        assert!(runs.count() < 200, "{}", runs.count());
    }
}

#[tokio::test(start_paused = true)]
async fn grpc_decision_of_the_handler_is_not_an_outage() {
    for status in [
        Status::failed_precondition("sold out"),
        Status::aborted("conflict"),
    ] {
        let mut client = grpc_client(status.clone(), &RunCounter::default(), false);
        let seen = client
            .unary("/kit.Kit/Pay", Bytes::new())
            .await
            .unwrap_err();
        assert_eq!((seen.code(), seen.outage()), (status.code(), None));
    }
}

#[tokio::test(start_paused = true)]
async fn generated_key_is_retried_inside_another_stack() {
    let runs = RunCounter::default();
    let charges = runs.clone();
    let bank = http_client(post(async move || charges.count_run().to_string()), true);
    let checkout = Stack::plain_client("checkout").retry(3).build().unwrap();
    let charge = || async { Ok::<_, BoxError>(bank.clone().oneshot(payment()).await?) };
    let response = checkout.run(charge).await.unwrap();
    assert_eq!((response.status(), runs.count()), (StatusCode::OK, 1));
}

#[tokio::test(start_paused = true)]
async fn key_of_the_caller_leaves_retries_to_the_outer_stack() {
    let (requests, calls) = (RunCounter::default(), RunCounter::default());
    let counted = requests.clone();
    let bank = Stack::client("bank").idempotency_keys().build().unwrap();
    let bank = bank.service(service_fn(move |_: Request<String>| {
        counted.count_run();
        std::future::ready(Err::<Response<String>, _>(io::Error::other("reset")))
    }));
    let checkout = Stack::plain_client("checkout").retry(3).build().unwrap();
    let charge = || {
        calls.count_run();
        let request = Request::post("/").header("idempotency-key", "order-7");
        bank.clone().oneshot(request.body(String::new()).unwrap())
    };
    assert!(checkout.run(charge).await.is_err());
    assert_eq!((calls.count(), requests.count()), (3, 3));
}
