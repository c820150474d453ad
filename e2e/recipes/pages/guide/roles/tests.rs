use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use axum::{Router, body::Body, extract::Request, middleware::map_request, routing::post};
use mainstay::http::route;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore};

use super::{Role, admins_only};
use crate::handlers::send;

#[tokio::test(start_paused = true)]
async fn refund_and_its_replay_both_need_the_role() {
    static REFUNDS: AtomicU32 = AtomicU32::new(0);
    let refund = async || _ = REFUNDS.fetch_add(1, Relaxed);
    let store = MemoryStore::default();
    let keys = IdempotencyLayer::http("shop", IdempotencyConfig::at_most_once(), store);
    let refunds = post(refund)
        .route_layer(route(keys.unwrap().single_tenant()))
        .route_layer(map_request(admins_only));
    let app = Router::new().route("/refunds", refunds);

    for (role, status, runs) in [
        (None, 500, 0),
        (Some(Role::Customer), 403, 0),
        (Some(Role::Admin), 200, 1),
        (Some(Role::Admin), 200, 1),
        (Some(Role::Customer), 403, 1),
    ] {
        let mut request = Request::post("/refunds").header("idempotency-key", "refund-1");
        if let Some(role) = role {
            request = request.extension(role);
        }
        let response = send(&app, request.body(Body::empty()).unwrap()).await;
        assert_eq!(response.status(), status);
        assert_eq!(REFUNDS.load(Relaxed), runs);
    }
}
