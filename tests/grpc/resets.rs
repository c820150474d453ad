//! A stream that its caller resets counts like a dropped one. A reset by the server is a failure.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use h2::Reason;
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::grpc::{ChannelLayer, StatusLayer};
use test_support::SECOND;
use test_support::connection::connection;
use tokio::time::sleep;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::{Layer as _, ServiceExt as _};

/// Starts a server that sends one message, and resets the stream after 10 seconds.
fn serve(reason: Reason) -> Channel {
    let (channel, mut incoming) = connection();
    tokio::spawn(async move {
        let socket = incoming.next().await.unwrap().unwrap();
        let mut connection = h2::server::handshake(socket).await.unwrap();
        while let Some(Ok((request, mut respond))) = connection.accept().await {
            tokio::spawn(async move {
                let mut reply = respond.send_response(Response::new(()), false).unwrap();
                reply.send_data(Bytes::from_static(&[0; 5]), false).unwrap();
                sleep(10 * SECOND).await;
                reply.send_reset(reason);
                drop(request);
            });
        }
    });
    channel
}

/// Returns the failures that a breaker counts for one stream. With `by_caller`, the request's body
/// resets the stream after a second, as tonic's `cancellation_handle` does.
async fn failures(by_caller: Option<Reason>, by_server: Reason) -> u64 {
    let breaker = BreakerLayer::grpc("kit", BreakerConfig::default()).unwrap();
    let circuit = breaker.handle();
    let channel = (StatusLayer::new(), breaker, ChannelLayer::new()).layer(serve(by_server));
    let frames = stream::once(async move {
        let Some(reason) = by_caller else {
            return std::future::pending().await;
        };
        sleep(SECOND).await;
        Err::<Frame<Bytes>, _>(h2::Error::from(reason))
    });
    let request = Request::post("/kit.Kit/Talk").body(Body::new(StreamBody::new(frames)));
    let mut replies = channel.oneshot(request.unwrap()).await.unwrap().into_body();
    assert!(replies.frame().await.unwrap().is_ok());
    assert!(replies.frame().await.unwrap().is_err());
    drop(replies);
    circuit.snapshot().failures()
}

#[tokio::test(start_paused = true)]
async fn cancellation_by_the_caller_is_not_a_failure() {
    assert_eq!(failures(Some(Reason::CANCEL), Reason::CANCEL).await, 0);
}

#[tokio::test(start_paused = true)]
async fn every_other_reset_is_a_failure() {
    assert_eq!(failures(None, Reason::CANCEL).await, 1);
    assert_eq!(failures(None, Reason::INTERNAL_ERROR).await, 1);
    let broken_request = Some(Reason::INTERNAL_ERROR);
    assert_eq!(failures(broken_request, Reason::CANCEL).await, 1);
}
