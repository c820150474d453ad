//! A message is delivered if and only if its transaction commits.

use std::time::Duration;

use mainstay::Rng;
use mainstay::context::TraceContext;
use mainstay_postgres::outbox::Message;
use mainstay_store_tests::Stopwatch;

use super::{Fixture, Received, a_while, eventually, quick};

#[tokio::test]
async fn only_committed_messages_are_delivered() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    let _relay = received.accepting(&fixture.outbox, quick());
    let mut client = fixture.pool.get().await.unwrap();
    for key in [None, Some("k")] {
        let transaction = client.transaction().await.unwrap();
        let mut message = Message::new("t", "rolled back");
        if let Some(key) = key {
            message = message.with_key(key);
        }
        fixture.outbox.stage(&transaction, message).await.unwrap();
        a_while().await;
        transaction.rollback().await.unwrap();
    }
    fixture.commit([Message::new("t", "committed")]).await;
    assert_eq!(received.wait_for(1).await, ["committed"]);
    a_while().await;
    assert_eq!(received.payloads().len(), 1);
}

#[tokio::test]
async fn message_arrives_as_it_was_staged() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    let _relay = received.accepting(&fixture.outbox, quick());
    let every_byte: Vec<u8> = (0..=255).collect();
    let message = Message::new("Ä \"topic\"", every_byte.clone())
        .with_key("'; -- %")
        .with_header("twice", "a")
        .with_header("twice", every_byte)
        .with_header("", "");
    fixture
        .commit([message.clone(), Message::new("", "")])
        .await;
    eventually(async || received.0.lock().unwrap().len() == 2).await;
    let received = received.0.lock().unwrap().clone();
    let found = received
        .iter()
        .find(|delivery| delivery.message().key().is_some());
    assert_eq!(found.unwrap().message(), &message);
    assert_eq!(
        (found.unwrap().attempt(), found.unwrap().id().len()),
        (1, 36)
    );
    let found = received
        .iter()
        .find(|delivery| delivery.message().key().is_none());
    assert_eq!(found.unwrap().message(), &Message::new("", ""));
}

/// A message gets its number before its transaction commits. A cursor would skip it.
#[tokio::test]
async fn message_that_commits_late_is_not_skipped() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    let _relay = received.accepting(&fixture.outbox, quick());
    let (mut keyed, mut free) = (
        fixture.pool.get().await.unwrap(),
        fixture.pool.get().await.unwrap(),
    );
    let keyed = keyed.transaction().await.unwrap();
    let free = free.transaction().await.unwrap();
    let message = Message::new("t", "late, with a key").with_key("k");
    fixture.outbox.stage(&keyed, message).await.unwrap();
    let message = Message::new("t", "late");
    fixture.outbox.stage(&free, message).await.unwrap();
    for payload in ["1", "2", "3"] {
        fixture
            .commit([Message::new("t", payload).with_key("k")])
            .await;
    }
    assert_eq!(received.wait_for(3).await, ["1", "2", "3"]);
    a_while().await;
    keyed.commit().await.unwrap();
    assert_eq!(received.wait_for(4).await[3], "late, with a key");
    free.commit().await.unwrap();
    assert_eq!(received.wait_for(5).await[4], "late");
}

#[tokio::test]
async fn staging_wakes_the_relay_of_the_same_process() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    let config = quick().poll_interval(Duration::from_hours(1));
    let _relay = received.accepting(&fixture.outbox, config);
    // Until the relay waits for the whole interval, which takes 20 empty polls.
    for count in 1..=3 {
        a_while().await;
        let began = Stopwatch::start();
        fixture.commit([Message::new("t", "a")]).await;
        received.wait_for(count).await;
        assert!(began.elapsed() < Duration::from_secs(2));
    }
}

#[tokio::test]
async fn trace_continues_in_the_relay() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    let context = TraceContext::root(&Rng::thread());
    let staged = fixture.commit([Message::new("t", "traced")]);
    context.clone().in_scope(staged).await;
    let expected = context.clone();
    let _relay = received.relay(&fixture.outbox, quick(), move |delivery| {
        assert_eq!(TraceContext::extract(&delivery), Some(expected.clone()));
        assert_eq!(TraceContext::current(), Some(expected.clone()));
        async { Ok(()) }
    });
    received.wait_for(1).await;
    eventually(async || fixture.count("messages", "state = 1").await == 1).await;
}
