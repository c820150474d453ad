//! An idempotency key keeps a duplicate request from charging a card twice. It needs the feature
//! `idempotency`. `cargo run -p mainstay-tour --bin idempotency` prints:
//!
//! ```text
//!   the service charges 12 EUR
//! order-1: 200 OK, receipt 1
//! order-1: 200 OK, receipt 1 (replayed)
//!   the service charges 12 EUR
//! order-2: 200 OK, receipt 2
//! ```

use std::sync::atomic::{AtomicU32, Ordering};

use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::{Router, routing::post};
use mainstay::http::route;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore};
use tower::{BoxError, ServiceExt};

/// Charges the card for every request, also for a duplicate.
async fn charge(amount: String) -> String {
    static RECEIPT: AtomicU32 = AtomicU32::new(1);
    println!("  the service charges {amount}");
    format!("receipt {}", RECEIPT.fetch_add(1, Ordering::Relaxed))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    // This store loses its keys in a restart, and replicas do not share it. A duplicate then
    // charges again. `docs/idempotency.md` lists the other stores.
    let store = MemoryStore::default();
    let layer = IdempotencyLayer::http("charges", IdempotencyConfig::at_most_once(), store)?
        // A request without a key gets a 400. Otherwise it would charge each time that it is sent.
        .required()
        // With several users, write `.scope(..)`, or one user can get another's response.
        .single_tenant();
    let app = Router::new()
        .route("/charges", post(charge))
        .route_layer(route(layer));

    // The client sends its first order twice, as it would after a lost response.
    for key in ["order-1", "order-1", "order-2"] {
        let request = Request::post("/charges")
            .header("idempotency-key", key)
            .body(Body::from("12 EUR"))?;
        let (head, body) = app.clone().oneshot(request).await?.into_parts();
        let receipt = String::from_utf8(to_bytes(body, 1024).await?.into())?;
        let is_replay = head.headers.contains_key("idempotency-replayed");
        let note = if is_replay { " (replayed)" } else { "" };
        println!("{key}: {}, {receipt}{note}", head.status);
    }
    Ok(())
}
