//! `retry_codes` on a retry layer and on a tonic client's stack.

use std::convert::Infallible;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use mainstay::breaker::{BreakerConfig, State};
use mainstay::grpc::{ByCode, IdempotentMethods};
use mainstay::http::RequestContext;
use mainstay::retry::{RetryLayer, WindowedBudget};
use mainstay::stack::{Stack, StackBuilder, TonicClient};
use test_support::tonic_fixtures::KitClient;
use test_support::{Body, SECOND};
use tokio::time::Instant;
use tonic::{Code, Status};
use tower::{Layer as _, ServiceExt as _, service_fn};

use super::fixtures::{Upstream, reply, request, status, trailers_only};

const GET: &str = "/kit.Kit/Get";
const SET: &str = "/kit.Kit/Set";

type GrpcRetry = RetryLayer<ByCode, IdempotentMethods, RequestContext>;

fn reads() -> IdempotentMethods {
    IdempotentMethods::new([GET]).unwrap()
}

fn retry(codes: &[Code]) -> GrpcRetry {
    let layer = RetryLayer::grpc("kit", 3).unwrap().replay(reads());
    layer.retry_codes(codes).unwrap()
}

/// Returns whether a call is sent again after its first response.
async fn is_retried(layer: GrpcRetry, path: &str, first: Response<Body>) -> bool {
    let upstream = Upstream::of([first]);
    let service = layer.layer(upstream.clone());
    service.oneshot(request(path)).await.unwrap();
    upstream.sent().len() > 1
}

fn with_pushback(code: &str, millis: &str) -> Response<Body> {
    trailers_only(&[("grpc-status", code), ("grpc-retry-pushback-ms", millis)])
}

#[tokio::test(start_paused = true)]
async fn each_code_is_retried_only_if_it_is_listed() {
    for listed in 1..=16 {
        for sent in 0..=16 {
            let layer = retry(&[Code::from_i32(listed)]);
            let is_retried = is_retried(layer, GET, status(&sent.to_string())).await;
            assert_eq!(is_retried, sent == listed, "listed {listed}, sent {sent}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn listed_code_does_not_retry_a_write() {
    assert!(!is_retried(retry(&[Code::Internal]), SET, status("13")).await);
}

#[tokio::test(start_paused = true)]
async fn listed_code_in_trailers_is_not_retried() {
    assert!(!is_retried(retry(&[Code::Internal]), GET, reply("13")).await);
}

#[tokio::test(start_paused = true)]
async fn pushback_sets_the_wait_or_stops_the_retry() {
    let start = Instant::now();
    assert!(is_retried(retry(&[Code::NotFound]), GET, with_pushback("5", "3000")).await);
    assert!(start.elapsed() >= 3 * SECOND);
    assert!(!is_retried(retry(&[Code::NotFound]), GET, with_pushback("5", "-1")).await);
}

#[tokio::test(start_paused = true)]
async fn pushback_does_not_add_a_code() {
    for code in ["8", "10", "14"] {
        let first = with_pushback(code, "10");
        assert!(!is_retried(retry(&[Code::Internal]), GET, first).await);
    }
}

#[tokio::test(start_paused = true)]
async fn status_of_a_proxy_counts_as_its_code() {
    for http_status in [429, 502, 503] {
        let first = || {
            let mut response = trailers_only(&[]);
            *response.status_mut() = StatusCode::from_u16(http_status).unwrap();
            response
        };
        assert!(is_retried(retry(&[Code::Unavailable]), GET, first()).await);
        assert!(!is_retried(retry(&[Code::Internal]), GET, first()).await);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_is_refunded_unless_the_service_had_too_much_work() {
    let of_proxy = |status| {
        let mut response = trailers_only(&[]);
        *response.status_mut() = StatusCode::from_u16(status).unwrap();
        response
    };
    for (first, is_refunded) in [
        (status("14"), true),
        (of_proxy(502), true),
        (status("4"), false),
        (status("8"), false),
        (of_proxy(429), false),
        (of_proxy(504), false),
        (with_pushback("14", "10"), false),
    ] {
        let case = format!("{} {:?}", first.status(), first.headers());
        let budget = Arc::new(WindowedBudget::default());
        let before = budget.balance();
        let layer = retry(&[
            Code::Unavailable,
            Code::DeadlineExceeded,
            Code::ResourceExhausted,
        ]);
        assert!(is_retried(layer.budget(Arc::clone(&budget)), GET, first).await);
        assert_eq!(budget.balance() == before, is_refunded, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn later_classifier_replaces_the_list() {
    let layer = || retry(&[Code::Internal]).classify(ByCode::default());
    assert!(is_retried(layer(), GET, status("14")).await);
    assert!(!is_retried(layer(), GET, status("13")).await);
}

fn stack() -> StackBuilder<TonicClient> {
    Stack::tonic_client("kit", reads())
}

#[test]
fn ok_and_a_later_classifier_fail_the_build() {
    let error = stack().retry_codes([Code::Ok]).build().unwrap_err();
    assert!(error.to_string().contains("retry_codes"), "{error}");
    let both = stack()
        .retry_codes([Code::Aborted])
        .classify(ByCode::default());
    let error = both.build().unwrap_err();
    assert!(error.to_string().contains("retry_codes"), "{error}");
}

/// Makes one call through a stack. Returns the number of attempts, and the state of the circuit.
async fn attempts(
    builder: StackBuilder<TonicClient>,
    path: &'static str,
    failure: Option<Status>,
) -> (u32, State) {
    let (server, attempts) = failing(failure);
    let stack = builder.build().unwrap();
    let mut client = KitClient::new(stack.boxed(server));
    client.unary(path, Bytes::new()).await.unwrap_err();
    let circuit = stack.handle().breaker().unwrap().state();
    (attempts.load(SeqCst), circuit)
}

type Server = tower::util::BoxCloneSyncService<
    Request<tonic::body::Body>,
    Response<tonic::body::Body>,
    Infallible,
>;

/// Returns a server that responds with `failure`, or hangs without one, and its number of calls.
fn failing(failure: Option<Status>) -> (Server, Arc<AtomicU32>) {
    let attempts = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&attempts);
    let server = Server::new(service_fn(move |_| {
        counter.fetch_add(1, SeqCst);
        let failure = failure.clone();
        async move {
            match failure {
                Some(status) => Ok(status.into_http()),
                None => std::future::pending().await,
            }
        }
    }));
    (server, attempts)
}

#[tokio::test(start_paused = true)]
async fn list_does_not_change_what_the_breaker_counts() {
    let breaker = BreakerConfig::textbook(SECOND).consecutive_failures(NonZeroU32::MIN);
    let stack = || {
        stack()
            .breaker(breaker.clone())
            .retry_codes([Code::Aborted])
    };
    let listed = attempts(stack(), GET, Some(Status::aborted(""))).await;
    assert_eq!(listed, (3, State::Closed));
    let unlisted = attempts(stack(), GET, Some(Status::internal(""))).await;
    assert_eq!(unlisted, (1, State::Open));
}

#[tokio::test(start_paused = true)]
async fn timeout_is_retried_with_an_empty_list() {
    let no_codes: [Code; 0] = [];
    assert_eq!(
        attempts(stack().retry_codes(no_codes), GET, None).await.0,
        3
    );
}

#[tokio::test(start_paused = true)]
async fn running_duplicate_of_a_keyed_write_is_retried() {
    let stack = stack().keyed_writes([SET]).retry_codes([Code::Internal]);
    let stack = stack.build().unwrap();
    let mut running = Status::aborted("the first attempt is still running");
    let wait = "1000".parse().unwrap();
    running
        .metadata_mut()
        .insert("grpc-retry-pushback-ms", wait);
    for (failure, expected) in [(running, 3), (Status::aborted("a conflict"), 1)] {
        let (server, attempts) = failing(Some(failure));
        let mut client = KitClient::new(stack.boxed(server));
        client.unary(SET, Bytes::new()).await.unwrap_err();
        assert_eq!(attempts.load(SeqCst), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_methods_overrides_the_list_of_reads() {
    let down = || Some(Status::unavailable(""));
    assert_eq!(
        attempts(stack().retry_methods(["GET"]), GET, down())
            .await
            .0,
        1
    );
    assert_eq!(
        attempts(stack().retry_methods(["*"]), SET, down()).await.0,
        3
    );
}
