//! Retries of gRPC calls, which are decided by the response headers.

use http::Response;
use http_body_util::BodyExt;
use mainstay::grpc::IdempotentMethods;
use mainstay::http::{ReplayBody, ReplayBodyLayer};
use mainstay::retry::{RetryConfig, RetryHandle, RetryLayer, Stop};
use test_support::{Body, Broken, SECOND};
use tokio::time::Instant;
use tower::{Layer, ServiceExt};

use super::fixtures::{Upstream, reply, request, status, streaming, trailers_only};

const COUNT: &str = "/shop.Stock/Count";
const TAKE: &str = "/shop.Stock/Take";

/// Calls a method with retries. Returns the response, and the handle of the retry layer.
async fn call(upstream: &Upstream, path: &str) -> (Response<Body>, RetryHandle) {
    let layer = RetryLayer::grpc("stock", RetryConfig::default()).unwrap();
    let layer = layer.replay(IdempotentMethods::new([COUNT]).unwrap());
    let service = layer.layer(upstream.clone());
    let response = service.oneshot(request(path)).await.unwrap();
    (response, layer.handle())
}

fn code(response: &Response<Body>) -> Option<&str> {
    Some(response.headers().get("grpc-status")?.to_str().unwrap())
}

#[tokio::test(start_paused = true)]
async fn failure_in_headers_is_retried_with_attempt_header() {
    let upstream = Upstream::of([status("14"), status("8")]);
    let (response, retry) = call(&upstream, COUNT).await;
    assert_eq!(code(&response), None, "the third response is a stream");
    let before: Vec<_> = upstream.sent().into_iter().map(|sent| sent.1).collect();
    assert_eq!(before, [None, Some("1".into()), Some("2".into())]);
    assert_eq!(retry.snapshot().further_attempts(), 2);
}

#[tokio::test(start_paused = true)]
async fn failure_in_trailers_is_not_retried() {
    let upstream = Upstream::of([reply("14")]);
    let (response, _) = call(&upstream, COUNT).await;
    let read = response.into_body().collect().await.unwrap();
    assert_eq!(read.trailers().unwrap()["grpc-status"], "14");
    assert_eq!(upstream.sent().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn unlisted_method_is_not_retried() {
    let upstream = Upstream::of([status("14")]);
    let (response, retry) = call(&upstream, TAKE).await;
    assert_eq!(code(&response), Some("14"));
    assert_eq!(retry.snapshot().stops(Stop::NotSafe), 1);

    let preset = RetryLayer::grpc("stock", RetryConfig::default()).unwrap();
    let upstream = Upstream::of([status("14")]);
    let service = preset.layer(upstream.clone());
    service.oneshot(request(COUNT)).await.unwrap();
    assert_eq!(upstream.sent().len(), 1, "no method is retried by default");
}

#[tokio::test(start_paused = true)]
async fn retry_waits_for_pushback() {
    for (millis, least, most) in [("1234", 1234, 2235), ("0", 0, 0)] {
        let busy = [("grpc-status", "14"), ("grpc-retry-pushback-ms", millis)];
        let upstream = Upstream::of([trailers_only(&busy)]);
        let start = Instant::now();
        call(&upstream, COUNT).await;
        assert!((least..=most).contains(&start.elapsed().as_millis()));
        assert_eq!(upstream.sent().len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn forbidding_or_too_long_pushback_ends_the_call() {
    for millis in ["-1", "soon", "20001"] {
        let busy = [("grpc-status", "14"), ("grpc-retry-pushback-ms", millis)];
        let upstream = Upstream::of([trailers_only(&busy)]);
        let (response, retry) = call(&upstream, COUNT).await;
        assert_eq!(code(&response), Some("14"));
        assert_eq!(retry.snapshot().stops(Stop::Pushback), 1, "{millis}");
    }
}

#[tokio::test(start_paused = true)]
async fn retry_waits_for_delay_in_retry_info() {
    let details =
        "CA4SBGJ1c3kaNgoodHlwZS5nb29nbGVhcGlzLmNvbS9nb29nbGUucnBjLlJldHJ5SW5mbxIKCggIAxCAyrXuAQ";
    let busy = [("grpc-status", "8"), ("grpc-status-details-bin", details)];
    let upstream = Upstream::of([trailers_only(&busy)]);
    let start = Instant::now();
    call(&upstream, COUNT).await;
    let asked = 3 * SECOND + SECOND / 2;
    assert!((asked..asked + 2 * SECOND).contains(&start.elapsed()));
}

#[tokio::test(start_paused = true)]
async fn permanent_statuses_are_not_retried() {
    for number in [1, 2, 3, 4, 5, 6, 7, 9, 10, 11, 12, 13, 15, 16] {
        let upstream = Upstream::of([status(&number.to_string())]);
        let (_, retry) = call(&upstream, COUNT).await;
        assert_eq!(upstream.sent().len(), 1, "{number}");
        assert_eq!(retry.snapshot().further_attempts(), 0);
    }
}

/// Sends a streamed body of three bytes, which is recorded up to a limit. The service reads it in
/// each attempt.
#[tokio::test(start_paused = true)]
async fn body_above_recording_limit_is_not_retried() {
    for (cap, expected) in [(0, 1), (2, 1), (3, 3)] {
        let layer = RetryLayer::grpc("stock", RetryConfig::default()).unwrap();
        let handle = layer.handle();
        let sent = std::sync::atomic::AtomicU32::new(0);
        let read = |request: http::Request<ReplayBody<Body>>| {
            sent.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            async {
                let body = request.into_body().collect().await.unwrap();
                assert_eq!(body.to_bytes(), "abc");
                Ok::<_, mainstay::Error<Broken>>(status("14"))
            }
        };
        let service = tower::ServiceBuilder::new()
            .layer(ReplayBodyLayer::new().cap(cap))
            .layer(layer.replay(IdempotentMethods::new([COUNT]).unwrap()))
            .service_fn(read);
        let frame = Ok(http_body::Frame::data(bytes::Bytes::from_static(b"abc")));
        let body = streaming([frame]).into_body();
        let request = http::Request::post(COUNT).body(body).unwrap();
        let response = service.oneshot(request).await.unwrap();
        assert_eq!(code(&response), Some("14"));
        assert_eq!(sent.into_inner(), expected, "cap {cap}");
        let stops = handle.snapshot().stops(Stop::NotReplayable);
        assert_eq!(stops, u64::from(expected == 1));
    }
}

#[tokio::test(start_paused = true)]
async fn attempt_header_of_incoming_request_is_removed() {
    let mut forwarded = request(COUNT);
    let earlier = "7".parse().unwrap();
    forwarded
        .headers_mut()
        .insert("grpc-previous-rpc-attempts", earlier);
    let upstream = Upstream::default();
    let layer = RetryLayer::grpc("stock", RetryConfig::default()).unwrap();
    let service = layer.layer(upstream.clone());
    service.oneshot(forwarded).await.unwrap();
    assert_eq!(upstream.sent(), [(COUNT.to_owned(), None)]);
}
