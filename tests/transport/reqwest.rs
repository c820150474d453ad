//! reqwest's client, as the innermost service of single layers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::response::Redirect;
use axum::routing::post as post_to;
use http::{Request, StatusCode};
use mainstay::http::{ByStatus, ReqwestService};
use mainstay::retry::RetryConfig;
use mainstay::stack::Stack;
use mainstay::{Classify, Error, error, transport};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder};
use tokio::net::TcpListener;
use tower::{ServiceBuilder, ServiceExt};

use crate::fixtures::{
    FAILED, IGNORED, NOT_SENT, REDIRECTED, Seen, Upload, broken_post, call_by, get, post, recovered,
};
use crate::server::{
    Action, NO_ERROR, REFUSED_STREAM, ignore, read_head, refusing, respond, serve, serve_http2,
};

type Response = http::Response<reqwest::Body>;

/// By default, reqwest itself retries requests that a server did not process.
fn builder() -> ClientBuilder {
    Client::builder().no_proxy().retry(reqwest::retry::never())
}

async fn send_by<K>(by: K, builder: ClientBuilder, request: Request<Upload>) -> Seen
where
    K: Classify<Response, Error<reqwest::Error>> + Clone,
{
    let client = ServiceBuilder::new()
        .layer(error::layer())
        .map_response(Response::from)
        .map_request(|request: Request<Upload>| {
            reqwest::Request::try_from(request.map(reqwest::Body::wrap)).unwrap()
        })
        .service(builder.build().unwrap());
    call_by(by, client, request).await
}

/// Sends a request with the defaults of the layers and of the client.
async fn send(request: Request<Upload>) -> Seen {
    send_by(ByStatus, builder(), request).await
}

/// Sends a request with redirects off, and with the closure from the module page of
/// `mainstay::transport`.
async fn send_without_redirects(builder: ClientBuilder, request: Request<Upload>) -> Seen {
    let by = |result: Result<&Response, &Error<reqwest::Error>>| match result {
        Err(Error::Inner(error)) => transport::outcome(error),
        other => ByStatus.classify(other),
    };
    send_by(by, builder.redirect(Policy::none()), request).await
}

#[tokio::test]
async fn refused_connection_is_retried_and_counted() {
    assert_eq!(send(get(&refusing())).await, NOT_SENT);
    assert_eq!(
        send_without_redirects(builder(), post(&refusing())).await,
        NOT_SENT
    );
}

/// The POST ran, and the host of the redirect is down.
#[tokio::test]
async fn redirected_post_is_sent_once() {
    let elsewhere = refusing();
    let url = serve(move |mut stream| {
        while read_head(&mut stream) {
            respond(
                &mut stream,
                &format!("303 See Other\r\nlocation: {elsewhere}"),
            );
        }
    });
    assert_eq!(send(post(&url)).await, FAILED);
    assert_eq!(
        send_without_redirects(builder(), post(&url)).await,
        REDIRECTED
    );
}

#[tokio::test]
async fn mistakes_of_the_caller_are_ignored() {
    assert_eq!(send(post("htp://127.0.0.1/orders/7")).await, IGNORED);
    assert_eq!(send(broken_post(&serve(ignore))).await, IGNORED);
    let redirects_to_itself = serve(|mut stream| {
        while read_head(&mut stream) {
            respond(&mut stream, "303 See Other\r\nlocation: /");
        }
    });
    assert_eq!(send(get(&redirects_to_itself)).await, IGNORED);
}

#[tokio::test]
async fn unprocessed_stream_is_retried() {
    let builder = || builder().http2_prior_knowledge();
    let url = serve_http2([Action::Reset(REFUSED_STREAM)]);
    assert_eq!(
        send_without_redirects(builder(), post(&url)).await,
        recovered(1)
    );
    let url = serve_http2([Action::GoAway(NO_ERROR)]);
    assert_eq!(
        send_without_redirects(builder(), post(&url)).await,
        recovered(0)
    );
}

#[tokio::test]
async fn request_that_may_have_run_is_not_retried() {
    let url = serve(|mut stream| {
        read_head(&mut stream);
    });
    assert_eq!(send_without_redirects(builder(), post(&url)).await, FAILED);
}

/// The first response is a 502, and the second one has the body of its request.
#[tokio::test]
async fn recorded_upload_is_sent_again() {
    let attempts = Arc::new(AtomicU32::new(0));
    let echo = async |State(attempts): State<Arc<AtomicU32>>, body: String| {
        let is_first = attempts.fetch_add(1, Relaxed) == 0;
        let status = if is_first { 502 } else { 200 };
        (StatusCode::from_u16(status).unwrap(), body)
    };
    let app = Router::new().route("/", post_to(echo)).with_state(attempts);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, app).into_future());

    let files = Stack::client("files")
        .retry(RetryConfig::default().base_delay(Duration::from_millis(1)))
        .replay_bodies()
        .build()
        .unwrap()
        .service(ReqwestService::new(
            Client::builder().no_proxy().build().unwrap(),
        ));
    let request = Request::post(url)
        .header("idempotency-key", "7")
        .body(reqwest::Body::from("a report"))
        .unwrap();
    let response = files.oneshot(request).await.unwrap();
    assert_eq!(response.status(), 200);
    let response = reqwest::Response::from(response.map(reqwest::Body::wrap));
    assert_eq!(response.text().await.unwrap(), "a report");
}

#[tokio::test]
async fn response_keeps_the_url_that_responded() {
    let app = Router::new().route("/old", post_to(async || Redirect::to("/new")));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, app).into_future());

    let transport = ReqwestService::new(builder().build().unwrap());
    let pages = Stack::client("pages").build().unwrap().service(transport);
    let request = Request::post(format!("{url}/old")).body("").unwrap();
    let response = pages.oneshot(request.map(String::from)).await.unwrap();
    let response = reqwest::Response::from(response.map(reqwest::Body::wrap));
    assert_eq!(response.url().as_str(), format!("{url}/new"));
    assert!(response.remote_addr().is_some(), "other extensions stay");
}
