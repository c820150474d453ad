//! The end of a drain, the bodies that get none, and the cost of a healthy call.

use std::convert::Infallible;
use std::future::{pending, ready};
use std::time::Duration;

use futures::FutureExt as _;
use http::{Method, Request, Response, Version};
use http_body_util::BodyExt as _;
use mainstay::http::{DrainBodyLayer, DrainedBody};
use test_support::{Broken, MS, SECOND, data, trailers};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep};
use tower::{Layer as _, Service as _, service_fn};

use super::{LONG, SHORT, Upload, announces_close, call, metered, reject, upload};

const DRAINED: &str = "drain_bodies_total{drained} 1";
const CUT: &str = "drain_bodies_total{cut} 1";
const SKIPPED: &str = "drain_bodies_total{skipped} 1";
const MIB: u64 = 1024 * 1024;

#[tokio::test(start_paused = true)]
async fn unread_body_is_read_to_its_end() {
    let (layer, metrics) = metered(DrainBodyLayer::new);
    let (client, request) = upload(LONG);
    reject(&layer, request).await;
    for _ in 0..3 {
        sleep(499 * MS).await;
        assert!(client.send(LONG / 3));
    }
    assert_eq!(client.time_until_close().await, Duration::ZERO);
    assert_eq!(metrics.changes(), [DRAINED]);
}

#[tokio::test(start_paused = true)]
async fn client_that_leaves_ends_its_drain() {
    let (layer, metrics) = metered(DrainBodyLayer::new);
    let (client, request) = upload(LONG);
    reject(&layer, request).await;
    client.0.send(Err(Broken)).unwrap();
    assert_eq!(client.time_until_close().await, Duration::ZERO);
    assert_eq!(metrics.changes(), [DRAINED]);
}

#[tokio::test(start_paused = true)]
async fn stalled_body_is_cut_after_500_ms() {
    let (layer, metrics) = metered(DrainBodyLayer::new);
    let (client, request) = upload(LONG);
    reject(&layer, request).await;
    assert_eq!(client.time_until_close().await, 500 * MS);
    assert_eq!(metrics.changes(), [CUT]);
}

#[tokio::test(start_paused = true)]
async fn trickling_body_is_cut_after_2_s() {
    let (layer, metrics) = metered(DrainBodyLayer::new);
    let (client, request) = upload(None);
    let start = Instant::now();
    reject(&layer, request).await;
    for _ in 0..4 {
        sleep(450 * MS).await;
        assert!(client.send(1));
    }
    client.time_until_close().await;
    assert_eq!(start.elapsed(), 2 * SECOND);
    assert_eq!(metrics.changes(), [CUT]);
}

#[tokio::test(start_paused = true)]
async fn reading_stops_at_16_mib_and_the_close_waits() {
    let (layer, metrics) = metered(DrainBodyLayer::new);
    for (first_frame, close_after, count) in [
        (16 * MIB - 1, Duration::ZERO, DRAINED),
        (16 * MIB, 500 * MS, CUT),
    ] {
        let (client, request) = upload(first_frame + 1);
        reject(&layer, request).await;
        client.send(first_frame);
        client.send(1);
        assert_eq!(client.time_until_close().await, close_after);
        assert_eq!(metrics.changes(), [count]);
    }
}

#[tokio::test(start_paused = true)]
async fn bodies_above_the_concurrency_are_skipped() {
    for (layer, drained) in [
        (DrainBodyLayer::new(), 512),
        (DrainBodyLayer::new().concurrency(0), 0),
        (DrainBodyLayer::new().concurrency(1), 1),
        (DrainBodyLayer::new().concurrency(usize::MAX), 513),
    ] {
        // The second round needs the permits of the first.
        for _ in 0..2 {
            let mut clients = Vec::new();
            for _ in 0..513 {
                let (client, request) = upload(LONG);
                assert!(announces_close(&reject(&layer.clone(), request).await));
                clients.push(client);
            }
            clients.retain(super::Client::is_open);
            assert_eq!(clients.len(), drained);
            sleep(SECOND).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn skipped_body_is_counted() {
    let (layer, metrics) = metered(DrainBodyLayer::new);
    reject(&layer.concurrency(0), upload(LONG).1).await;
    assert_eq!(metrics.changes(), [SKIPPED]);
}

#[tokio::test(start_paused = true)]
async fn body_that_awaits_continue_is_drained_only_once_polled() {
    let (layer, metrics) = metered(DrainBodyLayer::new);
    let expecting = || {
        let (client, mut request) = upload(LONG);
        let value = "100-continue".parse().unwrap();
        request.headers_mut().insert("expect", value);
        (client, request)
    };
    let (client, request) = expecting();
    assert!(announces_close(&reject(&layer, request).await));
    assert!(!client.is_open());
    assert_eq!(metrics.changes(), [SKIPPED]);

    let (client, request) = expecting();
    let polls_once = async |mut request: Request<DrainedBody<Upload>>| {
        assert!(request.body_mut().frame().now_or_never().is_none());
        Response::new(String::new())
    };
    call(&layer, request, polls_once).await;
    assert!(client.is_open());
}

#[tokio::test(start_paused = true)]
async fn http_2_and_connect_get_no_drain() {
    let (layer, metrics) = metered(DrainBodyLayer::new);
    for (version, method) in [
        (Version::HTTP_2, Method::POST),
        (Version::HTTP_3, Method::POST),
        (Version::HTTP_11, Method::CONNECT),
    ] {
        let (client, mut request) = upload(LONG);
        *request.version_mut() = version;
        *request.method_mut() = method;
        assert!(reject(&layer, request).await.headers().is_empty());
        assert!(!client.is_open(), "{version:?}");
    }
    assert_eq!(metrics.changes(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn body_that_is_read_passes_unchanged_and_gets_no_drain() {
    let (layer, metrics) = metered(DrainBodyLayer::new);
    let echo = async |request: Request<DrainedBody<Upload>>| {
        let text = match request.into_body().collect().await {
            Ok(body) => format!("{:?} {:?}", body.trailers().cloned(), body.to_bytes()),
            Err(Broken) => "broken".to_owned(),
        };
        Response::new(text)
    };
    for (last, expected) in [
        (data("b"), r#"None b"ab""#),
        (trailers(&[("sum", "1")]), r#"Some({"sum": "1"}) b"a""#),
        (Err(Broken), "broken"),
    ] {
        let (client, request) = upload(None);
        client.0.send(data("a")).unwrap();
        client.0.send(last).unwrap();
        drop(client);
        let response = call(&layer, request, echo).await;
        assert_eq!(response.body(), expected);
        assert!(response.headers().is_empty(), "{expected}");
    }
    sleep(SECOND).await;
    assert_eq!(metrics.changes(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn dropped_call_leaves_no_drain_behind_for_long() {
    let (layer, metrics) = metered(DrainBodyLayer::new);
    let (client, request) = upload(LONG);
    let hangs = async |_request| pending::<Response<String>>().await;
    assert!(call(&layer, request, hangs).now_or_never().is_none());
    assert_eq!(client.time_until_close().await, 500 * MS);
    assert_eq!(metrics.changes(), [CUT]);
}

#[test]
fn drop_needs_neither_a_runtime_nor_timers() {
    let (layer, metrics) = metered(DrainBodyLayer::new);
    let (client, request) = upload(LONG);
    reject(&layer, request).now_or_never().unwrap();
    assert!(!client.is_open());
    assert_eq!(metrics.changes(), [SKIPPED]);

    let without_timers = Builder::new_current_thread().build().unwrap();
    let response = without_timers.block_on(reject(&layer, upload(LONG).1));
    assert!(announces_close(&response));
}

#[test]
fn only_a_long_http_1_body_costs_an_allocation() {
    // The response keeps the body, so that neither a drain nor the body's own drop is counted.
    let inner = service_fn(|request: Request<DrainedBody<Upload>>| {
        ready(Ok::<_, Infallible>(Response::new(request.into_body())))
    });
    let mut service = DrainBodyLayer::new().layer(inner);
    for (version, length, allocations) in [
        (Version::HTTP_11, Some(0), 0),
        (Version::HTTP_11, Some(SHORT), 0),
        (Version::HTTP_11, Some(SHORT + 1), 1),
        (Version::HTTP_11, None, 1),
        (Version::HTTP_2, Some(LONG), 0),
        (Version::HTTP_2, None, 0),
    ] {
        let (_client, mut request) = upload(length);
        *request.version_mut() = version;
        // The layer's mark would otherwise create the map of extensions.
        request.extensions_mut().insert(());
        let mut response = None;
        let counted = allocation_counter::measure(|| {
            response = service.call(request).now_or_never();
        });
        assert!(response.is_some());
        assert_eq!(counted.count_total, allocations, "{version:?} {length:?}");
    }
}
