//! Rejections in the handlers and routes of axum, and the results of tower services.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Router, body::Body};
use bytes::Bytes;
use http::Request;
use mainstay::http::route;
use mainstay::rate::RateLayer;
use mainstay::stack::{Outage, Stack};
use mainstay::{Error, Executed, Kind, Rate, Rejection};
use tower::{Layer, ServiceExt, service_fn};

async fn parts(response: Response) -> (u16, http::HeaderMap, Bytes) {
    let (head, body) = response.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
    (head.status.as_u16(), head.headers, body)
}

#[tokio::test]
async fn error_gives_the_response_of_the_respond_layer() {
    let open = Rejection::new(Kind::CircuitOpen, Executed::No, "db".into());
    let open = open.with_retry_after(Duration::from_secs(5));
    for (error, status) in [(Error::Rejected(open), 503), (Error::Inner("secret"), 500)] {
        let fail = service_fn(async |_: Request<()>| Err::<Response, _>(error.clone()));
        let layered = mainstay::http::RespondLayer::new().layer(fail);
        let Ok(expected) = layered.oneshot(Request::new(())).await;
        let response = parts(error.into_response()).await;
        assert_eq!(response, parts(expected).await);
        assert_eq!(response.0, status);
    }
}

#[tokio::test(start_paused = true)]
async fn handler_returns_the_error_of_its_call() {
    let db = Stack::plain_client("db").build().unwrap();
    let hangs = std::future::pending::<io::Result<String>>;
    let app = Router::new().route("/", get(async move || db.run(hangs).await));
    let Ok(response) = app.oneshot(Request::new(Body::empty())).await;
    assert_eq!(response.status(), 504);
}

#[tokio::test(start_paused = true)]
async fn layer_of_one_route_leaves_the_others_alone() {
    let limit = RateLayer::http("search", Rate::per_minute(1)).unwrap();
    let app = Router::new()
        .route("/search", get(async || "found").layer(route(limit)))
        .route("/", get(async || "home"));
    for (path, status) in [("/search", 200), ("/search", 429), ("/", 200)] {
        let request = Request::get(path).body(Body::empty()).unwrap();
        let Ok(response) = app.clone().oneshot(request).await;
        assert_eq!(response.status(), status, "{path}");
    }
}

#[test]
fn result_of_a_tower_service_shows_an_outage() {
    let of = |status: u16| http::Response::builder().status(status).body(()).unwrap();
    let status = |status| Ok::<_, Error<Infallible>>(of(status)).outage();
    assert_eq!([status(200), status(404)], [None; 2]);
    assert_eq!([status(421), status(503)], [Some(Executed::Unknown); 2]);

    let error = |error: Error<io::Error>| Err::<http::Response<()>, _>(error).outage();
    let open = Rejection::new(Kind::CircuitOpen, Executed::No, "db".into());
    assert_eq!(error(open.into()), Some(Executed::No));
    let refused = Error::Inner(io::ErrorKind::ConnectionRefused.into());
    assert_eq!(
        error(refused),
        Some(Executed::Unknown),
        "an earlier attempt may have run"
    );
}
