//! The shop with a bank that is slow or fails.

use axum::{Router, body::Body, extract::Request, response::Response};
use mainstay::Executed;
use mainstay::stack::{ClientStack, Outage as _, SendWith as _, Stack};

use super::tests::{EFFECT, TOKEN, log, shop};
use crate::bank::Reply;
use crate::handlers::{send, status_and_text};
use crate::ms;
use crate::short::{serve_locally, skip};

const TEA: u64 = 500;

/// Always sends the same key.
async fn response_to(app: &Router, item: &'static str) -> Response {
    let request = Request::post("/orders")
        .header("idempotency-key", "order-7")
        .header("authorization", TOKEN);
    send(app, request.body(Body::from(item)).unwrap()).await
}

async fn buy(app: &Router, item: &'static str) -> u16 {
    response_to(app, item).await.status().as_u16()
}

#[tokio::test]
async fn retry_after_a_lost_response_completes_the_order() {
    let (log, _default) = log();
    let (app, bank) = shop(Reply::Lost).await;
    assert_eq!(buy(&app, "tea").await, 503);
    assert_eq!((bank.charges(), log.count(EFFECT)), (vec![TEA], 0));

    bank.set(Reply::Sent);
    // The bank would accept the milk, because it has the same price.
    for (item, status) in [("piano", 422), ("milk", 422), ("tea", 201), ("tea", 201)] {
        assert_eq!(buy(&app, item).await, status, "{item}");
    }
    assert_eq!(buy(&app, "piano").await, 422);
    assert_eq!((bank.charges(), log.count(EFFECT)), (vec![TEA], 1));
}

#[tokio::test]
async fn body_that_an_extractor_rejects_blocks_no_charged_order() {
    let (app, bank) = shop(Reply::Lost).await;
    assert_eq!(buy(&app, "tea").await, 503);

    bank.set(Reply::Sent);
    let request = Request::post("/orders")
        .header("idempotency-key", "order-7")
        .header("authorization", TOKEN);
    let not_utf8 = request.body(Body::from(vec![0xff])).unwrap();
    assert_eq!(send(&app, not_utf8).await.status(), 400);
    assert_eq!(buy(&app, "tea").await, 201);
    assert_eq!(bank.charges(), [TEA]);
}

#[tokio::test]
async fn paid_order_is_not_charged_after_both_keys_expire() {
    let (app, bank) = shop(Reply::Sent).await;
    assert_eq!(buy(&app, "tea").await, 201);
    skip(ms(25 * 3_600_000)).await;
    bank.forget_charges();
    assert_eq!(buy(&app, "piano").await, 422);
    let response = response_to(&app, "tea").await;
    assert_eq!(response.status(), 201);
    assert!(!response.headers().contains_key("idempotency-replayed"));
    assert_eq!(bank.charges(), [] as [u64; 0]);
}

#[tokio::test]
async fn hung_bank_ends_the_handler_before_a_shutdown_would() {
    let (app, bank) = shop(Reply::Held).await;
    let start = tokio::time::Instant::now();
    let hang = async {
        bank.wait_for_charges(1).await;
        skip(ms(10_001)).await;
    };
    assert_eq!(tokio::join!(buy(&app, "tea"), hang).0, 503);
    assert!(start.elapsed() < ms(25_000));

    bank.set(Reply::Sent);
    assert_eq!(buy(&app, "tea").await, 201);
    assert_eq!(bank.charges(), [TEA]);
}

#[tokio::test]
async fn only_a_declined_payment_is_final() {
    for (of_bank, first, retry) in [(402, 402, 402), (403, 503, 201), (503, 503, 201)] {
        let (app, bank) = shop(Reply::Rejected(of_bank)).await;
        assert_eq!(buy(&app, "tea").await, first, "{of_bank}");
        bank.set(Reply::Sent);
        assert_eq!(buy(&app, "tea").await, retry, "{of_bank}");
        assert_eq!(bank.charges().len(), usize::from(retry == 201));
    }
}

#[tokio::test]
async fn order_without_a_key_gets_400() {
    let (app, bank) = shop(Reply::Sent).await;
    let request = Request::post("/orders").header("authorization", TOKEN);
    let response = send(&app, request.body(Body::from("tea")).unwrap()).await;
    assert_eq!(response.status(), 400);
    assert_eq!(bank.charges(), [] as [u64; 0]);
}

#[tokio::test]
async fn own_json_lets_outage_report_a_running_charge() {
    let (app, bank) = shop(Reply::Held).await;
    let url = serve_locally(app.clone()).await + "orders";
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let stack: ClientStack = Stack::client("shop").retry(1).build().unwrap().into();
    let duplicates = async {
        bank.wait_for_charges(1).await;
        let rejected = status_and_text(response_to(&app, "tea").await).await;
        assert_eq!(rejected, (409, r#"{"error":"in_flight"}"#.into()));

        let request = client.post(url).header("authorization", TOKEN);
        let request = request.header("idempotency-key", "order-7").body("tea");
        let result = request.send_with(&stack).await;
        assert_eq!(result.outage(), Some(Executed::Unknown));
        bank.set(Reply::Sent);
    };
    assert_eq!(tokio::join!(buy(&app, "tea"), duplicates).0, 201);
    assert_eq!(bank.charges(), [TEA]);
}
