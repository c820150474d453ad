//! Authentication inside an idempotency layer, which a replay skips.

use std::convert::Infallible;

use axum::Router;
use axum::body::Body;
use axum::middleware::map_request;
use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode};
use http_body_util::{BodyExt as _, Empty};
use mainstay::grpc;
use mainstay::http::route;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, release_key};
use test_support::Events;
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::fixtures::{alone, assert_silent, assert_warned, keyed, once, send, store};

const TEXTS: &[&str] = &[
    "replays skip this authentication",
    "name=keys",
    "belongs outside the idempotency layer",
];

/// Sends three keyed POSTs twice, and returns the log.
async fn log_of(app: Router, status: u16) -> Events {
    let _alone = alone().await;
    let events = Events::capture();
    for key in [1, 2, 3, 1, 2, 3] {
        assert_eq!(send(&app, keyed("/", key)).await, status);
    }
    events
}

fn responding(status: StatusCode) -> Router {
    let routes = Router::new().fallback(async move || status);
    routes.layer(route(once()))
}

#[tokio::test(start_paused = true)]
async fn stored_401_warns_once() {
    let events = log_of(responding(StatusCode::UNAUTHORIZED), 401).await;
    assert_warned(&events, TEXTS);
}

#[tokio::test(start_paused = true)]
async fn stored_403_is_silent() {
    assert_silent(&log_of(responding(StatusCode::FORBIDDEN), 403).await);
}

#[tokio::test(start_paused = true)]
async fn response_401_that_is_not_stored_is_silent() {
    let reject = async |_: axum::extract::Request| {
        Err::<axum::extract::Request, _>(StatusCode::UNAUTHORIZED)
    };
    let outside = responding(StatusCode::OK).layer(map_request(reject));
    assert_silent(&log_of(outside, 401).await);

    let released = Router::new().fallback(async || {
        release_key();
        StatusCode::UNAUTHORIZED
    });
    assert_silent(&log_of(released.layer(route(once())), 401).await);
}

/// Returns the log of a keyed gRPC call that ends with this code.
async fn log_of_grpc(code: &'static str, is_in_trailers: bool) -> Events {
    let _alone = alone().await;
    let events = Events::capture();
    let respond = service_fn(move |_| async move {
        let mut fields = HeaderMap::new();
        fields.insert("grpc-status", code.parse().unwrap());
        let mut response = Response::new(Body::empty());
        if is_in_trailers {
            let trailers = std::future::ready(Some(Ok(fields)));
            *response.body_mut() = Body::new(Empty::<Bytes>::new().with_trailers(trailers));
        } else {
            *response.headers_mut() = fields;
        }
        Ok::<_, Infallible>(response)
    });
    let keys = IdempotencyLayer::grpc("keys", IdempotencyConfig::at_most_once(), store());
    let service = grpc::server(keys.unwrap().single_tenant()).layer(respond);
    let request = keyed("/kit.Kit/Set", 1).body(tonic::body::Body::empty());
    service.oneshot(request.unwrap()).await.unwrap();
    events
}

#[tokio::test(start_paused = true)]
async fn stored_unauthenticated_warns() {
    for is_in_trailers in [false, true] {
        assert_warned(&log_of_grpc("16", is_in_trailers).await, TEXTS);
        assert_silent(&log_of_grpc("7", is_in_trailers).await);
    }
}
