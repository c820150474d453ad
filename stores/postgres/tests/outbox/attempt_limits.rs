//! The limits that set a message aside, and the range of a fencing token.

use std::future::pending;
use std::num::NonZeroU32;
use std::time::Duration;

use mainstay::coordination::LeaseStore as _;
use mainstay::{Failure, Outcome};
use mainstay_postgres::outbox::{Delivery, Message, Poisoned, Relay, RelayConfig};
use mainstay_postgres::{Database, PostgresLease, Tables};
use tokio::task::JoinHandle;
use tower::{BoxError, service_fn};

use super::{Fixture, Received, eventually, quick};

const SET_ASIDE: &str = "state = 2";

/// Returns settings with which only the test ends a lease.
fn patient() -> RelayConfig {
    quick().lease(Duration::from_hours(1))
}

fn skipping_without_limit() -> RelayConfig {
    let old = patient().poisoned(Poisoned::SkipMessage);
    old.attempts(NonZeroU32::MAX)
}

/// Starts a relay whose broker is down, and rejects the payload `invalid` for good.
fn relay_with_classifier(fixture: &Fixture, config: RelayConfig) -> JoinHandle<()> {
    let broker = service_fn(async |delivery: Delivery| {
        let is_invalid = delivery.message().payload() == "invalid";
        Err::<(), BoxError>(if is_invalid { "invalid" } else { "down" }.into())
    });
    let classify = |result: Result<&(), &BoxError>| match result {
        Ok(()) => Outcome::Success,
        Err(error) if error.to_string() == "invalid" => Outcome::Failure(Failure::permanent()),
        Err(_) => Outcome::Failure(Failure::transient()),
    };
    let relay = Relay::new("test", fixture.outbox.clone(), broker, config).unwrap();
    tokio::spawn(relay.classifier(classify).run(pending()))
}

#[tokio::test]
async fn outage_sets_good_messages_aside_only_with_attempts() {
    for (config, set_aside) in [
        (patient().attempts(NonZeroU32::new(3).unwrap()), 2),
        (patient(), 1),
        (patient().poisoned(Poisoned::SkipMessage), 2),
        (skipping_without_limit(), 1),
    ] {
        let fixture = Fixture::new().await;
        let messages = ["invalid", "good"].map(|it| Message::new("t", it));
        fixture.commit(messages).await;
        let _relay = relay_with_classifier(&fixture, config);
        let is_decided = "state = 2 OR attempts > 21";
        eventually(async || fixture.count("messages", is_decided).await == 2).await;
        assert_eq!(fixture.count("messages", SET_ASIDE).await, set_aside);
    }
}

#[tokio::test]
async fn unlimited_attempts_keep_the_limit_of_crashes() {
    let fixture = Fixture::new().await;
    let messages = ["crashes", "next"].map(|it| Message::new("t", it).with_key("k"));
    fixture.commit(messages).await;
    let client = fixture.pool.get().await.unwrap();
    let schema = &fixture.schema;
    let end_leases = format!("UPDATE {schema}.outbox_queues SET due = now() WHERE isfinite(due)");
    for payload in ["crashes"; 20].into_iter().chain(["next"]) {
        let received = Received::default();
        let relay = received.relay(&fixture.outbox, skipping_without_limit(), |_| pending());
        assert_eq!(received.wait_for(1).await, [payload]);
        fixture.crash(relay).await;
        client.batch_execute(&end_leases).await.unwrap();
    }
    assert_eq!(fixture.count("messages", SET_ASIDE).await, 1);
}

#[tokio::test]
async fn ids_from_set_aside_delete_no_waiting_message() {
    let fixture = Fixture::new().await;
    let messages = ["invalid", "good"].map(|it| Message::new("t", it));
    fixture.commit(messages).await;
    let relay = relay_with_classifier(&fixture, patient());
    let has_failed = "state = 2 OR attempts > 1";
    eventually(async || fixture.count("messages", has_failed).await == 2).await;
    fixture.crash(relay).await;

    let set_aside = fixture.outbox.set_aside(10).await.unwrap();
    let ids: Vec<_> = set_aside.iter().map(|it| it.id().to_owned()).collect();
    assert_eq!(fixture.outbox.delete(&ids).await.unwrap(), 1);
    let waiting = "state = 0 AND payload = 'good'";
    assert_eq!(fixture.count("messages", waiting).await, 1);
}

#[tokio::test]
async fn token_fits_a_bigint_but_no_integer() {
    let fixture = Fixture::new().await;
    let tables = Tables::new(&fixture.schema, "").unwrap();
    let database = Database::new(fixture.pool.clone()).tables(tables);
    let mut lease = PostgresLease::new(&database, "job").unwrap();
    let token = lease.acquire(None).await.unwrap().token.number();
    let token = i64::try_from(token).unwrap();
    let client = fixture.pool.get().await.unwrap();
    for (column, fits) in [("integer", false), ("bigint", true)] {
        let cast = format!("SELECT {token}::{column}");
        assert_eq!(client.batch_execute(&cast).await.is_ok(), fits);
    }
}
