//! Stacks around tonic's client and server, over one in-process connection.

use std::convert::Infallible;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures::StreamExt;
use http::Request;
use mainstay::breaker::{BreakerConfig, BreakerHandle, BreakerLayer, State};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::{Deadline, DeadlineClientConfig, DeadlineClientLayer};
use mainstay::grpc::{IdempotentMethods, RespondLayer};
use mainstay::hedge::HedgeConfig;
use mainstay::http::{ReplayBody, ReplayBodyLayer};
use mainstay::quota::{QuotaLayer, Rate};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::Stack;
use mainstay::throttle::ThrottleConfig;
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{Ratio, error};
use test_support::SECOND;
use test_support::connection::connection;
use test_support::tonic_fixtures::{Kit, KitClient, answered, many, one, read};
use tokio::time::Instant;
use tonic::body::Body;
use tonic::transport::{Channel, Server};
use tonic::{Code, Status};
use tower::util::MapRequestLayer;
use tower::{Service, ServiceBuilder};

/// Starts a server without layers.
fn serve(kit: Kit) -> Channel {
    let (channel, incoming) = connection();
    let router = Server::builder().add_service(kit);
    tokio::spawn(router.serve_with_incoming(incoming));
    channel
}

/// Creates a client with a complete stack.
fn client(
    channel: Channel,
) -> (
    KitClient<impl Service<Request<Body>, Response = http::Response<Body>, Error = Infallible>>,
    BreakerHandle,
) {
    let breaker = BreakerConfig::default().min_calls(4).jitter(Ratio::ZERO);
    let breaker = BreakerLayer::grpc("kit", breaker).unwrap();
    let circuit = breaker.handle();
    let methods = IdempotentMethods::new(["/kit.Kit/Get"]).unwrap();
    let retry = RetryLayer::grpc("kit", RetryConfig::default()).unwrap();
    let deadline = DeadlineClientConfig::default();
    let stack = ServiceBuilder::new()
        .map_response(read)
        .layer(RespondLayer::new())
        .layer(BulkheadLayer::grpc("kit", BulkheadConfig::default()).unwrap())
        .layer(ReplayBodyLayer::new())
        .layer(retry.replay(methods))
        .layer(breaker)
        .layer(TimeoutLayer::grpc("kit", TimeoutConfig::default()).unwrap())
        .layer(DeadlineClientLayer::grpc("kit", deadline).unwrap())
        .map_result(answered)
        .layer(error::layer())
        .map_request(|request: Request<ReplayBody<Body>>| request.map(Body::new))
        .service(channel);
    (KitClient::new(stack), circuit)
}

const GET: &str = "/kit.Kit/Get";

#[tokio::test(start_paused = true)]
async fn failures_in_trailers_open_circuit_and_reject_next_call() {
    let channel = serve(Kit::new(|_, _| async {
        Ok(many([
            Ok(Bytes::from("first")),
            Err(Status::unavailable("lost")),
        ]))
    }));
    let (mut client, circuit) = client(channel);
    for _ in 0..4 {
        assert_eq!(circuit.state(), State::Closed);
        let mut stream = client.stream(GET, Bytes::new()).await.unwrap();
        assert_eq!(stream.next().await.unwrap().unwrap(), "first");
        let status = stream.next().await.unwrap().unwrap_err();
        assert_eq!(status.code(), Code::Unavailable);
    }
    assert_eq!(circuit.state(), State::Open);

    let status = client.unary(GET, Bytes::new()).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    let message = "The service cannot take the request now.";
    assert_eq!(status.message(), message);
    let pushback = status.metadata().get("grpc-retry-pushback-ms");
    assert_eq!(pushback.unwrap(), "250");
}

#[tokio::test(start_paused = true)]
async fn successes_are_counted_when_tonic_reads_trailers() {
    let channel = serve(Kit::new(|_, request| async {
        Ok(one(request.into_inner()))
    }));
    let (mut client, circuit) = client(channel);
    for _ in 0..3 {
        let reply = client.unary(GET, Bytes::from("echo")).await.unwrap();
        assert_eq!(reply, "echo");
    }
    let mut stream = client.stream(GET, Bytes::from("echo")).await.unwrap();
    while stream.next().await.is_some() {}
    let snapshot = circuit.snapshot();
    assert_eq!((snapshot.calls(), snapshot.failures()), (4, 0));
}

/// tonic's channel ends a unary call by `grpc-timeout` before the layers do. The layers end
/// streams.
#[tokio::test(start_paused = true)]
async fn caller_deadline_is_not_a_service_failure() {
    let channel = serve(Kit::new(|method, _| async move {
        if method == "Hang" {
            return std::future::pending().await;
        }
        let replies = futures::stream::iter([Ok(Bytes::from("first"))]);
        let replies = replies.chain(futures::stream::pending());
        Ok(tonic::Response::new(replies.boxed()))
    }));
    let (mut client, circuit) = client(channel);
    for _ in 0..3 {
        let call = client.unary("/kit.Kit/Hang", Bytes::new());
        let status = Deadline::within(SECOND / 10).scope(call).await.unwrap_err();
        assert_eq!(status.code(), Code::DeadlineExceeded);

        let call = client.stream(GET, Bytes::new());
        let stream = Deadline::within(SECOND / 10).scope(call).await;
        let mut stream = stream.unwrap();
        assert_eq!(stream.next().await.unwrap().unwrap(), "first");
        let status = stream.next().await.unwrap().unwrap_err();
        assert_eq!(status.code(), Code::DeadlineExceeded);
    }
    let snapshot = circuit.snapshot();
    assert_eq!((snapshot.calls(), snapshot.failures()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn closed_connection_is_unavailable_and_a_failure() {
    let (channel, incoming) = connection();
    drop(incoming);
    let (mut client, circuit) = client(channel);
    let status = client.unary(GET, Bytes::new()).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    assert!(circuit.snapshot().failures() > 0);
}

#[tokio::test(start_paused = true)]
async fn failure_in_headers_is_retried_after_its_pushback() {
    type Seen = Arc<Mutex<Vec<(Instant, Option<String>)>>>;
    let seen = Seen::default();
    let record = Arc::clone(&seen);
    let channel = serve(Kit::new(move |_, request| {
        let before = request.metadata().get("grpc-previous-rpc-attempts");
        let before = before.map(|value| value.to_str().unwrap().to_owned());
        let first = before.is_none();
        record.lock().unwrap().push((Instant::now(), before));
        async move {
            if first {
                let mut status = Status::unavailable("later");
                let wait = "1234".parse().unwrap();
                status.metadata_mut().insert("grpc-retry-pushback-ms", wait);
                return Err(status);
            }
            Ok(one(request.into_inner()))
        }
    }));
    // There is no breaker in this stack, because it would also wait for the pushback.
    let retry = RetryLayer::grpc("kit", RetryConfig::default()).unwrap();
    let stack = ServiceBuilder::new()
        .layer(ReplayBodyLayer::new())
        .layer(retry.replay(IdempotentMethods::new([GET]).unwrap()))
        .layer(error::layer())
        .map_request(|request: Request<ReplayBody<Body>>| request.map(Body::new))
        .service(channel);
    let mut client = KitClient::new(stack);
    let reply = client.unary(GET, Bytes::from("echo")).await.unwrap();
    assert_eq!(reply, "echo", "the message was sent again");

    let seen = seen.lock().unwrap();
    let [(first, None), (second, Some(before))] = &seen[..] else {
        panic!("{seen:?}");
    };
    assert_eq!(before, "1");
    assert!((1234..=2235).contains(&(*second - *first).as_millis()));
}

#[tokio::test(start_paused = true)]
async fn server_rejections_reach_client_as_statuses() {
    let (channel, incoming) = connection();
    let limit = TimeoutConfig::default().limit(SECOND);
    let limit_one = BulkheadConfig::default().concurrency(1);
    let server = Server::builder()
        .layer(RespondLayer::new())
        .layer(BulkheadLayer::grpc("api", limit_one).unwrap())
        .layer(TimeoutLayer::grpc("api", limit).unwrap())
        .layer(error::layer())
        .add_service(Kit::new(|method, _| async move {
            match &*method {
                "Hang" => std::future::pending().await,
                "Stream" => {
                    let replies = futures::stream::iter([Ok(Bytes::from("first"))]);
                    let replies = replies.chain(futures::stream::pending());
                    Ok(tonic::Response::new(replies.boxed()))
                }
                _ => Ok(one("here")),
            }
        }));
    tokio::spawn(server.serve_with_incoming(incoming));
    let mut client = KitClient::new(channel);

    let timeout = client.unary("/kit.Kit/Hang", Bytes::new()).await;
    let timeout = timeout.unwrap_err();
    assert_eq!(timeout.code(), Code::DeadlineExceeded);
    assert_eq!(timeout.message(), "The request took too long.");

    let mut stream = client
        .stream("/kit.Kit/Stream", Bytes::new())
        .await
        .unwrap();
    assert_eq!(stream.next().await.unwrap().unwrap(), "first");
    let full = client.unary(GET, Bytes::new()).await.unwrap_err();
    assert_eq!(
        full.code(),
        Code::ResourceExhausted,
        "the stream is still open"
    );
    drop(stream);
    tokio::time::sleep(SECOND).await;
    assert_eq!(client.unary(GET, Bytes::new()).await.unwrap(), "here");
}

#[tokio::test(start_paused = true)]
async fn built_client_hedges_a_call_and_keeps_its_quota() {
    let requests = AtomicU32::new(0);
    let channel = serve(Kit::new(move |_, request| {
        let hangs = requests.fetch_add(1, Ordering::Relaxed) == 100;
        async move {
            if hangs {
                std::future::pending::<()>().await;
            }
            Ok(one(request.into_inner()))
        }
    }));
    let stack = Stack::tonic_client("kit", IdempotentMethods::new([GET]).unwrap())
        .hedge(HedgeConfig::default())
        .throttle(ThrottleConfig::default().count_rate_limits(true))
        .quota(QuotaLayer::grpc("kit", Rate::per_day(102)).unwrap())
        .bulkhead(BulkheadConfig::default().adaptive(true));
    let mut client = KitClient::new(stack.build().unwrap().service(channel));
    let start = Instant::now();
    let calls = tokio::spawn(async move {
        for _ in 0..101 {
            assert_eq!(client.unary(GET, "echo".into()).await.unwrap(), "echo");
        }
        client.unary(GET, Bytes::new()).await.unwrap_err()
    });
    assert_eq!(calls.await.unwrap().code(), Code::Unavailable);
    assert!(start.elapsed() < SECOND);
}

#[tokio::test(start_paused = true)]
async fn stack_of_tonic_has_keys_and_layers_around_attempts() {
    let channel = serve(Kit::new(async |_, _| Err(Status::unavailable("down"))));
    let keys = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&keys);
    let stack = Stack::tonic_client("kit", IdempotentMethods::new([GET]).unwrap())
        .idempotency_keys()
        .around_attempt(MapRequestLayer::new(move |request: Request<_>| {
            let key = request.headers()["idempotency-key"].clone();
            seen.lock().unwrap().push(key);
            request
        }));
    let mut client = KitClient::new(stack.build().unwrap().service(channel));
    client.unary(GET, Bytes::new()).await.unwrap_err();
    let keys = keys.lock().unwrap();
    assert_eq!(*keys, [&keys[0]; 3]);
}
