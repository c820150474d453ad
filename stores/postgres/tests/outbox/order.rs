//! Messages of a key are delivered in the order of staging.

use std::collections::HashMap;

use mainstay_postgres::outbox::{Delivery, Message};
use tokio::task::JoinSet;

use super::{Fixture, Received, a_while, eventually, quick};

#[tokio::test]
async fn later_message_waits_for_the_earlier_one() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    let messages = ["1", "2", "3"].map(|payload| Message::new("t", payload).with_key("k"));
    fixture.commit(messages).await;
    let fails_twice = |delivery: Delivery| async move {
        match delivery.attempt() {
            3 => Ok(()),
            _ => Err("not yet".into()),
        }
    };
    let _relay = received.relay(&fixture.outbox, quick(), fails_twice);
    let received = received.wait_for(9).await;
    assert_eq!(received, ["1", "1", "1", "2", "2", "2", "3", "3", "3"]);
}

/// The transactions of a key are ordered by a lock, as those that change the same account are.
#[tokio::test(flavor = "multi_thread")]
async fn order_holds_with_several_relays_and_failures() {
    const KEYS: usize = 8;
    const EACH: usize = 40;
    let fixture = Fixture::new().await;
    let received = Received::default();
    let relays: Vec<_> = (0..3)
        .map(|_| {
            received.relay(&fixture.outbox, quick(), |_| async {
                tokio::task::yield_now().await;
                let fails = rand::random_ratio(1, 10);
                if fails {
                    Err("bad luck".into())
                } else {
                    Ok(())
                }
            })
        })
        .collect();
    let mut writers = JoinSet::new();
    for writer in 0..KEYS * 2 {
        let (pool, outbox) = (fixture.pool.clone(), fixture.outbox.clone());
        let key = format!("key {}", writer % KEYS);
        writers.spawn(async move {
            for _ in 0..EACH / 2 {
                let mut client = pool.get().await.unwrap();
                let transaction = client.transaction().await.unwrap();
                let lock = "SELECT pg_advisory_xact_lock(hashtext($1))";
                transaction.execute(lock, &[&key]).await.unwrap();
                let message = Message::new("t", key.clone()).with_key(key.clone());
                outbox.stage(&transaction, message).await.unwrap();
                transaction.commit().await.unwrap();
            }
        });
    }
    writers.join_all().await;
    let total = i64::try_from(KEYS * EACH).unwrap();
    eventually(async || fixture.count("messages", "state = 1").await == total).await;
    for relay in relays {
        relay.abort();
    }

    let client = fixture.pool.get().await.unwrap();
    let numbers = format!(
        "SELECT id::text, number FROM {}.outbox_messages",
        fixture.schema
    );
    let numbers = client.query(&numbers, &[]).await.unwrap();
    let numbers: HashMap<String, i64> =
        numbers.iter().map(|row| (row.get(0), row.get(1))).collect();
    let mut last = HashMap::new();
    for delivery in received.0.lock().unwrap().iter() {
        let number = numbers[delivery.id()];
        let last = last
            .entry(delivery.message().key().unwrap().to_owned())
            .or_insert(0);
        assert!(number >= *last, "{number} came after {last}");
        *last = number;
    }
}

#[tokio::test]
async fn blocked_key_does_not_stop_others() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    let message = |key: &str| Message::new("t", key.to_owned()).with_key(key);
    fixture.commit((0..100).map(|_| message("blocked"))).await;
    // The blocked delivery must not time out meanwhile, even on a busy machine.
    let config = quick().lease(std::time::Duration::from_secs(600));
    let _relay = received.relay(&fixture.outbox, config, |delivery| async move {
        match delivery.message().key() {
            Some("blocked") => std::future::pending().await,
            _ => Ok(()),
        }
    });
    received.wait_for(1).await;
    fixture.commit((0..50).map(|_| message("free"))).await;
    let received = received.wait_for(51).await;
    let blocked = received.iter().filter(|key| *key == "blocked").count();
    assert_eq!(blocked, 1);
    a_while().await;
}
