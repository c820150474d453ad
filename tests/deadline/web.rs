//! The layers with their HTTP settings.

use std::convert::Infallible;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::routing::get;
use bytes::Bytes;
use futures::stream;
use http::header::HeaderName;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use mainstay::deadline::{
    DeadlineClientConfig, DeadlineClientLayer, DeadlineServerConfig, DeadlineServerLayer,
};
use mainstay::http::{CoverBody, RespondLayer};
use mainstay::{Deadline, Error, Kind, Rejection, error};
use test_support::MS;
use tokio::time::Instant;
use tower::{ServiceBuilder, ServiceExt, service_fn};

const LEFT: &str = "x-request-timeout-ms";

fn app() -> Router {
    app_with(DeadlineServerConfig::default())
}

fn app_with(config: DeadlineServerConfig) -> Router {
    let slow_body = || async {
        let parts = stream::unfold(0, |part| async move {
            tokio::time::sleep(100 * MS).await;
            Some((Ok::<_, Infallible>(Bytes::from_static(b"part")), part + 1))
        });
        Body::from_stream(parts)
    };
    let left = |request: Request<Body>| async move {
        let deadline = Deadline::of(request.extensions());
        assert_eq!(deadline, Deadline::current());
        format!("{:?}", deadline.map(|at| at.remaining(Instant::now())))
    };
    let hang = || std::future::pending::<()>();
    Router::new()
        .route("/left", get(left))
        .route("/hang", get(hang))
        .route("/stream", get(slow_body))
        .layer(
            ServiceBuilder::new()
                .layer(RespondLayer::new())
                .layer(DeadlineServerLayer::http("api", config).unwrap())
                .layer(error::layer()),
        )
}

async fn ask(path: &str, name: &str, value: &[u8]) -> Response<Body> {
    let request = Request::get(path).header(name, value).body(Body::empty());
    app().oneshot(request.unwrap()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn expired_call_returns_504() {
    for (path, left) in [("/left", "0"), ("/hang", "250")] {
        let result = ask(path, LEFT, left.as_bytes()).await;
        assert_eq!(result.status(), StatusCode::GATEWAY_TIMEOUT, "{path}");
        assert_eq!(result.headers()["content-type"], "application/problem+json");
        let body = result.into_body().collect().await.unwrap().to_bytes();
        let problem: serde_json::Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(problem["kind"], "deadline_exceeded");
    }
}

#[tokio::test(start_paused = true)]
async fn handler_sees_the_time_left() {
    for (name, value, left) in [
        (LEFT, &b"250"[..], "Some(250ms)"),
        ("grpc-timeout", b"3S", "Some(3s)"),
        ("X-Request-Timeout-Ms", b"7", "Some(7ms)"),
        (LEFT, b"\xff\xfe", "None"),
        ("x-envoy-expected-rq-timeout-ms", b"5", "None"),
    ] {
        let body = ask("/left", name, value).await.into_body();
        let sent = body.collect().await.unwrap().to_bytes();
        assert_eq!(sent, left.as_bytes(), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn body_is_cut_at_the_deadline() {
    let result = ask("/stream", LEFT, b"250").await;
    assert_eq!(result.status(), StatusCode::OK);
    let mut body = result.into_body();
    for _ in 0..2 {
        assert!(body.frame().await.unwrap().is_ok());
    }
    let cut = body.frame().await.unwrap().unwrap_err();
    let mut cause: &dyn std::error::Error = &cut;
    let kind = loop {
        if let Some(rejection) = cause.downcast_ref::<Rejection>() {
            break rejection.kind();
        }
        cause = cause.source().expect("the cause is a rejection");
    };
    assert_eq!(kind, Kind::DeadlineExceeded);
    assert!(body.frame().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn default_time_ends_a_hanging_handler_but_no_stream() {
    let app = app_with(DeadlineServerConfig::default().default_time(250 * MS));
    let ask = |path: &str| {
        app.clone()
            .oneshot(Request::get(path).body(Body::empty()).unwrap())
    };
    assert_eq!(
        ask("/hang").await.unwrap().status(),
        StatusCode::GATEWAY_TIMEOUT
    );
    let mut body = ask("/stream").await.unwrap().into_body();
    for _ in 0..50 {
        assert!(body.frame().await.unwrap().is_ok());
    }
}

#[tokio::test(start_paused = true)]
async fn client_writes_one_header_and_limits_the_body() {
    let transport = service_fn(|request: Request<()>| async move {
        let sent = request.headers().get_all(LEFT).iter().cloned();
        let sent: Vec<HeaderValue> = sent.collect();
        assert!(!request.headers().contains_key("grpc-timeout"));
        assert_eq!(
            Deadline::of(request.extensions()),
            Some(Deadline::within(105 * MS))
        );
        assert_eq!(sent, ["100"]);
        let stalls = stream::pending::<Result<Bytes, Infallible>>();
        Ok::<_, Error<()>>(Response::new(Body::from_stream(stalls)))
    });
    let config = DeadlineClientConfig::default().max(100 * MS);
    let service = ServiceBuilder::new()
        .layer(DeadlineClientLayer::http("db", config).unwrap())
        .service(transport);
    let request = Request::get("http://db/").header("grpc-timeout", "9H");
    let request = request.header(LEFT, "9000").header(LEFT, "8000");
    let started = Instant::now();
    let response = service.oneshot(request.body(()).unwrap()).await.unwrap();
    assert!(response.into_body().collect().await.is_err());
    assert!((105 * MS..=106 * MS).contains(&started.elapsed()));
}

/// A full header map accepts no more headers, and its inserting methods panic.
#[tokio::test(start_paused = true)]
async fn call_with_a_full_header_map_is_still_limited() {
    let mut request = Request::get("http://db/").body(()).unwrap();
    for number in 0..u32::MAX {
        let name = HeaderName::try_from(format!("x-{number}")).unwrap();
        let added = request
            .headers_mut()
            .try_append(name, HeaderValue::from(number));
        if added.is_err() {
            break;
        }
    }
    let hang = service_fn(|_: Request<()>| {
        std::future::pending::<Result<Response<Full<Bytes>>, Error<()>>>()
    });
    let config = DeadlineClientConfig::default().max(Duration::from_secs(1));
    let service = ServiceBuilder::new()
        .layer(DeadlineServerLayer::http("api", DeadlineServerConfig::default()).unwrap())
        .layer(DeadlineClientLayer::http("db", config).unwrap())
        .service(hang);
    let Err(Error::Rejected(rejection)) = service.oneshot(request).await.map(|_| ()) else {
        panic!("the call hangs");
    };
    assert_eq!(rejection.kind(), Kind::Timeout);
}

/// A gateway in front of an event stream: its default time limits the wait for the response
/// headers, but neither the next service nor the stream.
#[tokio::test(start_paused = true)]
async fn gateway_forwards_event_stream_past_its_default_time() {
    let feed = service_fn(|request: Request<()>| async move {
        assert!(!request.headers().contains_key(LEFT), "no deadline is sent");
        let events = stream::unfold((), |()| async {
            tokio::time::sleep(100 * MS).await;
            Some((Ok::<_, Infallible>(Bytes::from_static(b"event")), ()))
        });
        Ok::<_, Infallible>(Response::new(Body::from_stream(events)))
    });
    let feed = ServiceBuilder::new()
        .layer(
            DeadlineClientLayer::new("feed", DeadlineClientConfig::default())
                .unwrap()
                .formats([]),
        )
        .layer(error::layer())
        .service(feed);
    let config = DeadlineServerConfig::default().default_time(250 * MS);
    let gateway = ServiceBuilder::new()
        .layer(DeadlineServerLayer::http("gateway", config).unwrap())
        .service_fn(move |request: Request<()>| feed.clone().oneshot(request));
    let mut body = Box::pin(gateway.oneshot(Request::new(())).await.unwrap().into_body());
    for _ in 0..50 {
        assert!(body.frame().await.unwrap().is_ok());
    }
}

/// The settings that `Stack::server` documents: no attached deadline, and only bodies with a
/// deadline are wrapped.
#[tokio::test(start_paused = true)]
async fn unattached_deadline_is_current_and_ends_the_body() {
    let handler = |request: Request<Body>| async move {
        assert_eq!(Deadline::of(request.extensions()), None);
        let now = Instant::now();
        let left = Deadline::current().map(|deadline| deadline.remaining(now));
        let silence = stream::pending::<Result<Bytes, Infallible>>();
        let left = stream::once(async move { Ok(Bytes::from(format!("{left:?}"))) });
        Body::from_stream(futures::StreamExt::chain(left, silence))
    };
    let layer = DeadlineServerLayer::new("api", 2 * MS).unwrap();
    let layer = layer
        .attach(false)
        .cover(CoverBody::new("api").same_type(Body::new));
    let stack = ServiceBuilder::new()
        .layer(RespondLayer::new())
        .layer(layer)
        .layer(error::layer());
    let app = Router::new().route("/", get(handler)).layer(stack);
    for (sent, left) in [(None, "Some(2ms)"), (Some("250"), "Some(250ms)")] {
        let mut request = Request::get("/");
        if let Some(sent) = sent {
            request = request.header(LEFT, sent);
        }
        let response = app.clone().oneshot(request.body(Body::empty()).unwrap());
        let mut body = response.await.unwrap().into_body();
        let first = body.frame().await.unwrap().unwrap();
        assert_eq!(first.into_data().unwrap(), left);
        let next = tokio::time::timeout(Duration::from_secs(9), body.frame()).await;
        let is_cut = next.is_ok_and(|next| next.unwrap().is_err());
        assert_eq!(is_cut, sent.is_some(), "{sent:?}");
    }
}
