//! The outbox page's advice for a receiver that must not process a duplicate.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use axum::{Router, body::Body, routing::post};
use http::{Request, StatusCode};
use mainstay::http::route;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer};
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};
use mainstay_postgres::{Database, PostgresStore};
use mainstay_store_tests::postgres;
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::time::timeout;
use tower::{BoxError, ServiceExt as _, service_fn};

use crate::{PATIENCE, pool};

#[test]
fn page_advises_the_tested_settings() {
    let page = include_str!("../../../postgres/docs/outbox.md");
    assert!(page.contains("`IdempotencyConfig::at_least_once()`"));
}

/// Returns a receiver whose first request fails before it has an effect.
fn receiver(store: PostgresStore, booked: UnboundedSender<String>) -> Router {
    let is_first = Arc::new(AtomicBool::new(true));
    let book = async move |message: String| {
        if is_first.swap(false, Relaxed) {
            return StatusCode::INTERNAL_SERVER_ERROR;
        }
        booked.send(message).unwrap();
        StatusCode::OK
    };
    let keys = IdempotencyLayer::http("bookings", IdempotencyConfig::at_least_once(), store);
    let keys = route(keys.unwrap().single_tenant());
    Router::new().route("/", post(book).route_layer(keys))
}

/// Sends the message twice, as a relay does after a crash.
async fn send_twice(receiver: Router, delivery: Delivery) -> Result<(), BoxError> {
    for _ in 0..2 {
        let body = Body::from(delivery.message().payload().clone());
        let request = Request::post("/").header("idempotency-key", delivery.id());
        let response = receiver.clone().oneshot(request.body(body)?).await?;
        if !response.status().is_success() {
            return Err(response.status().to_string().into());
        }
    }
    Ok(())
}

#[tokio::test]
async fn each_message_is_booked_once_after_a_500() {
    let engine = postgres(&[]).await;
    let pool = pool(&engine).await;
    let database = Database::new(pool.clone());
    database.migrate().await.unwrap();
    let outbox = Outbox::named(&database, "payments").unwrap();
    let mut client = pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    for payload in ["first", "second"] {
        let message = Message::new("withdrawals", payload).with_key("account-7");
        outbox.stage(&transaction, message).await.unwrap();
    }
    transaction.commit().await.unwrap();

    let (sender, mut booked) = mpsc::unbounded_channel();
    let receiver = receiver(PostgresStore::new(&database), sender);
    let send = service_fn(move |delivery| send_twice(receiver.clone(), delivery));
    let config = RelayConfig::default().base_delay(Duration::from_millis(10));
    let relay = Relay::new("broker", outbox, send, config).unwrap();
    tokio::spawn(relay.run(std::future::pending()));
    for expected in ["first", "second"] {
        let message = timeout(PATIENCE, booked.recv()).await;
        assert_eq!(message.expect("the key is blocked").unwrap(), expected);
    }
}
