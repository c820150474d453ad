//! The shop's handler with a table of orders that the test can read, and with several users.

use std::sync::Arc;

use axum::{Router, middleware::map_response, routing::post};
use http::Request;
use mainstay::http::route;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore};
use mainstay::stack::Stack;

use super::{Shop, User, order, release_invalid, reqwest, scope};
use crate::bank::{Bank, Reply};
use crate::handlers::send;

const TEA: u64 = 500;
const PIANO: u64 = 90_000;

struct Till {
    app: Router,
    shop: Arc<Shop>,
    bank: Bank,
}

impl Till {
    async fn new(reply: Reply) -> Self {
        let bank = Bank::start(reply).await;
        let shop = Arc::new(Shop {
            orders: tokio::sync::Mutex::default(),
            client: reqwest::Client::new(),
            bank: Stack::client("bank").build().unwrap().into(),
            bank_url: bank.url(),
        });
        let config = IdempotencyConfig::at_least_once();
        let keys = IdempotencyLayer::http("shop", config, MemoryStore::default()).unwrap();
        let orders = post(order).route_layer(map_response(release_invalid));
        let orders = orders.route_layer(route(keys.scope(scope)));
        let app = Router::new().route("/", orders);
        let app = app.with_state(Arc::clone(&shop));
        Self { app, shop, bank }
    }

    /// Always sends the same key.
    async fn buy(&self, user: &str, item: &'static str) -> u16 {
        let request = Request::post("/").header("idempotency-key", "order-7");
        let request = request.extension(User(user.into())).body(item.into());
        send(&self.app, request.unwrap()).await.status().as_u16()
    }

    async fn paid_items(&self) -> Vec<String> {
        let orders = self.shop.orders.lock().await;
        let paid = orders.values().filter(|order| order.is_paid);
        paid.map(|order| order.item.clone()).collect()
    }
}

#[tokio::test]
async fn order_is_paid_only_after_the_banks_response() {
    let till = Till::new(Reply::Lost).await;
    assert_eq!(till.buy("ann", "tea").await, 503);
    till.bank.set(Reply::Sent);
    assert_eq!(till.buy("ann", "milk").await, 422);
    assert_eq!(till.paid_items().await, [] as [String; 0]);

    assert_eq!(till.buy("ann", "tea").await, 201);
    assert_eq!(till.bank.charges(), [TEA]);
    assert_eq!(till.paid_items().await, ["tea"]);
}

#[tokio::test]
async fn retry_sends_the_saved_price() {
    let till = Till::new(Reply::Rejected(403)).await;
    assert_eq!(till.buy("ann", "tea").await, 503);
    for order in till.shop.orders.lock().await.values_mut() {
        order.cents = 450;
    }
    till.bank.set(Reply::Sent);
    assert_eq!(till.buy("ann", "tea").await, 201);
    assert_eq!(till.bank.charges(), [450]);
}

#[tokio::test]
async fn two_users_with_one_key_pay_for_their_own_orders() {
    let till = Till::new(Reply::Sent).await;
    assert_eq!(till.buy("ann", "tea").await, 201);
    assert_eq!(till.buy("bob", "piano").await, 201);
    assert_eq!(till.bank.charges(), [TEA, PIANO]);
}
