//! The calls that handlers make, and the responses to their errors.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::middleware::{Next, from_fn, map_response};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use futures::StreamExt as _;
use mainstay::deadline::DeadlineClientConfig;
use mainstay::stack::Stack;
use mainstay::trace::{TraceContext, TraceServerLayer};
use mainstay::{Error, Executed, Kind, Rejection};
use serde_json::json;
use test_support::{Events, SECOND};
use tokio::time::sleep;
use tower::{BoxError, ServiceExt as _, service_fn};

use crate::{request, status};

/// Sends ten bytes, one in each second.
async fn download(_: http::Request<String>) -> Result<Response, Infallible> {
    let bytes = futures::stream::iter(0..10).then(async |_| {
        sleep(SECOND).await;
        io::Result::Ok(Bytes::from("x"))
    });
    Ok(Body::from_stream(bytes).into_response())
}

#[tokio::test(start_paused = true)]
async fn forwarded_body_ends_only_at_a_body_deadline() {
    let sent = [("x-request-timeout-ms", "4500")];
    for (headers, own, bytes) in [
        (&[][..], Duration::MAX, 10),
        (&[], SECOND * 13 / 2, 6),
        (&sent, Duration::MAX, 4),
    ] {
        let client = Stack::client("files").deadline(own);
        let client = client.send_deadline(DeadlineClientConfig::default());
        let client = client.build().unwrap().boxed(service_fn(download));
        let forward = move || async move {
            let response = client.oneshot(http::Request::default()).await;
            response.unwrap().map(Body::new)
        };
        let server = Stack::server("api")
            .read_deadline()
            .deadline(2 * SECOND)
            .build()
            .unwrap();
        let app = Router::new().route("/", get(forward)).layer(server);
        let Ok(response) = app.oneshot(request("/", headers)).await;
        let frames = response.into_body().into_data_stream();
        let frames = frames.take_while(|frame| std::future::ready(frame.is_ok()));
        assert_eq!(frames.count().await, bytes, "{headers:?}, {own:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn rejection_in_the_extensions_allows_a_custom_body() {
    async fn own_body(response: Response) -> Response {
        let Some(rejection) = response.extensions().get::<Rejection>() else {
            return response;
        };
        let body = Json(json!({ "error": rejection.kind().label() }));
        (response.status(), body).into_response()
    }
    let open = || Rejection::new(Kind::CircuitOpen, Executed::No, "db".into());
    let app = Router::new()
        .route("/hangs", get(std::future::pending::<()>))
        .route("/returns", get(move || async move { open() }))
        .route("/", get(async || "fine"))
        .layer(Stack::server("api").build().unwrap())
        .layer(map_response(own_body));
    for (path, status, body) in [
        ("/hangs", 504, r#"{"error":"timeout"}"#),
        ("/returns", 503, r#"{"error":"circuit_open"}"#),
        ("/", 200, "fine"),
    ] {
        let Ok(response) = app.clone().oneshot(request(path, &[])).await;
        assert_eq!(response.status(), status);
        assert_eq!(to_bytes(response.into_body(), 99).await.unwrap(), body);
    }
}

#[tokio::test]
async fn foreign_error_shows_no_secret_of_its_url() {
    let events = Events::capture();
    let text = "cannot send (https://app:hunter@chat.example/bothunter/send?key=hunter)";
    let response = Error::Inner(text).into_response();
    let body = to_bytes(response.into_body(), 999).await.unwrap();
    assert!(!String::from_utf8_lossy(&body).contains("hunter"));
    let public = "cannot send (https://chat.example/…)";
    assert!(
        events.fields()[0].ends_with(public),
        "{:?}",
        events.fields()
    );

    assert_eq!(
        mainstay::grpc::status(BoxError::from(text)).message(),
        public
    );
}

#[tokio::test(start_paused = true)]
async fn outer_middleware_needs_a_trace_layer_outside_it() {
    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    let require_trace =
        async |request: axum::extract::Request, next: Next| match TraceContext::current() {
            Some(context) if context.trace_id().to_string() == TRACE => Ok(next.run(request).await),
            _ => Err(http::StatusCode::BAD_REQUEST),
        };
    let app = Router::new()
        .route("/", get(async || ()))
        .layer(Stack::server("api").build().unwrap())
        .layer(from_fn(require_trace));
    let traced = app.clone().layer(TraceServerLayer::new("edge"));
    let parent = format!("00-{TRACE}-00f067aa0ba902b7-01");
    for (app, expected) in [(app, 400), (traced, 200)] {
        let request = request("/", &[("traceparent", &parent)]);
        assert_eq!(status(&app, request).await, expected);
    }
}
