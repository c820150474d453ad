//! The header `Connection: close`, and the delay of a response.

use std::assert_matches;
use std::pin::pin;
use std::time::Duration;

use futures::future::poll_fn;
use futures::{FutureExt as _, poll};
use http::{Request, Response, StatusCode, Version};
use http_body_util::BodyExt as _;
use mainstay::http::{DrainBodyLayer, DrainedBody};
use test_support::{Broken, MS};
use tokio::time::{Instant, sleep};
use tower::{Layer as _, ServiceExt as _, service_fn};

use super::{LONG, SHORT, Upload, announces_close, call, metered, reject, upload};

#[tokio::test(start_paused = true)]
async fn only_a_long_or_unknown_rest_announces_the_close() {
    let layer = DrainBodyLayer::new();
    for (length, closes) in [
        (Some(0), false),
        (Some(1), false),
        (Some(SHORT), false),
        (Some(SHORT + 1), true),
        (Some(u64::MAX), true),
        (None, true),
    ] {
        let (client, request) = upload(length);
        let response = reject(&layer, request).await;
        assert_eq!(announces_close(&response), closes, "{length:?}");
        assert_eq!(client.is_open(), length != Some(0), "{length:?}");
    }
}

async fn read_one_frame(mut request: Request<DrainedBody<Upload>>) -> Response<String> {
    request.body_mut().frame().await.unwrap().unwrap();
    Response::default()
}

#[tokio::test(start_paused = true)]
async fn part_that_was_read_does_not_count_for_the_close() {
    let layer = DrainBodyLayer::new();
    for (rest, closes) in [(0, false), (SHORT, false), (SHORT + 1, true)] {
        let (client, request) = upload(LONG + rest);
        client.send(LONG);
        let response = call(&layer, request, read_one_frame).await;
        assert_eq!(announces_close(&response), closes, "{rest}");
        assert_eq!(client.is_open(), rest > 0, "{rest}");
    }
}

#[tokio::test(start_paused = true)]
async fn chunked_body_closes_only_if_its_end_is_late() {
    let layer = DrainBodyLayer::new();
    for is_read in [true, false] {
        for (end_after, closes, delay) in [(0, false, 0), (4, false, 4), (6, true, 5)] {
            let (client, request) = upload(None);
            client.send(LONG);
            tokio::spawn(async move {
                sleep(end_after * MS).await;
                drop(client);
            });
            let start = Instant::now();
            let response = if is_read {
                call(&layer, request, read_one_frame).await
            } else {
                reject(&layer, request).await
            };
            assert_eq!(announces_close(&response), closes, "{is_read} {end_after}");
            assert_eq!(start.elapsed(), delay * MS);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn chunked_request_that_asks_for_the_close_does_not_wait() {
    let layer = DrainBodyLayer::new();
    for (connection, delay) in [("close", 0), ("TE, Close", 0), ("keep-alive", 5)] {
        let (client, mut request) = upload(None);
        let value = connection.parse().unwrap();
        request.headers_mut().insert("connection", value);
        let start = Instant::now();
        assert!(announces_close(&reject(&layer, request).await));
        assert_eq!(start.elapsed(), delay * MS, "{connection}");
        assert!(client.is_open(), "the drain goes on");
    }
}

#[tokio::test(start_paused = true)]
async fn broken_chunked_body_announces_the_close() {
    let (layer, metrics) = metered(DrainBodyLayer::new);
    let (client, request) = upload(None);
    client.0.send(Err(Broken)).unwrap();
    assert!(announces_close(&reject(&layer, request).await));
    assert_eq!(metrics.changes(), ["drain_bodies_total{drained} 1"]);
}

#[tokio::test(start_paused = true)]
async fn chunked_body_that_was_cut_earlier_announces_the_close() {
    let (client, request) = upload(None);
    client.send(LONG);
    let slow = async |request| {
        let response = read_one_frame(request).await;
        sleep(600 * MS).await;
        response
    };
    let response = call(&DrainBodyLayer::new(), request, slow).await;
    assert!(announces_close(&response));
}

#[tokio::test(start_paused = true)]
async fn body_that_the_inner_future_keeps_announces_the_close() {
    let inner = service_fn(|request| {
        poll_fn(move |_| {
            let _kept: &Request<DrainedBody<Upload>> = &request;
            Ok::<_, Broken>(Response::new(String::new())).into()
        })
    });
    let service = DrainBodyLayer::new().layer(inner);
    let response = service.oneshot(upload(LONG).1).await;
    assert!(announces_close(&response.unwrap()));
}

#[tokio::test(start_paused = true)]
async fn body_dropped_after_the_headers_is_still_drained() {
    let (client, request) = upload(LONG);
    let echo = async |request: Request<_>| Response::new(request.into_body());
    let response = call(&DrainBodyLayer::new(), request, echo).await;
    assert!(!announces_close(&response));
    drop(response);
    assert_eq!(client.time_until_close().await, 500 * MS);
}

#[tokio::test(start_paused = true)]
async fn upgrade_keeps_its_connection_header() {
    let upgrade = async |_| {
        let response = Response::builder().status(StatusCode::SWITCHING_PROTOCOLS);
        let response = response.header("connection", "upgrade");
        response.body(String::new()).unwrap()
    };
    let response = call(&DrainBodyLayer::new(), upload(LONG).1, upgrade).await;
    assert_eq!(response.headers()["connection"], "upgrade");
}

#[tokio::test(start_paused = true)]
async fn inner_error_passes_through_and_the_body_is_drained() {
    let (client, request) = upload(LONG);
    let inner = service_fn(async |_| Err::<Response<String>, _>(Broken));
    let result = DrainBodyLayer::new().layer(inner).oneshot(request).await;
    assert_matches!(result, Err(Broken));
    assert!(client.is_open());
}

/// Returns the delay of a response, if the upload arrives in `parts` that are 200 ms apart.
async fn delay(version: Version, response_length: Option<u64>, parts: u64) -> Duration {
    let (client, mut request) = upload(LONG);
    *request.version_mut() = version;
    tokio::spawn(async move {
        for _ in 0..parts {
            sleep(200 * MS).await;
            client.send(LONG / parts);
        }
    });
    let start = Instant::now();
    let handler = async |_| Response::new(upload(response_length).1.into_body());
    let response = call(&DrainBodyLayer::new(), request, handler).await;
    assert!(announces_close(&response));
    start.elapsed()
}

#[tokio::test(start_paused = true)]
async fn streamed_http_1_0_response_waits_up_to_500_ms() {
    assert_eq!(delay(Version::HTTP_10, None, 1).await, 200 * MS);
    assert_eq!(delay(Version::HTTP_10, None, 9).await, 500 * MS);
    assert_eq!(delay(Version::HTTP_10, Some(5), 9).await, Duration::ZERO);
    assert_eq!(delay(Version::HTTP_11, None, 9).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn drain_goes_on_if_the_delayed_response_is_dropped() {
    let layer = DrainBodyLayer::new();
    let (client, mut request) = upload(LONG);
    *request.version_mut() = Version::HTTP_10;
    let streamed = async |_| Response::new(upload(None).1.into_body());
    {
        let mut response = pin!(call(&layer, request, streamed).map(drop));
        assert!(poll!(&mut response).is_pending());
    }
    assert_eq!(client.time_until_close().await, 500 * MS);
}
