//! Endpoints that fail after their response headers.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use mainstay::balance::{Balance, BalanceConfig, BalanceHandle, Endpoint};
use mainstay::grpc::IdempotentMethods;
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer};
use mainstay::stack::Stack;
use mainstay::{Deadline, Rng};
use test_support::{MS, SECOND};
use tokio::time::sleep;
use tonic::body::Body;
use tower::util::BoxCloneSyncService;
use tower::{Layer as _, ServiceExt, service_fn};

use crate::fixtures::{ejected, in_flight};

#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    /// A gRPC status in the trailers. Only a call with the status 0 takes time.
    Trailers(u16),
    /// A gRPC status in the response headers.
    Headers(u16),
    Cut,
    Stalls,
    /// The response headers arrive at once, and the body takes this many milliseconds.
    Streams(u32),
}

type Replica = BoxCloneSyncService<Request<Body>, Response<Body>, io::Error>;

async fn respond(end: End) -> io::Result<Response<Body>> {
    let mut head = Response::builder().header("content-type", "application/grpc");
    match end {
        End::Trailers(0) => sleep(20 * MS).await,
        End::Headers(status) => head = head.header("grpc-status", status),
        _ => {}
    }
    let last = async move {
        match end {
            End::Cut => Err(io::Error::other("cut")),
            End::Stalls => std::future::pending().await,
            End::Streams(millis) => {
                sleep(millis * MS).await;
                Ok(Frame::trailers(HeaderMap::from_iter([(
                    "grpc-status".parse().unwrap(),
                    0.into(),
                )])))
            }
            End::Trailers(status) | End::Headers(status) => {
                let status = ("grpc-status".parse().unwrap(), status.into());
                Ok(Frame::<Bytes>::trailers(HeaderMap::from_iter([status])))
            }
        }
    };
    let body = Body::new(StreamBody::new(stream::once(last)));
    Ok(head.body(body).unwrap())
}

fn one(name: &str, end: End) -> Endpoint<Replica> {
    Endpoint::new(name, Replica::new(service_fn(move |_| respond(end))))
}

/// Returns an endpoint whose responses end as `end`, and two that work in the given tier.
fn endpoints(end: End, tier: u8) -> [Endpoint<Replica>; 3] {
    let works = |name| one(name, End::Trailers(0)).tier(tier);
    [one("a", end), works("b"), works("c")]
}

/// Sends 300 calls, eight at a time, and reads their bodies.
async fn read_all(is_grpc: bool, endpoints: [Endpoint<Replica>; 3]) -> BalanceHandle {
    let (config, rng) = (BalanceConfig::default(), Rng::seeded(1));
    let request = || {
        Request::post("/shop.Stock/Get")
            .body(Body::empty())
            .unwrap()
    };
    let calls = stream::iter(0..300);
    if is_grpc {
        let pool = Balance::grpc("stock", endpoints, config).unwrap().rng(rng);
        let stack = Stack::tonic_client(
            "stock",
            IdempotentMethods::new(["/shop.Stock/Get"]).unwrap(),
        );
        let client = stack.build().unwrap().service(pool.clone());
        let read = async |_| {
            drop(
                client
                    .clone()
                    .oneshot(request())
                    .await
                    .unwrap()
                    .collect()
                    .await,
            );
        };
        calls.for_each_concurrent(8, read).await;
        return pool.handle();
    }
    let pool = Balance::http("stock", endpoints, config).unwrap().rng(rng);
    let stack = Stack::client("stock").body_timeout(SECOND).build().unwrap();
    let client = stack.service(
        pool.clone()
            .map_request(|it: Request<String>| it.map(Body::new)),
    );
    let read = async |call| {
        let sent = client.clone().oneshot(Request::new(String::new()));
        // The first bodies end at the caller's deadline if they stall.
        let left = if call < 8 { 100 * MS } else { 60 * SECOND };
        drop(
            Deadline::within(left)
                .scope(sent)
                .await
                .unwrap()
                .collect()
                .await,
        );
    };
    calls.for_each_concurrent(8, read).await;
    pool.handle()
}

#[tokio::test(start_paused = true)]
async fn quick_headers_with_a_failing_body_attract_no_calls() {
    for (is_grpc, end, is_failure) in [
        (false, End::Cut, true),
        (true, End::Cut, true),
        (true, End::Trailers(14), true),
        (true, End::Trailers(12), false),
        (true, End::Headers(12), false),
    ] {
        let bad = &read_all(is_grpc, endpoints(end, 0)).await.snapshot()[0];
        assert!(
            (1..=if is_failure { 20 } else { 100 }).contains(&bad.calls()),
            "{bad} with {end:?}"
        );
        assert_eq!(bad.failures(), bad.calls() * u64::from(is_failure));
    }
}

#[tokio::test(start_paused = true)]
async fn failing_bodies_in_a_tier_cause_a_failover() {
    for (is_grpc, end) in [(false, End::Cut), (true, End::Trailers(14))] {
        let handle = read_all(is_grpc, endpoints(end, 1)).await;
        assert_eq!(ejected(&handle), [0], "{end:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_body_is_a_failure_unless_the_deadline_ends_it() {
    let bad = &read_all(false, endpoints(End::Stalls, 1)).await.snapshot()[0];
    assert!((9..40).contains(&bad.calls()), "{bad}");
    assert_eq!(bad.failures(), bad.calls() - 8);
}

#[tokio::test(start_paused = true)]
async fn replica_that_streams_slowly_gets_fewer_streams() {
    for is_grpc in [false, true] {
        let all = [("a", 500), ("b", 50), ("c", 50)].map(|(name, it)| one(name, End::Streams(it)));
        let handle = read_all(is_grpc, all).await;
        assert!(handle.snapshot()[0].calls() < 45, "{:?}", handle.snapshot());
        assert_eq!(in_flight(&handle), [0; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn open_stream_counts_as_load_but_kept_headers_do_not() {
    let endpoints = [one("a", End::Streams(50))];
    let pool = Balance::http("stock", endpoints, BalanceConfig::default()).unwrap();
    let (handle, request) = (pool.handle(), || Request::new(String::new()));
    let pool = pool.map_request(|it: Request<String>| it.map(Body::new));
    let _head = pool
        .clone()
        .oneshot(request())
        .await
        .unwrap()
        .into_parts()
        .0;
    let client = Stack::client("stock").build().unwrap().service(pool);
    let mut read = client.clone().oneshot(request()).await.unwrap();
    let dropped = client.oneshot(request()).await.unwrap();
    assert_eq!(in_flight(&handle), [2]);
    drop(dropped);
    assert_eq!(in_flight(&handle), [1]);
    read.frame().await;
    assert_eq!(in_flight(&handle), [0]);
}

/// Opens 60 idle streams while `c` is down. After `pause`, sends 300 calls with keys or without,
/// `gap` apart. Returns how many of them reach `c`, whose responses then end as `end`.
async fn calls_beside_streams(end: End, has_keys: bool, pause: Duration, gap: Duration) -> u64 {
    let is_down = Arc::new(AtomicBool::new(true));
    let replica = |name: &'static str| {
        let is_down = Arc::clone(&is_down);
        let service = service_fn(move |request: Request<Body>| {
            respond(match request.uri().path() {
                _ if name == "c" && is_down.load(Relaxed) => End::Headers(14),
                "/shop.Stock/Watch" => End::Stalls,
                _ if name == "c" => end,
                _ => End::Trailers(0),
            })
        });
        Endpoint::new(name, Replica::new(service))
    };
    let config = BalanceConfig::default().eject_after(1000);
    let pool = Balance::grpc("stock", ["a", "b", "c"].map(replica), config).unwrap();
    let key = |request: &Request<Body>| request.headers().get("key").cloned();
    let pool = pool.rng(Rng::seeded(1)).by_key(key);
    let stack = Stack::tonic_client(
        "stock",
        IdempotentMethods::new(["/shop.Stock/Get"]).unwrap(),
    );
    let client = stack.build().unwrap().service(pool.clone());
    let mut streams = Vec::new();
    for _ in 0..60 {
        let watch = Request::post("/shop.Stock/Watch").body(Body::empty());
        streams.push(client.clone().oneshot(watch.unwrap()).await.unwrap());
    }
    is_down.store(false, Relaxed);
    sleep(pause).await;
    let before = pool.handle().snapshot()[2].calls();
    let write = async |nth: u32| {
        sleep(gap * nth).await;
        let mut request = Request::post("/shop.Stock/Put")
            .body(Body::empty())
            .unwrap();
        if has_keys {
            request.headers_mut().insert("key", nth.into());
        }
        let response = client.clone().oneshot(request).await.unwrap();
        drop(response.collect().await);
    };
    join_all((0..300).map(write)).await;
    pool.handle().snapshot()[2].calls() - before
}

#[tokio::test(start_paused = true)]
async fn idle_streams_send_no_calls_to_an_endpoint_that_fails() {
    for (has_keys, most) in [(false, 15), (true, 115)] {
        let calls = calls_beside_streams(End::Headers(14), has_keys, MS, 30 * MS).await;
        assert!(calls <= most, "{calls}");
    }
}

#[tokio::test(start_paused = true)]
async fn old_streams_do_not_skew_the_shares_of_a_burst() {
    let calls = calls_beside_streams(End::Trailers(0), false, 60 * SECOND, Duration::ZERO).await;
    assert!((95..=105).contains(&calls), "{calls}");
}

#[tokio::test(start_paused = true)]
async fn body_timeout_without_limits_hides_no_trailers() {
    let off = BodyTimeoutConfig::default().enabled(false);
    let unlimited = BodyTimeoutConfig::default()
        .first(Duration::MAX)
        .idle(Duration::MAX);
    for config in [off, unlimited] {
        let endpoints = endpoints(End::Trailers(14), 1);
        let pool = Balance::grpc("stock", endpoints, BalanceConfig::default()).unwrap();
        let limit = BodyTimeoutLayer::new("stock", config).unwrap();
        let stack = Stack::tonic_client("stock", IdempotentMethods::default());
        let client = stack.build().unwrap().service(limit.layer(pool.clone()));
        for _ in 0..20 {
            let request = Request::post("/shop.Stock/Get").body(Body::empty());
            let response = client.clone().oneshot(request.unwrap()).await.unwrap();
            response.collect().await.unwrap();
        }
        assert_eq!(ejected(&pool.handle()), [0]);
    }
}
