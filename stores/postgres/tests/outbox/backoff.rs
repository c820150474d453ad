//! The backoff of a message, beside slow deliveries and after an outage.

use std::sync::Arc;
use std::time::Duration;

use mainstay_postgres::outbox::{Message, RelayConfig};
use tokio::sync::{Semaphore, watch};

use super::{Fixture, Received, a_while, eventually, quick};

const HOUR: Duration = Duration::from_hours(1);

/// Settings under which every retry is an early one, because no backoff expires.
fn endless_backoff() -> RelayConfig {
    quick().lease(HOUR).base_delay(HOUR).max_delay(HOUR)
}

/// Stages messages that have already failed `attempts` times.
async fn commit_failed(fixture: &Fixture, topics: &[&str], attempts: u32) {
    let schema = &fixture.schema;
    let stage = format!(
        "SELECT {schema}.stage(NULL, topic, NULL, '') FROM unnest(ARRAY['{}']) topic;
        UPDATE {schema}.outbox_messages SET attempts = {attempts} WHERE topic IN ('{0}')",
        topics.join("', '")
    );
    let client = fixture.pool.get().await.unwrap();
    client.batch_execute(&stage).await.unwrap();
}

/// The failures overlap, so one of them is running whenever the backoff of another ends.
#[tokio::test]
async fn slow_failures_get_at_most_two_early_attempts() {
    // The number of bad messages, and the number of deliveries that one failure outlasts.
    for (count, length) in [(2, 3), (8, 3), (5, 4)] {
        let fixture = Fixture::new().await;
        let topics = ["fails first", "fails later"].repeat(count);
        commit_failed(&fixture, &topics[..count], 5).await;
        let delivered = watch::Sender::new(0);
        let (received, counter) = (Received::default(), delivered.clone());
        let _relay = received.relay(&fixture.outbox, endless_backoff(), move |delivery| {
            let mut delivered = counter.subscribe();
            let end = match (delivery.message().topic(), delivery.attempt()) {
                ("good", _) => None,
                ("fails first", 6) => Some(0),
                ("fails later", 6) => Some(2),
                _ => Some(*delivered.borrow() + length),
            };
            async move {
                let Some(end) = end else { return Ok(()) };
                delivered.wait_for(|count| *count >= end).await?;
                Err("gateway timeout".into())
            }
        });
        eventually(async || fixture.count("messages", "attempts = 6").await > 0).await;

        for count in 1..=24 {
            fixture.commit([Message::new("good", "")]).await;
            eventually(async || fixture.count("messages", "state = 1").await == count).await;
            delivered.send_replace(count);
        }
        let too_many = fixture.count("messages", "attempts > 8").await;
        assert_eq!(too_many, 0, "{count} messages, length {length}");
    }
}

#[tokio::test]
async fn deliveries_from_before_a_failure_keep_its_backoff() {
    const SLOW: u8 = 6;
    let fixture = Fixture::new().await;
    let (received, gate) = (Received::default(), Arc::new(Semaphore::new(0)));
    let opened = Arc::clone(&gate);
    let _relay = received.relay(&fixture.outbox, endless_backoff(), move |delivery| {
        let opened = Arc::clone(&opened);
        async move {
            match delivery.message().topic() {
                "bad" => return Err("invalid".into()),
                "slow" => opened.acquire().await?.forget(),
                _ => {}
            }
            Ok(())
        }
    });
    let slow = (0..SLOW).map(|_| Message::new("slow", ""));
    fixture.commit(slow).await;
    received.wait_for(SLOW.into()).await;
    commit_failed(&fixture, &["bad"], 5).await;
    eventually(async || fixture.count("messages", "attempts = 6").await == 1).await;

    for count in 1..=i64::from(SLOW) {
        gate.add_permits(1);
        eventually(async || fixture.count("messages", "state = 1").await == count).await;
    }
    a_while().await;
    assert_eq!(fixture.count("messages", "attempts = 6").await, 1);

    // A delivery that begins after the failure can be the end of an outage.
    fixture.commit([Message::new("quick", "")]).await;
    eventually(async || fixture.count("messages", "attempts = 7").await == 1).await;
}
