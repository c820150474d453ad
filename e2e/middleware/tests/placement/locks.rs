//! Middleware that admits one request at a time.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use tokio::sync::Mutex;
use tokio::time::sleep;
use tower::limit::ConcurrencyLimitLayer;

use crate::app::{Orders, Side, WORK, keys, place};
use crate::client::Client;

async fn hold_lock(State(lock): State<Arc<Mutex<()>>>, request: Request, next: Next) -> Response {
    let _guard = lock.lock().await;
    next.run(request).await
}

/// Sends three orders whose clients leave early. Returns the number of concurrent handlers.
async fn running_after_three_clients(app: Router, orders: &Orders) -> u32 {
    for key in ["order-1", "order-2", "order-3"] {
        let client = Client::new(app.clone()).key(key);
        client.leave_at(sleep(WORK / 10)).await;
    }
    assert_eq!(orders.finished.get(), 0);
    let running = orders.started.get();

    // On either side, each order completes, also if its client left while the order was waiting.
    sleep(WORK * 3).await;
    assert_eq!(orders.finished.get(), 3);
    running
}

// Row: a lock, or tower's `ConcurrencyLimitLayer`
#[tokio::test(start_paused = true)]
async fn lock_inside_holds_if_the_client_leaves() {
    let orders = Orders::default();
    let lock = from_fn_with_state(Arc::new(Mutex::new(())), hold_lock);
    let app = place(lock, Side::Inside, keys(), orders.handler());
    assert_eq!(running_after_three_clients(app, &orders).await, 1);
}

#[tokio::test(start_paused = true)]
async fn lock_outside_is_released_if_the_client_leaves() {
    let orders = Orders::default();
    let lock = from_fn_with_state(Arc::new(Mutex::new(())), hold_lock);
    let app = place(lock, Side::Outside, keys(), orders.handler());
    assert_eq!(running_after_three_clients(app, &orders).await, 3);
}

#[tokio::test(start_paused = true)]
async fn concurrency_limit_inside_holds_if_the_client_leaves() {
    let orders = Orders::default();
    let limit = ConcurrencyLimitLayer::new(1);
    let app = place(limit, Side::Inside, keys(), orders.handler());
    assert_eq!(running_after_three_clients(app, &orders).await, 1);
}

#[tokio::test(start_paused = true)]
async fn concurrency_limit_outside_is_released_if_the_client_leaves() {
    let orders = Orders::default();
    let limit = ConcurrencyLimitLayer::new(1);
    let app = place(limit, Side::Outside, keys(), orders.handler());
    assert_eq!(running_after_three_clients(app, &orders).await, 3);
}
