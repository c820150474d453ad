//! A delay that the service has requested from one relay also holds for the other relays.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use mainstay::{Failure, Outcome, Pushback};
use mainstay_postgres::outbox::{Delivery, Message, Relay, RelayConfig};
use tokio::sync::Notify;
use tower::{BoxError, service_fn};

use super::{Fixture, Received, eventually, quick};

const HOUR: Duration = Duration::from_hours(1);

fn long_backoff() -> RelayConfig {
    quick().lease(HOUR).base_delay(4 * HOUR).max_delay(4 * HOUR)
}

/// Lets a relay fail two keys in an outage, and runs `meanwhile` while its only slot is taken. The
/// relay then delivers a message, which ends the backoff of both keys.
async fn end_outage_after(fixture: &Fixture, meanwhile: impl Future<Output = ()>) {
    let message = |key| Message::new("t", "").with_key(key);
    fixture.commit(["limited", "plain"].map(message)).await;
    fixture
        .execute("UPDATE outbox_messages SET attempts = 5")
        .await;
    let (received, recovery) = (Received::default(), Arc::new(Notify::new()));
    let recovered = Arc::clone(&recovery);
    let config = long_backoff().concurrency(NonZeroUsize::MIN);
    let _relay = received.relay(&fixture.outbox, config, move |delivery| {
        let recovered = Arc::clone(&recovered);
        async move {
            match delivery.attempt() {
                1 => recovered.notified().await,
                6 => return Err("down".into()),
                _ => {}
            }
            Ok(())
        }
    });
    eventually(async || fixture.count("messages", "attempts = 6").await == 2).await;
    fixture.commit([message("new")]).await;
    received.wait_for(3).await;

    meanwhile.await;
    recovery.notify_one();
    let plain = "key = 'plain' AND state = 1";
    eventually(async || fixture.count("messages", plain).await == 1).await;
}

/// Lets a second relay try the key `limited`, whose service requests `delay`.
async fn request_delay(fixture: &Fixture, delay: Duration) {
    let make_due = "UPDATE outbox_queues SET due = now() WHERE key = 'limited'";
    fixture.execute(make_due).await;
    let service = service_fn(async |_: Delivery| Err(BoxError::from("limited")));
    let failure = Failure::transient().with_pushback(Pushback::After(delay));
    let classify = move |_: Result<&(), &BoxError>| Outcome::Failure(failure);
    let relay = Relay::new("other", fixture.outbox.clone(), service, long_backoff()).unwrap();
    let has_failed = eventually(async || fixture.count("messages", "attempts = 7").await == 1);
    Box::pin(relay.classifier(classify).run(has_failed)).await;
}

/// Asserts that the key `limited` is due in about `minutes`, and that its message stores that time.
async fn assert_waits(fixture: &Fixture, minutes: u32) {
    let ends = format!("- now() BETWEEN '{} min' AND '{minutes} min'", minutes - 5);
    assert_eq!(fixture.count("queues", &format!("due {ends}")).await, 1);
    let stored = format!("state = 0 AND attempts = 7 AND settled_at {ends}");
    assert_eq!(fixture.count("messages", &stored).await, 1);
}

#[tokio::test]
async fn end_of_an_outage_keeps_the_delay_of_another_relay() {
    for (delay, minutes) in [(HOUR / 2, 30), (6 * HOUR, 360), (Duration::MAX, 24 * 60)] {
        let fixture = Fixture::new().await;
        end_outage_after(&fixture, request_delay(&fixture, delay)).await;
        assert_waits(&fixture, minutes).await;
    }
}

#[tokio::test]
async fn delay_that_a_release_has_stored_is_kept() {
    let fixture = Fixture::new().await;
    let stored = fixture.execute(include_str!("release-0.5.1.sql"));
    end_outage_after(&fixture, stored).await;
    assert_waits(&fixture, 30).await;
}

/// A transaction that has staged earlier commits during the delay.
#[tokio::test]
async fn earlier_messages_of_the_key_keep_its_delay() {
    for (earlier, wait) in [(1, "30 min"), (99, "30 min"), (100, "3 hours")] {
        let fixture = Fixture::new().await;
        let restart = "ALTER TABLE outbox_messages ALTER number RESTART WITH";
        fixture.execute(&format!("{restart} 1000")).await;
        let late_commit = format!(
            "{}; {restart} 1;
            SELECT stage(NULL, 't', 'limited', '') FROM generate_series(1, {earlier})",
            include_str!("release-0.5.1.sql")
        );
        end_outage_after(&fixture, fixture.execute(&late_commit)).await;
        let waits = format!("now() + '{wait}' - due BETWEEN '0' AND '5 min'");
        assert_eq!(fixture.count("queues", &waits).await, 1, "{earlier}");
    }
}

#[tokio::test]
async fn message_is_delivered_after_its_delay() {
    let fixture = Fixture::new().await;
    end_outage_after(&fixture, request_delay(&fixture, Duration::from_secs(1))).await;
    eventually(async || fixture.count("messages", "state = 1").await == 3).await;
}
