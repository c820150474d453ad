//! A shop with idempotency keys, for the ports that change the responses of rejections.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use axum::{Router, http::StatusCode, routing::post};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore};
use mainstay::stack::{ClientStack, Outage as _, SendWith as _, Stack};
use mainstay::{Executed, http::route};
use tokio::net::TcpListener;

/// The handler charges, and then fails.
fn shop(charges: Arc<AtomicU32>) -> Router {
    let config = IdempotencyConfig::at_most_once();
    let keys = IdempotencyLayer::http("shop", config, MemoryStore::default()).unwrap();
    let pay = move || async move {
        charges.fetch_add(1, Relaxed);
        StatusCode::SERVICE_UNAVAILABLE
    };
    Router::new()
        .route("/pay", post(pay))
        .route_layer(route(keys.single_tenant()))
}

/// Sends one payment twice to the shop, with the layers of `protect`. Returns the second call's
/// `outage()`, status and body.
pub(super) async fn resend_after_failure(
    protect: impl FnOnce(Router) -> Router,
) -> (Option<Executed>, (u16, String)) {
    let charges = Arc::new(AtomicU32::new(0));
    let app = protect(shop(Arc::clone(&charges)));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/pay", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, app).await });

    let stack: ClientStack = Stack::client("shop").build().unwrap().into();
    let client = super::client();
    let pay = || {
        let request = client.post(&url).header("idempotency-key", "order-7");
        request.send_with(&stack)
    };
    pay().await.unwrap();
    let result = pay().await;
    assert_eq!(charges.load(Relaxed), 1);

    let outage = result.outage();
    let response = result.unwrap();
    let status = response.status().as_u16();
    (outage, (status, response.text().await.unwrap()))
}
