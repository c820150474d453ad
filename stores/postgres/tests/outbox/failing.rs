//! An operator finds and deletes a message that keeps failing.

use std::collections::HashSet;
use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay_postgres::outbox::{Delivery, Failing, Message, Outbox};
use mainstay_postgres::{Database, Tables};
use test_support::Events;
use tower::BoxError;

use super::{Fixture, Received, a_while, eventually, quick};

const HOUR: Duration = Duration::from_hours(1);
const WARNING: &str = "a message keeps failing";

async fn reject_bad(delivery: Delivery) -> Result<(), BoxError> {
    match &delivery.message().payload()[..] {
        b"bad" => Err("the message is too large".into()),
        _ => Ok(()),
    }
}

/// Commits a bad message and a good one behind it, and returns their ids.
async fn commit_bad(fixture: &Fixture, outbox: &Outbox) -> [String; 2] {
    let mut client = fixture.pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    let stage = async |payload| {
        let message = Message::new("t", payload).with_key("k");
        outbox.stage(&transaction, message).await.unwrap()
    };
    let ids = [stage("bad").await, stage("next").await];
    transaction.commit().await.unwrap();
    ids
}

async fn execute(fixture: &Fixture, sql: &str) {
    let sql = sql.replace("mainstay.", &format!("{}.", fixture.schema));
    let client = fixture.pool.get().await.unwrap();
    client.batch_execute(&sql).await.unwrap();
}

#[tokio::test]
async fn several_relays_warn_once_of_a_message_and_its_error() {
    let (events, fixture) = (Events::capture(), Fixture::new().await);
    let [bad, _] = commit_bad(&fixture, &fixture.outbox).await;
    for _ in 0..3 {
        Received::default().relay(&fixture.outbox, quick().lease(HOUR), reject_bad);
    }
    eventually(async || fixture.count("messages", "attempts > 45").await == 1).await;
    let warnings = events.warnings_with(WARNING);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    for part in [
        &bad,
        "the message is too large",
        "attempt=20",
        "Outbox::delete",
    ] {
        assert!(warnings[0].contains(part), "{warnings:?}");
    }
}

#[tokio::test]
async fn crash_in_the_twentieth_attempt_delays_the_warning() {
    let (events, fixture) = (Events::capture(), Fixture::new().await);
    fixture.commit([Message::new("t", "bad")]).await;
    let crashed = "UPDATE mainstay.outbox_messages SET attempts = 18;
        UPDATE mainstay.outbox_queues SET lost = 3";
    execute(&fixture, crashed).await;
    let _relay = Received::default().relay(&fixture.outbox, quick().lease(HOUR), reject_bad);
    eventually(async || fixture.count("messages", "attempts > 25").await == 1).await;
    assert_eq!(events.warnings_with(WARNING).len(), 1);
}

#[tokio::test]
async fn failing_message_is_listed_and_its_deletion_frees_its_key() {
    let fixture = Fixture::new().await;
    let tables = Tables::new(&fixture.schema, "").unwrap();
    let database = Database::new(fixture.pool.clone()).tables(tables);
    let named = |name| Outbox::named(&database, name).unwrap();
    for outbox in [fixture.outbox.clone(), named("mails")] {
        let [bad, next] = commit_bad(&fixture, &outbox).await;
        assert!(outbox.failing(10).await.unwrap().is_empty());
        let received = Received::default();
        let config = quick().base_delay(HOUR).max_delay(HOUR);
        let _relay = received.relay(&outbox, config, reject_bad);
        eventually(async || !outbox.failing(10).await.unwrap().is_empty()).await;

        let failing = outbox.failing(10).await.unwrap();
        let [found] = &failing[..] else {
            panic!("{failing:?}");
        };
        assert_eq!((found.id(), found.attempts()), (&*bad, 1));
        assert_eq!(found.error(), "the message is too large");
        assert_eq!(found.message().key(), Some("k"));
        assert!(outbox.failing(0).await.unwrap().is_empty());
        assert!(named("other").failing(10).await.unwrap().is_empty());
        assert_eq!(named("other").delete(&[&bad]).await.unwrap(), 0);

        // A message that has never failed stays.
        assert_eq!(outbox.delete(&[&*next, "no id", &bad]).await.unwrap(), 1);
        assert_eq!(received.wait_for(2).await, ["bad", "next"]);
        assert!(outbox.failing(10).await.unwrap().is_empty());
    }
}

#[tokio::test]
async fn list_begins_with_the_oldest_and_deletion_leaves_no_row() {
    let fixture = Fixture::new().await;
    let topics = ["a", "b", "c"];
    fixture
        .commit(topics.map(|topic| Message::new(topic, "bad")))
        .await;
    let config = quick().base_delay(HOUR).max_delay(HOUR);
    let _relay = Received::default().relay(&fixture.outbox, config, reject_bad);
    eventually(async || fixture.count("messages", "attempts = 1").await == 3).await;
    for expected in topics.chunks(2) {
        let failing = fixture.outbox.failing(2).await.unwrap();
        let found: Vec<_> = failing.iter().map(|it| it.message().topic()).collect();
        assert_eq!(found, expected);
        let ids: Vec<_> = failing.iter().map(Failing::id).collect();
        fixture.outbox.delete(&ids).await.unwrap();
    }
    for table in ["messages", "arrivals", "queues"] {
        eventually(async || fixture.count(table, "true").await == 0).await;
    }
}

#[tokio::test]
async fn message_is_deleted_only_while_no_relay_holds_it() {
    let fixture = Fixture::new().await;
    let [bad, _] = commit_bad(&fixture, &fixture.outbox).await;
    execute(
        &fixture,
        "UPDATE mainstay.outbox_messages SET attempts = 30 WHERE payload = 'bad'",
    )
    .await;
    let received = Received::default();
    let relay = received.relay(&fixture.outbox, quick().lease(HOUR), |_| pending());
    received.wait_for(1).await;
    assert_eq!(fixture.outbox.delete(&[&bad]).await.unwrap(), 0);
    fixture.crash(relay).await;
    assert_eq!(fixture.outbox.delete(&[&bad]).await.unwrap(), 0);

    execute(&fixture, "UPDATE mainstay.outbox_queues SET due = now()").await;
    assert_eq!(fixture.outbox.delete(&[&bad]).await.unwrap(), 1);
    let _relay = received.accepting(&fixture.outbox, quick());
    assert_eq!(received.wait_for(2).await, ["bad", "next"]);
    // The crash does not count against the next message.
    assert_eq!(received.0.lock().unwrap()[1].attempt(), 1);
}

#[tokio::test]
async fn deletion_does_not_free_a_key_that_another_message_stops() {
    let fixture = Fixture::new().await;
    let [_, failing] = commit_bad(&fixture, &fixture.outbox).await;
    fixture
        .commit([Message::new("t", "last").with_key("k")])
        .await;
    let stopped = "UPDATE mainstay.outbox_messages SET state = 2 WHERE payload = 'bad';
        UPDATE mainstay.outbox_messages SET attempts = 1 WHERE payload = 'next';
        INSERT INTO mainstay.outbox_queues (key, due) VALUES ('k', 'infinity')";
    execute(&fixture, stopped).await;
    let received = Received::default();
    let _relay = received.accepting(&fixture.outbox, quick());
    assert_eq!(fixture.outbox.delete(&[failing]).await.unwrap(), 1);
    a_while().await;
    assert_eq!(received.payloads(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_message_is_never_sent_again() {
    let fixture = Fixture::new().await;
    let (received, deleted) = (Received::default(), Arc::new(Mutex::new(HashSet::new())));
    let late = Arc::new(AtomicUsize::new(0));
    let (known, count) = (Arc::clone(&deleted), Arc::clone(&late));
    let respond = move |delivery: Delivery| {
        let is_late = known.lock().unwrap().contains(delivery.id());
        count.fetch_add(is_late.into(), Relaxed);
        reject_bad(delivery)
    };
    for _ in 0..3 {
        received.relay(&fixture.outbox, quick().lease(HOUR), respond.clone());
    }
    for _ in 0..30 {
        let [bad, _] = commit_bad(&fixture, &fixture.outbox).await;
        eventually(async || fixture.outbox.delete(&[&bad]).await.unwrap() == 1).await;
        deleted.lock().unwrap().insert(bad);
    }
    eventually(async || fixture.count("messages", "state = 1").await == 30).await;
    assert_eq!(late.load(Relaxed), 0);
}
