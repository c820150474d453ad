//! The noon of the bad day. Nothing is broken, but the requests are late, many or odd.

use std::time::Duration;

use reqwest::StatusCode;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::audit::{Trail, assert_none, report, trails};
use crate::cluster::Cluster;
use crate::customers::{Receipt, Shop, new_customer};
use crate::{json, status, text};

/// Sends booked orders again, after the shop and its providers have forgotten their keys.
pub(crate) async fn customers_return_after_a_week(cluster: &Cluster, morning: &[Trail]) {
    cluster.forget_booked_orders().await;
    cluster.providers.ledger().entries.clear();

    let shop = cluster.shop();
    let booked: Vec<&Receipt> = morning
        .iter()
        .map(|trail| &trail.receipt)
        .filter(|receipt| receipt.state() == Some("booked"))
        .take(3)
        .collect();
    assert!(!booked.is_empty());
    for receipt in booked {
        let customer = &receipt.customer;
        let id = &receipt.outcome.as_ref().unwrap().id;
        let state = async || json(shop.look_up(customer, id)).await.unwrap()["state"].clone();

        assert_eq!(state().await, "booked");
        assert_eq!(status(shop.order(customer, "gold")).await, 422);
        assert_eq!(state().await, "booked");
        let again = shop.buy(customer, receipt.item).await;
        assert_eq!(again.outcome, receipt.outcome);
    }

    // Waits for the second sagas.
    trails(cluster, Vec::new()).await;
    let calls = &cluster.providers.ledger().entries;
    assert!(calls.is_empty(), "providers were called again: {calls:#?}");
}

/// Each replica gets one kind of trouble, while booked orders are forgotten at once.
pub(crate) async fn rush_hour(cluster: &Cluster, orders: usize) {
    let customers = async {
        tokio::join!(
            burst(cluster.replicas[0].shop(), orders),
            racing_duplicates(cluster.replicas[1].shop()),
            odd_inputs(cluster.replicas[2].shop()),
        )
    };
    let forgetting = async {
        loop {
            cluster.forget_booked_orders().await;
            sleep(Duration::from_millis(50)).await;
        }
    };
    let (burst, duplicates, odd) = tokio::select! {
        receipts = customers => receipts,
        () = forgetting => unreachable!("the loop has no end"),
    };

    let receipts = burst.into_iter().chain(duplicates).chain(odd).collect();
    let trails = trails(cluster, receipts).await;
    report("rush hour", &trails);
    assert_none(&trails, "are wrong", Trail::is_wrong);
    assert_none(&trails, "have repeated a step", Trail::has_repeated_a_step);
    assert_none(&trails, "for tea were cancelled", |trail| {
        trail.receipt.item == "tea" && !trail.is_booked()
    });
}

/// Sends more orders at once than the bulkhead admits. The rejected customers try again.
async fn burst(shop: Shop, orders: usize) -> Vec<Receipt> {
    let mut customers = JoinSet::new();
    for _ in 0..orders {
        let shop = shop.clone();
        customers.spawn(async move { shop.buy(&new_customer(), "tea").await });
    }
    let receipts = customers.join_all().await;

    let failures: Vec<_> = receipts
        .iter()
        .flat_map(|receipt| &receipt.failures)
        .map(reqwest::Error::status)
        .collect();
    assert!(!failures.is_empty(), "the whole burst was admitted");
    let is_rejection = |status: &Option<_>| *status == Some(StatusCode::SERVICE_UNAVAILABLE);
    assert!(failures.iter().all(is_rejection), "{failures:?}");
    receipts
}

/// Each customer has two browsers, and each browser sends the same order again and again.
async fn racing_duplicates(shop: Shop) -> Vec<Receipt> {
    let mut browsers = JoinSet::new();
    for customer in [new_customer(), new_customer()] {
        for _ in 0..2 {
            let shop = shop.clone();
            let customer = customer.clone();
            browsers.spawn(async move {
                let mut receipts = Vec::new();
                for _ in 0..5 {
                    receipts.push(shop.buy(&customer, "tea").await);
                    sleep(Duration::from_millis(50)).await;
                }
                receipts
            });
        }
    }
    browsers.join_all().await.into_iter().flatten().collect()
}

async fn odd_inputs(shop: Shop) -> Vec<Receipt> {
    let too_long = "é".repeat(201);
    for item in ["te\0a", "tea\n", "", &too_long] {
        let request = shop.order(new_customer(), item);
        assert_eq!(status(request).await, 400, "{item:?}");
    }
    for customer in [b"".as_slice(), b"a\tb", b"zo\xEB", too_long.as_bytes()] {
        let request = shop.order(customer, "tea");
        assert_eq!(status(request).await, 400, "{customer:?}");
    }
    for id in ["7", "%00", "zo%C3%AB", &"a".repeat(300)] {
        assert_eq!(status(shop.look_up("ada", id)).await, 404, "{id}");
    }
    let problem = text(shop.order(new_customer(), "te\0a")).await;
    assert!(problem.contains(r#"item is \"te\\0a\""#), "{problem}");

    // The audit finds it if the unknown item is tried more than once.
    let longest = "é".repeat(200);
    let receipts = tokio::join!(
        shop.buy("zoë", "tea"),
        shop.buy(&longest, "tea"),
        shop.buy("x", "unicorn"),
    );
    <[Receipt; 3]>::from(receipts).into()
}
