//! Deadlines, drains and gRPC rejections of a server's stack.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, StatusCode};
use mainstay::http::DrainBodyLayer;
use mainstay::stack::{HttpServer, Stack, StackBuilder};
use test_support::connection::connection;
use test_support::tonic_fixtures::BytesCodec;
use test_support::{MS, SECOND};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status, Streaming};
use tower::util::MapRequestLayer;
use tower::{ServiceExt as _, service_fn};

use crate::key_settings::routes;

fn server() -> StackBuilder<HttpServer> {
    Stack::server("shop")
}

fn behind(stack: StackBuilder<HttpServer>, routes: Router) -> Router {
    routes.layer(stack.build().unwrap())
}

async fn status_with_short_deadline(app: Router) -> StatusCode {
    let request = Request::get("/1").header("x-request-timeout-ms", 50);
    let response = app.oneshot(request.body(Body::empty()).unwrap()).await;
    response.unwrap().status()
}

#[tokio::test(start_paused = true)]
async fn read_deadline_on_each_stack_gives_the_504() {
    let reading = || server().read_deadline();
    assert_eq!(
        status_with_short_deadline(behind(server(), routes())).await,
        200
    );
    let inner = behind(reading(), routes());
    assert_eq!(status_with_short_deadline(inner.clone()).await, 504);

    assert_eq!(
        status_with_short_deadline(behind(server(), inner.clone())).await,
        200
    );
    assert_eq!(
        status_with_short_deadline(behind(reading(), inner)).await,
        504
    );
}

/// Returns how many of the nine chunks of a rejected upload were read.
async fn chunks_read(app: Router) -> usize {
    let read = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&read);
    let chunks = stream::iter(0..9).map(move |_| {
        counter.fetch_add(1, Relaxed);
        Ok::<_, Infallible>(vec![0_u8; 10_000])
    });
    let upload = Request::post("/").body(Body::from_stream(chunks));
    app.oneshot(upload.unwrap()).await.unwrap();
    sleep(SECOND).await;
    read.load(Relaxed)
}

#[tokio::test(start_paused = true)]
async fn concurrency_of_zero_leaves_an_upload_unread() {
    let rejecting = || Router::new().fallback(async || StatusCode::UNAUTHORIZED);
    let old = behind(server(), rejecting());
    assert_eq!(chunks_read(old.clone()).await, 9);
    let stack = server().drain_concurrency(0);
    assert_eq!(chunks_read(behind(stack, rejecting())).await, 0);
    let outer = DrainBodyLayer::new().concurrency(0);
    assert_eq!(chunks_read(old.layer(outer)).await, 0);
}

#[tokio::test(start_paused = true)]
async fn only_the_second_layer_runs_without_the_first_call() {
    let stamp = |name: &'static str| {
        MapRequestLayer::new(move |mut request: Request| {
            request.headers_mut().append("stamp", name.parse().unwrap());
            request
        })
    };
    let echo = || Router::new().fallback(async |headers: HeaderMap| headers);
    let both = server()
        .around_handler(stamp("a"))
        .around_handler(stamp("b"));
    let second = server().around_handler(stamp("b"));
    for (app, expected) in [
        (echo().layer(both.build().unwrap()), &["a", "b"][..]),
        (echo().layer(second.build().unwrap()), &["b"]),
    ] {
        let response = app.oneshot(Request::new(Body::empty())).await.unwrap();
        let stamps: Vec<_> = response.headers().get_all("stamp").iter().collect();
        assert_eq!(stamps, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn content_type_gives_the_grpc_status_of_a_rejection() {
    let stack = Stack::grpc_server("shop").timeout(MS).build().unwrap();
    let app = routes().layer(stack);
    let with_type = Request::post("/1").header("content-type", "application/grpc");
    for (request, status) in [(Request::post("/1"), 504), (with_type, 200)] {
        let response = app.clone().oneshot(request.body(Body::empty()).unwrap());
        let response = response.await.unwrap();
        assert_eq!(response.status(), status);
        assert_eq!(response.headers()["grpc-status"], "4");
    }
}

/// Returns the number of messages in `upload`.
async fn count(mut upload: Streaming<Bytes>, ends_at_abort: bool) -> Result<u32, Code> {
    let mut messages = 0;
    loop {
        match upload.message().await {
            Ok(Some(_)) => messages += 1,
            Ok(None) => return Ok(messages),
            Err(status) if ends_at_abort && status.code() == Code::Aborted => return Ok(messages),
            Err(status) => return Err(status.code()),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn aborted_as_the_end_keeps_a_cancelled_upload() {
    for (ends_at_abort, expected) in [(false, Err(Code::Aborted)), (true, Ok(2))] {
        let (results, mut result) = mpsc::unbounded_channel();
        let method = service_fn(move |request: tonic::Request<Streaming<Bytes>>| {
            let results = results.clone();
            // In its own task, the reader outlives the cancelled call.
            let reader = tokio::spawn(async move {
                results.send(count(request.into_inner(), ends_at_abort).await)
            });
            async {
                reader.await.unwrap().unwrap();
                Ok::<_, Status>(tonic::Response::new(Bytes::new()))
            }
        });
        let service = service_fn(move |request: Request<tonic::body::Body>| {
            let (method, mut server) = (method.clone(), tonic::server::Grpc::new(BytesCodec));
            async move { Ok::<_, Infallible>(server.client_streaming(method, request).await) }
        });
        let (channel, incoming) = connection();
        let stack = Stack::grpc_server("files").build().unwrap();
        let server = tonic::transport::Server::builder().layer(stack);
        tokio::spawn(server.serve_with_incoming(service, incoming));

        let pieces = stream::iter([Bytes::new(), Bytes::new()]).chain(stream::pending());
        let mut client = tonic::client::Grpc::new(channel);
        client.ready().await.unwrap();
        let path = "/kit.Kit/Upload".parse().unwrap();
        let call = client.client_streaming(tonic::Request::new(pieces), path, BytesCodec);
        timeout(SECOND, call).await.unwrap_err();
        assert_eq!(
            timeout(60 * SECOND, result.recv()).await,
            Ok(Some(expected))
        );
    }
}
