//! Keys inside axum's `nest`, and requests that a keyed handler sends to its own router.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use axum::body::Body;
use axum::extract::{OriginalUri, Request};
use axum::middleware::map_request;
use axum::routing::{any, post};
use axum::{BoxError, Router};
use http::StatusCode;
use mainstay::http::{KeyHeader, RecordResponse, RequestContext, route};
use mainstay::idempotency::{
    By, Fingerprint, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
    SingleTenant, release_key,
};
use mainstay::timeout::TimeoutLayer;
use mainstay::{Error, Executed, Kind, Rejection};
use test_support::SECOND;
use tokio::time::sleep;
use tower::ServiceExt as _;

type Keys =
    IdempotencyLayer<KeyHeader, RecordResponse, MemoryStore, By<SingleTenant>, RequestContext>;

fn keys(config: IdempotencyConfig) -> Keys {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let keys = IdempotencyLayer::http("shop", config, store);
    keys.unwrap().single_tenant()
}

/// Sends a request with the key `7`. Returns its status, and whether it was a replay.
async fn send(app: &Router, method: &str, path: &str) -> (u16, bool) {
    let request = Request::builder().method(method).uri(path);
    let request = request.header("idempotency-key", "7").body(Body::empty());
    let response = app.clone().oneshot(request.unwrap()).await.unwrap();
    let marks = response.headers().get_all("idempotency-replayed");
    assert!(marks.iter().all(|mark| mark == "true"), "{marks:?}");
    (response.status().as_u16(), marks.iter().count() == 1)
}

/// Mounts `routes` at the root and under three prefixes.
fn mounted(routes: Router) -> Router {
    let in_account = Router::new().nest("/{id}", routes.clone());
    let app = routes.clone().nest("/accounts", in_account);
    app.nest_service("/v2", routes)
}

const PATHS: [&str; 4] = ["/pay", "/accounts/1/pay", "/accounts/2/pay", "/v2/pay"];

#[tokio::test(start_paused = true)]
async fn key_replays_only_under_its_own_prefix() {
    let by_key_alone = KeyHeader::new().fingerprint_by(|_, _| Fingerprint::from_bytes([0; 32]));
    for header in [KeyHeader::new(), KeyHeader::new().per_route(), by_key_alone] {
        for method in ["POST", "PUT", "PATCH", "DELETE"] {
            for first in PATHS {
                let keys = keys(IdempotencyConfig::at_most_once()).prepare(header.clone());
                let routes = Router::new().route("/pay", any(async || "paid"));
                let app = mounted(routes.layer(route(keys)));
                assert_eq!(send(&app, method, first).await, (200, false));
                for second in PATHS {
                    let expected = if second == first {
                        (200, true)
                    } else {
                        (422, false)
                    };
                    let seen = send(&app, method, second).await;
                    assert_eq!(seen, expected, "{method} {first}, then {second}");
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn aliases_share_keys_without_the_original_uri() {
    let forget = map_request(async |mut request: Request| {
        request.extensions_mut().remove::<OriginalUri>();
        request
    });
    let routes = Router::new().route("/pay", post(async || "paid"));
    let keys = keys(IdempotencyConfig::at_most_once());
    let routes = routes.layer(route(keys));
    let (before, after) = (mounted(routes.clone()), mounted(routes.layer(forget)));
    assert_eq!(send(&before, "POST", "/v2/pay").await, (200, false));
    for path in ["/v2/pay", "/pay"] {
        assert_eq!(send(&after, "POST", path).await, (200, true));
    }
}

#[tokio::test(start_paused = true)]
async fn prefix_does_not_count_against_record_max() {
    // A record without headers or trailers has 9 bytes besides its body.
    for (record_max, duplicate) in [(109, (200, true)), (108, (409, false))] {
        let capture = RecordResponse::default().record_max(record_max);
        let keys = keys(IdempotencyConfig::at_most_once()).capture(capture);
        let routes = Router::new().route("/pay", post(async || Body::from(vec![0; 100])));
        let app = mounted(routes.layer(route(keys)));
        send(&app, "POST", "/v2/pay").await;
        assert_eq!(send(&app, "POST", "/v2/pay").await, duplicate);
    }
}

#[tokio::test(start_paused = true)]
async fn required_key_covers_put_only_if_it_is_listed() {
    let listed = KeyHeader::new().methods([http::Method::PUT]);
    for (header, method, status) in [
        (KeyHeader::new(), "POST", 400),
        (KeyHeader::new(), "PATCH", 400),
        (KeyHeader::new(), "PUT", 200),
        (KeyHeader::new(), "DELETE", 200),
        (listed, "PUT", 400),
    ] {
        let keys = keys(IdempotencyConfig::at_most_once()).prepare(header.required());
        let app: Router = Router::new().route("/", any(async || ()).layer(route(keys)));
        let request = Request::builder().method(method).body(Body::empty());
        let response = app.oneshot(request.unwrap()).await.unwrap();
        assert_eq!(response.status(), status, "{method}");
    }
}

#[tokio::test(start_paused = true)]
async fn inner_request_without_a_key_frees_no_outer_key() {
    let own_router = Arc::new(OnceLock::<Router>::new());
    let inner = Arc::clone(&own_router);
    let checkout = async move || {
        let receipt = Request::post("/receipts").body(Body::empty()).unwrap();
        inner.get().unwrap().clone().oneshot(receipt).await.unwrap();
    };
    let receipt = async || {
        sleep(SECOND).await;
        release_key();
    };
    let routes = Router::new()
        .route("/checkout", post(checkout))
        .route("/receipts", post(receipt));
    let keys = keys(IdempotencyConfig::at_most_once());
    let app = own_router.get_or_init(|| routes.layer(route(keys)));
    assert_eq!(send(app, "POST", "/checkout").await, (200, false));
    assert_eq!(send(app, "POST", "/checkout").await, (200, true));
}

#[tokio::test(start_paused = true)]
async fn timeout_of_a_route_keeps_the_key_until_the_lease_ends() {
    let timeout = TimeoutLayer::http("shop", SECOND).unwrap();
    let pay = post(std::future::pending::<()>).layer(route(timeout));
    let keys = keys(IdempotencyConfig::at_least_once());
    let app = Router::new().route("/", pay).layer(route(keys));
    assert_eq!(send(&app, "POST", "/").await.0, 504);
    assert_eq!(send(&app, "POST", "/").await.0, 409);
    sleep(30 * SECOND).await;
    assert_eq!(send(&app, "POST", "/").await.0, 504);
}

#[tokio::test(start_paused = true)]
async fn handler_that_returns_its_own_timeout_runs_again() {
    let runs = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&runs);
    let pay = async move || {
        counter.fetch_add(1, Relaxed);
        let timeout = Rejection::new(Kind::Timeout, Executed::Unknown, "bank".into());
        Err::<StatusCode, _>(Error::<BoxError>::Rejected(timeout))
    };
    let keys = keys(IdempotencyConfig::at_least_once());
    let app = Router::new().route("/", post(pay)).layer(route(keys));
    for _ in 0..2 {
        assert_eq!(send(&app, "POST", "/").await.0, 504);
    }
    assert_eq!(runs.load(Relaxed), 2);
}
