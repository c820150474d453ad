//! tonic's channel below the layers for gRPC.

use http::Request;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::error;
use mainstay::grpc::IdempotentMethods;
use mainstay::retry::RetryLayer;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::{ServiceBuilder, ServiceExt};

use crate::fixtures::{
    FAILED, IGNORED, NOT_SENT, Seen, Upload, broken_post, post, recovered, retries, seen,
};
use crate::server::{
    Action, ClosingServer, INTERNAL_ERROR, NO_ERROR, REFUSED_STREAM, refusing, serve_http2,
};

fn channel(url: &str) -> Channel {
    Endpoint::new(url.to_owned()).unwrap().connect_lazy()
}

async fn send(channel: Channel, request: Request<Upload>) -> Seen {
    send_with(&[], channel, request).await
}

async fn send_with(
    idempotent: &'static [&'static str],
    channel: Channel,
    request: Request<Upload>,
) -> Seen {
    let methods = IdempotentMethods::new(idempotent.iter().copied()).unwrap();
    let retry = RetryLayer::grpc("api", retries()).unwrap().replay(methods);
    let breaker = BreakerLayer::grpc("api", BreakerConfig::default()).unwrap();
    let handles = (retry.handle(), breaker.handle());
    let service = ServiceBuilder::new()
        .layer(retry)
        .layer(breaker)
        .layer(error::layer())
        .map_request(|request: Request<Upload>| request.map(Body::new))
        .service(channel);
    let result = service.oneshot(request).await;
    seen(result.ok().map(|response| response.status()), &handles)
}

#[tokio::test]
async fn refused_connection_is_retried_and_counted() {
    assert_eq!(send(channel(&refusing()), post("/a.B/C")).await, NOT_SENT);
}

#[tokio::test]
async fn unprocessed_stream_is_retried() {
    let url = serve_http2([Action::Reset(REFUSED_STREAM)]);
    assert_eq!(send(channel(&url), post("/a.B/C")).await, recovered(1));
    let url = serve_http2([Action::GoAway(NO_ERROR)]);
    assert_eq!(send(channel(&url), post("/a.B/C")).await, recovered(0));
}

/// hyper cannot prove that the request was not sent; see `cancelled_request_may_have_run`.
#[tokio::test]
async fn closed_idle_connection_is_retried_for_idempotent_methods() {
    for (methods, expected) in [(&["/a.B/C"][..], recovered(0)), (&[], IGNORED)] {
        let server = ClosingServer::serve(true);
        let channel = channel(&server.url);
        send(channel.clone(), post("/a.B/C")).await;
        server.close_before_the_next_request().await;
        let seen = send_with(methods, channel, post("/a.B/C")).await;
        assert_eq!(seen, expected, "idempotent: {methods:?}");
    }
}

#[tokio::test]
async fn mistakes_of_the_caller_are_ignored() {
    let url = serve_http2([Action::Ignore]);
    assert_eq!(send(channel(&url), broken_post("/a.B/C")).await, IGNORED);
    assert_eq!(send(channel("/relative"), post("/a.B/C")).await, IGNORED);
}

#[tokio::test]
async fn request_that_may_have_run_is_not_retried() {
    let url = serve_http2([Action::Reset(INTERNAL_ERROR)]);
    assert_eq!(send(channel(&url), post("/a.B/C")).await, FAILED);
}
