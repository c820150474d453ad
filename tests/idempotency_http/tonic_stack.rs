//! Tests of a tonic server with the layer, over an in-process connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use futures::StreamExt as _;
use http::Request;
use mainstay::error;
use mainstay::grpc::RespondLayer;
use mainstay::http::Verdict;
use mainstay::idempotency::{
    Execution, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
};
use test_support::SECOND;
use test_support::connection::connection;
use test_support::tonic_fixtures::{Kit, KitClient, Replies, many, one};
use tonic::body::Body;
use tonic::transport::{Channel, Server};
use tonic::{Code, Response, Status};
use tower::ServiceBuilder;

/// Returns the response of a method. `number` counts all runs.
async fn respond(
    method: String,
    request: tonic::Request<Bytes>,
    number: u32,
) -> Result<Response<Replies>, Status> {
    let attempt = request
        .extensions()
        .get::<Execution>()
        .map(Execution::attempt);
    let text = format!("{number} of {:?}, attempt {attempt:?}", request.get_ref());
    match &*method {
        "Charge" => {
            let mut reply = one(text);
            reply
                .metadata_mut()
                .insert("x-charge", "1".parse().unwrap());
            Ok(reply)
        }
        "Slow" => {
            tokio::time::sleep(5 * SECOND).await;
            Ok(one(text))
        }
        "Missing" => Err(Status::not_found(text)),
        "Late" => Ok(many([
            Ok(Bytes::from(text)),
            Err(Status::aborted("a conflict")),
        ])),
        "Lost" => Err(Status::unavailable(text)),
        "Full" => {
            if let Some(execution) = request.extensions().get::<Execution>() {
                execution.release();
            }
            Err(Status::resource_exhausted(text))
        }
        "Said" => {
            let mut reply = one(text);
            reply.extensions_mut().insert(Verdict::Release);
            Ok(reply)
        }
        _ => {
            let late = futures::stream::once(async {
                tokio::time::sleep(3 * SECOND).await;
                Ok(Bytes::from("last"))
            });
            let replies = futures::stream::iter([Ok(Bytes::from(text))]).chain(late);
            Ok(Response::new(replies.boxed()))
        }
    }
}

/// Returns a channel to a new server with the layer.
fn serve(runs: &Arc<AtomicU32>) -> Channel {
    let (channel, incoming) = connection();
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let layer = IdempotencyLayer::grpc("kit", IdempotencyConfig::default(), store).unwrap();
    let runs = Arc::clone(runs);
    let kit = Kit::new(move |method, request| {
        let number = runs.fetch_add(1, Ordering::SeqCst) + 1;
        respond(method, request, number)
    });
    let server = Server::builder()
        .layer(RespondLayer::new())
        .layer(layer.single_tenant())
        .layer(error::layer())
        .add_service(kit);
    tokio::spawn(server.serve_with_incoming(incoming));
    channel
}

/// Returns a client that sends this key with every call.
pub(crate) fn client(
    channel: &Channel,
    key: &'static str,
) -> KitClient<
    impl tower::Service<
        Request<Body>,
        Response = http::Response<Body>,
        Error = tonic::transport::Error,
        Future: Send,
    > + use<>,
> {
    let stack = ServiceBuilder::new().map_request(move |mut request: Request<Body>| {
        let value = key.parse().unwrap();
        request.headers_mut().insert("idempotency-key", value);
        request
    });
    KitClient::new(stack.service(channel.clone()))
}

#[tokio::test(start_paused = true)]
async fn duplicate_call_gets_the_reply_and_its_status() {
    let runs = Arc::default();
    let channel = serve(&runs);
    let message = || Bytes::from("12");
    let mut client = client(&channel, "\"k\"");
    let first = client.unary("/kit.Kit/Charge", message()).await.unwrap();
    assert_eq!(first, "1 of b\"12\", attempt Some(1)");
    for _ in 0..2 {
        assert_eq!(
            client.unary("/kit.Kit/Charge", message()).await.unwrap(),
            first
        );
    }
    assert_eq!(runs.load(Ordering::SeqCst), 1);

    let other = client
        .unary("/kit.Kit/Charge", Bytes::from("13"))
        .await
        .unwrap_err();
    assert_eq!(other.code(), Code::InvalidArgument);
    assert_eq!(
        other.message(),
        "The Idempotency-Key was used for another request."
    );
    let elsewhere = client.unary("/kit.Kit/Said", message()).await.unwrap_err();
    assert_eq!(elsewhere.code(), Code::InvalidArgument);
    let mut unkeyed = KitClient::new(channel);
    let reply = unkeyed.unary("/kit.Kit/Charge", message()).await.unwrap();
    assert_eq!(reply, "2 of b\"12\", attempt None");
}

#[tokio::test(start_paused = true)]
async fn grpc_code_decides_between_replay_release_and_unknown() {
    let runs: Arc<AtomicU32> = Arc::default();
    let channel = serve(&runs);
    let call = async |path, key| {
        let reply = client(&channel, key).unary(path, Bytes::new()).await;
        reply.map_err(|status| (status.code(), status.message().to_owned()))
    };
    for _ in 0..2 {
        let missing = call("/kit.Kit/Missing", "missing").await.unwrap_err();
        assert_eq!(
            missing,
            (Code::NotFound, "1 of b\"\", attempt Some(1)".to_owned())
        );
    }
    // The error follows a message, so it is in the trailers. The handler may have forwarded it
    // after its effect.
    for code in [Code::Aborted, Code::FailedPrecondition] {
        let aborted = call("/kit.Kit/Late", "late").await.unwrap_err();
        assert_eq!(aborted.0, code);
        assert_eq!(runs.load(Ordering::SeqCst), 2);
    }
    // The handler uses `Execution::release`, because a gRPC status cannot declare that nothing was
    // done.
    for number in 3..=4 {
        let full = call("/kit.Kit/Full", "full").await.unwrap_err();
        assert_eq!(full.0, Code::ResourceExhausted);
        assert_eq!(runs.load(Ordering::SeqCst), number, "nothing was done");
    }
    for number in ["5", "6"] {
        assert!(
            call("/kit.Kit/Said", "said")
                .await
                .unwrap()
                .starts_with(number.as_bytes())
        );
    }
    for code in [Code::Unavailable, Code::FailedPrecondition] {
        let lost = call("/kit.Kit/Lost", "lost").await.unwrap_err();
        assert_eq!(lost.0, code);
    }
    assert_eq!(runs.load(Ordering::SeqCst), 7);
}

#[tokio::test(start_paused = true)]
async fn in_flight_is_aborted_and_bad_key_is_invalid_argument() {
    let runs = Arc::default();
    let channel = serve(&runs);
    let mut first = client(&channel, "k");
    let first = tokio::spawn(async move { first.unary("/kit.Kit/Slow", Bytes::new()).await });
    tokio::time::sleep(SECOND).await;
    let status = client(&channel, "k")
        .unary("/kit.Kit/Slow", Bytes::new())
        .await;
    let status = status.unwrap_err();
    assert_eq!(status.code(), Code::Aborted);
    assert!(status.metadata().contains_key("grpc-retry-pushback-ms"));
    let bad = client(&channel, "a,b")
        .unary("/kit.Kit/Slow", Bytes::new())
        .await;
    assert_eq!(bad.unwrap_err().code(), Code::InvalidArgument);
    assert!(first.await.unwrap().is_ok());
    assert_eq!(runs.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn reply_stream_is_forwarded_and_leaves_a_tombstone() {
    let runs = Arc::default();
    let channel = serve(&runs);
    let mut client = client(&channel, "k");
    let mut replies = client.stream("/kit.Kit/Watch", Bytes::new()).await.unwrap();
    assert_eq!(
        replies.next().await.unwrap().unwrap(),
        "1 of b\"\", attempt Some(1)"
    );
    let again = client
        .stream("/kit.Kit/Watch", Bytes::new())
        .await
        .unwrap_err();
    assert_eq!(again.code(), Code::FailedPrecondition);
    assert_eq!(replies.next().await.unwrap().unwrap(), "last");
    assert!(replies.next().await.is_none());
    assert_eq!(runs.load(Ordering::SeqCst), 1);
}
