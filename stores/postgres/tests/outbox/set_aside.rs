//! Messages that cannot be delivered are set aside, and operators decide about them.

use std::num::NonZeroU32;

use mainstay::{Executed, Failure, Kind, Outcome, Rejection};
use mainstay_postgres::outbox::{Delivery, Message, Poisoned, Relay, RelayConfig};
use tower::{BoxError, service_fn};

use super::{Fixture, Received, a_while, eventually, quick};

fn three_attempts() -> RelayConfig {
    quick().attempts(NonZeroU32::new(3).unwrap())
}

/// Rejects messages with the payload `bad`.
async fn reject_bad(delivery: Delivery) -> Result<(), BoxError> {
    match &delivery.message().payload()[..] {
        b"bad" => Err("cannot\0 read it".into()),
        _ => Ok(()),
    }
}

async fn commit_bad(fixture: &Fixture) {
    let messages = ["bad", "next"].map(|payload| Message::new("t", payload).with_key("k"));
    fixture.commit(messages).await;
    fixture.commit([Message::new("t", "other")]).await;
}

#[tokio::test]
async fn poisoned_message_stops_its_key_until_it_is_deleted() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    commit_bad(&fixture).await;
    let _relay = received.relay(&fixture.outbox, three_attempts(), reject_bad);
    eventually(async || !fixture.outbox.set_aside(10).await.unwrap().is_empty()).await;
    a_while().await;
    let mut payloads = received.payloads();
    payloads.sort();
    assert_eq!(payloads, ["bad", "bad", "bad", "other"]);

    let set_aside = fixture.outbox.set_aside(10).await.unwrap();
    let [bad] = &set_aside[..] else {
        panic!("{set_aside:?}");
    };
    assert_eq!((bad.attempts(), bad.error()), (3, "cannot read it"));
    assert_eq!(bad.message().key(), Some("k"));
    assert_eq!(fixture.outbox.delete(&["no id"]).await.unwrap(), 0);
    assert_eq!(fixture.outbox.delete(&[bad.id()]).await.unwrap(), 1);
    assert_eq!(received.wait_for(5).await[4], "next");
    eventually(async || fixture.count("queues", "true").await == 0).await;
    assert_eq!(fixture.count("messages", "true").await, 2);
}

#[tokio::test]
async fn retried_message_comes_before_the_rest_of_its_key() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    commit_bad(&fixture).await;
    let relay = received.relay(&fixture.outbox, three_attempts(), reject_bad);
    eventually(async || !fixture.outbox.set_aside(10).await.unwrap().is_empty()).await;
    received.wait_for(4).await;
    fixture.crash(relay).await;
    let bad = fixture.outbox.set_aside(10).await.unwrap();
    assert_eq!(fixture.outbox.retry(&[bad[0].id()]).await.unwrap(), 1);
    assert!(fixture.outbox.set_aside(10).await.unwrap().is_empty());
    let _relay = received.accepting(&fixture.outbox, three_attempts());
    assert_eq!(received.wait_for(6).await[4..], ["bad", "next"]);
    assert_eq!(received.0.lock().unwrap()[4].attempt(), 1);
}

#[tokio::test]
async fn key_continues_if_messages_may_be_skipped() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    commit_bad(&fixture).await;
    let config = three_attempts().poisoned(Poisoned::SkipMessage);
    let _relay = received.relay(&fixture.outbox, config, reject_bad);
    assert_eq!(received.wait_for(5).await[4], "next");
    eventually(async || fixture.count("queues", "true").await == 0).await;
    assert_eq!(fixture.outbox.set_aside(10).await.unwrap().len(), 1);
}

#[tokio::test]
async fn permanent_failure_sets_aside_at_once() {
    let fixture = Fixture::new().await;
    fixture.commit([Message::new("t", "bad")]).await;
    let is_permanent = |result: Result<&(), &BoxError>| match result {
        Ok(()) => Outcome::Success,
        Err(_) => Outcome::Failure(Failure::permanent()),
    };
    let relay = Relay::new(
        "test",
        fixture.outbox.clone(),
        service_fn(reject_bad),
        quick(),
    );
    let relay = relay.unwrap().classifier(is_permanent);
    let _relay = tokio::spawn(relay.run(std::future::pending()));
    eventually(async || !fixture.outbox.set_aside(10).await.unwrap().is_empty()).await;
    let bad = fixture.outbox.set_aside(10).await.unwrap();
    assert_eq!(bad[0].attempts(), 1);
}

/// An open circuit is not a fault of the message.
#[tokio::test]
async fn rejections_of_layers_are_not_attempts() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    fixture.commit([Message::new("t", "a")]).await;
    let relay = received.relay(&fixture.outbox, three_attempts(), |_| async {
        Err(Rejection::new(Kind::CircuitOpen, Executed::No, "broker".into()).into())
    });
    received.wait_for(6).await;
    relay.abort();
    let attempts = received
        .0
        .lock()
        .unwrap()
        .iter()
        .map(Delivery::attempt)
        .max();
    assert_eq!(attempts, Some(1));
}

/// An attempt counts when it begins, because a relay that crashes cannot count it. Other messages
/// of the same claim do not use up their attempts.
#[tokio::test]
async fn only_the_message_that_crashes_relays_is_set_aside() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    let payloads = ["1", "2", "bad", "3"];
    fixture
        .commit(payloads.map(|payload| Message::new("t", payload).with_key("k")))
        .await;
    let client = fixture.pool.get().await.unwrap();
    let end_leases = format!("UPDATE {}.outbox_queues SET due = now()", fixture.schema);
    while fixture.outbox.set_aside(10).await.unwrap().is_empty() {
        let bad = |received: &Received| {
            let payloads = received.payloads();
            payloads.iter().filter(|payload| *payload == "bad").count()
        };
        let before = bad(&received);
        let relay = received.relay(&fixture.outbox, three_attempts(), |delivery| async move {
            match &delivery.message().payload()[..] {
                b"bad" => std::future::pending().await,
                _ => Ok(()),
            }
        });
        eventually(async || {
            bad(&received) > before || fixture.count("messages", "state = 2").await == 1
        })
        .await;
        fixture.crash(relay).await;
        client.batch_execute(&end_leases).await.unwrap();
    }
    let set_aside = fixture.outbox.set_aside(10).await.unwrap();
    assert_eq!(set_aside[0].message().payload(), "bad");
    assert_eq!((set_aside.len(), set_aside[0].attempts()), (1, 3));
}
