//! The limits of the clocks, and their stamps in headers.

use std::assert_matches;
use std::collections::HashSet;
use std::convert::Infallible;
use std::time::{Duration, UNIX_EPOCH};

use axum::body::Body;
use axum::routing::get;
use axum::{Extension, Router};
use http::{HeaderMap, Request, Response};
use mainstay_replication::clock::{
    HybridClock, HybridConfig, HybridStamp, LamportClock, LamportStamp, LogicalClock, StampError,
    StampLayer, VectorClock, VectorStamp,
};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::fixtures::assert_fails;

fn hybrid(millis: u64) -> HybridClock {
    let wall = move || UNIX_EPOCH + Duration::from_millis(millis);
    HybridClock::new(HybridConfig::default().wall_clock(wall))
}

fn stamp(millis: u64, counter: u64) -> HybridStamp {
    HybridStamp::from_number((millis << 16) + counter).unwrap()
}

fn nodes(count: usize) -> String {
    let entries: Vec<_> = (0..count).map(|node| format!("n{node}=1")).collect();
    format!("vector1-{}", entries.join(","))
}

#[test]
fn hybrid_stamp_too_far_ahead_changes_nothing() {
    let clock = hybrid(1000);
    assert_fails(
        clock.receive(stamp(1501, 0)),
        "501 ms ahead of the wall clock",
    );
    assert_fails(
        clock.receive(stamp((1 << 47) - 1, 65_535)),
        "max_offset is 500 ms",
    );
    assert_eq!(clock.tick(), stamp(1000, 0));
    assert_eq!(clock.receive(stamp(1500, 65_535)), Ok(stamp(1501, 0)));
    // Offsets do not add up, not even through a full counter.
    assert_fails(clock.receive(stamp(1501, 65_535)), "501 ms ahead");
    assert_fails(clock.receive(stamp(1900, 0)), "900 ms ahead");
    assert_eq!(clock.receive(stamp(0, 0)), Ok(stamp(1501, 1)));
}

#[test]
fn restored_clocks_continue_after_the_saved_stamp() {
    let clock = hybrid(1000).after(stamp(9000, 4));
    assert_eq!(clock.receive(stamp(8000, 0)), Ok(stamp(9000, 5)));
    let clock = LamportClock::new().after("lamport1-9".parse().unwrap());
    assert_eq!(clock.tick().number(), 10);
    let clock = VectorClock::new("a").unwrap();
    let clock = clock.after("vector1-a=4,b=2".parse().unwrap()).unwrap();
    assert_eq!(clock.tick().to_string(), "vector1-a=4294967301,b=2");
}

#[test]
fn restored_vector_clock_accepts_its_unsaved_stamps() {
    let [peer, clock] = ["peer", "a"].map(|node| VectorClock::new(node).unwrap());
    let (saved, unsaved) = (clock.tick(), clock.tick());
    peer.receive(unsaved.clone()).unwrap();
    let clock = VectorClock::new("a").unwrap().after(saved).unwrap();
    assert!(clock.tick() > unsaved);
    peer.receive(clock.receive(peer.tick()).unwrap()).unwrap();
}

#[test]
fn counter_too_far_ahead_changes_nothing() {
    let (clock, at) = (LamportClock::new(), |n| {
        LamportStamp::from_number(n).unwrap()
    });
    for by in [(1 << 48) + 1, u64::MAX / 2] {
        assert_eq!(clock.receive(at(by)), Err(StampError::CounterAhead { by }));
    }
    assert_eq!(clock.tick(), at(1));
    assert_eq!(clock.receive(at((1 << 48) + 1)), Ok(at((1 << 48) + 2)));

    let clock = VectorClock::new("a").unwrap();
    let receive = |text: &str| clock.receive(text.parse().unwrap());
    assert_fails(
        receive("vector1-a=1,b=1"),
        "ahead of this node's own counter",
    );
    assert_fails(
        receive("vector1-b=1,c=9223372036854775807"),
        "the limit is 2^48",
    );
    assert_eq!(receive(&nodes(64)), Err(StampError::TooManyNodes));
    assert_eq!(clock.tick().to_string(), "vector1-a=1");
    let full = receive(&nodes(63)).unwrap();
    assert_eq!(full.to_string().parse(), Ok(full));
    assert_eq!(receive("vector1-b=1"), Err(StampError::TooManyNodes));
    assert_eq!(
        nodes(65).parse::<VectorStamp>(),
        Err(StampError::TooManyNodes)
    );
}

#[test]
fn threads_get_distinct_stamps() {
    let clock = hybrid(1000);
    let stamps: HashSet<_> = std::thread::scope(|scope| {
        let ticks = || (0..20_000).map(|_| clock.tick()).collect::<Vec<_>>();
        let threads = [(); 4].map(|()| scope.spawn(ticks));
        threads
            .into_iter()
            .flat_map(|thread| thread.join().unwrap())
            .collect()
    });
    assert_eq!(stamps.len(), 80_000);
}

#[test]
fn header_must_have_one_stamp_of_this_clock() {
    let (clock, mut headers) = (LamportClock::new(), HeaderMap::new());
    assert_eq!(clock.extract(&headers).unwrap().number(), 1);
    clock.inject(&mut headers);
    assert_eq!(headers["lamport-stamp"], "lamport1-2");
    headers.append("lamport-stamp", "lamport1-9".parse().unwrap());
    assert_fails(clock.extract(&headers), "one header with one stamp");
    headers.insert("lamport-stamp", b"\xff"[..].try_into().unwrap());
    assert_fails(clock.extract(&headers), "malformed");
    assert_eq!(clock.tick().number(), 3);
}

async fn call(client: HybridClock, server: HybridClock) -> Response<Body> {
    let echo = async |Extension(stamp): Extension<HybridStamp>| [("handled", stamp.to_string())];
    let app = Router::new()
        .route("/", get(echo))
        .layer(StampLayer::server(server));
    let client = StampLayer::client(client).layer(app);
    client.oneshot(Request::new(Body::empty())).await.unwrap()
}

#[tokio::test]
async fn layers_order_request_handler_and_response() {
    let response = call(hybrid(1400), hybrid(1000)).await;
    assert_eq!(response.headers()["handled"], stamp(1400, 1).to_string());
    assert_eq!(response.extensions().get(), Some(&stamp(1400, 3)));
}

#[tokio::test]
async fn server_runs_a_request_whose_stamp_is_too_far_ahead() {
    let (server, recorder) = (hybrid(1000), DebuggingRecorder::new());
    let _guard = metrics::set_default_local_recorder(&recorder);
    let response = call(hybrid(2000), server.clone()).await;
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["handled"], stamp(1000, 0).to_string());
    let reason = response.headers()["stamp-error"].to_str().unwrap();
    assert!(reason.contains("1000 ms ahead"), "{reason}");
    assert_eq!(server.tick(), stamp(1000, 2));
    let (key, _, _, count) = recorder.snapshotter().snapshot().into_vec().remove(0);
    assert_eq!(key.key().name(), "mainstay_stamps_rejected_total");
    assert_eq!(count, DebugValue::Counter(1));
}

#[tokio::test]
async fn handler_gets_the_error_unless_the_stamp_is_malformed() {
    let echo = async |Extension(error): Extension<StampError>| [("handled", error.to_string())];
    let app = Router::new().route("/", get(echo));
    let app = app.layer(StampLayer::server(VectorClock::new("a").unwrap()));
    for (text, status) in [("vector1-a=9", 200), (&nodes(64), 200), ("a=9", 400)] {
        let request = Request::get("/").header("vector-stamp", text);
        let request = request.body(Body::empty()).unwrap();
        let response = app.clone().oneshot(request).await.unwrap();
        assert_eq!(response.status(), status);
        let headers = response.headers();
        let reason = (status == 200).then_some(&headers["stamp-error"]);
        assert_eq!(headers.get("handled"), reason);
    }
}

#[tokio::test]
async fn client_keeps_a_response_with_a_bad_stamp() {
    let response = call(hybrid(1000), hybrid(2000)).await;
    assert_eq!(response.status(), 200);
    assert_matches!(
        response.extensions().get(),
        Some(StampError::TimeAhead { .. })
    );

    let plain = service_fn(async |_: Request<()>| Ok::<_, Infallible>(Response::new(())));
    let client = StampLayer::client(LamportClock::new()).layer(plain);
    let response = client.oneshot(Request::new(())).await.unwrap();
    assert_eq!(
        response
            .extensions()
            .get::<LamportStamp>()
            .unwrap()
            .number(),
        2
    );
}
