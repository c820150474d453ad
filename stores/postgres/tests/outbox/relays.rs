//! Relays share the work, and survive what their services do.

use std::sync::Arc;
use std::time::Duration;

use mainstay::Deadline;
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay};
use mainstay_postgres::{Database, Tables};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep, timeout};
use tower::{BoxError, service_fn};

use super::support::{Pooler, pool};
use super::{Fixture, LONGEST, Received, eventually, quick};

#[tokio::test(flavor = "multi_thread")]
async fn two_relays_share_the_work() {
    let fixture = Fixture::new().await;
    fixture
        .commit((0..400).map(|_| Message::new("t", "a")))
        .await;
    let received = [Received::default(), Received::default()];
    let work = |_| async {
        sleep(Duration::from_millis(10)).await;
        Ok(())
    };
    let relays = received
        .each_ref()
        .map(|received| received.relay(&fixture.outbox, quick(), work));
    eventually(async || fixture.count("messages", "state = 1").await == 400).await;
    let [one, other] = received.map(|received| received.payloads().len());
    assert_eq!(one + other, 400, "no message was delivered twice");
    assert!(one > 50 && other > 50, "{one} and {other}");
    drop(relays);
}

#[tokio::test]
async fn panic_and_endless_delivery_are_failed_attempts() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    fixture
        .commit(["panics", "hangs"].map(|payload| Message::new("t", payload)))
        .await;
    let config = quick().lease(Duration::from_secs(4));
    let _relay = received.relay(&fixture.outbox, config, |delivery| async move {
        let left = Deadline::current().unwrap().time_left();
        assert!(left <= Duration::from_secs(2));
        match &delivery.message().payload()[..] {
            _ if delivery.attempt() > 1 => Ok(()),
            b"panics" => panic!("a fault of the service"),
            _ => std::future::pending().await,
        }
    });
    eventually(async || fixture.count("messages", "state = 1").await == 2).await;
    assert_eq!(received.payloads().len(), 4);
    let why = "error IN ('the service panicked', 'no response within half of the lease')";
    assert_eq!(fixture.count("messages", why).await, 2);
}

#[tokio::test]
async fn shutdown_waits_for_running_deliveries() {
    let fixture = Fixture::new().await;
    fixture
        .commit((0..40).map(|_| Message::new("t", "a")))
        .await;
    let (stop, gate) = (Arc::new(Notify::new()), Arc::new(Semaphore::new(0)));
    let (stopped, opened) = (Arc::clone(&stop), Arc::clone(&gate));
    let service = service_fn(move |_: Delivery| {
        let opened = Arc::clone(&opened);
        async move {
            opened.acquire().await?.forget();
            Ok::<_, BoxError>(())
        }
    });
    let relay = Relay::new("test", fixture.outbox.clone(), service, quick()).unwrap();
    let relay = tokio::spawn(relay.run(async move { stopped.notified().await }));
    eventually(async || fixture.count("queues", "lost = 1").await == 32).await;
    stop.notify_one();
    sleep(Duration::from_millis(50)).await;
    assert!(!relay.is_finished());
    gate.add_permits(1000);
    timeout(LONGEST, relay).await.unwrap().unwrap();
    assert_eq!(fixture.count("messages", "state = 1").await, 32);
    // The others are free for another relay at once.
    assert_eq!(fixture.count("queues", "due <= now()").await, 8);
}

#[tokio::test]
async fn delivered_messages_are_cleaned_up() {
    let fixture = Fixture::new().await;
    let schema = &fixture.schema;
    let old = format!(
        "INSERT INTO {schema}.outbox_messages
         (id, key, topic, header_names, header_values, payload, state, settled_at)
         SELECT gen_random_uuid(), 'k', 't', '{{}}', '{{}}', '', state, now() - age
         FROM generate_series(1, 1500), unnest('{{0,1,2}}'::int[]) state,
            unnest('{{59 min,61 min}}'::interval[]) age"
    );
    fixture
        .pool
        .get()
        .await
        .unwrap()
        .batch_execute(&old)
        .await
        .unwrap();
    let _relay = Received::default().accepting(&fixture.outbox, quick());
    let began = Instant::now();
    eventually(async || fixture.count("messages", "true").await == 7500).await;
    assert_eq!(fixture.count("messages", "state = 1").await, 1500);
    assert!(began.elapsed() < LONGEST);
}

#[tokio::test(flavor = "multi_thread")]
async fn relays_work_behind_a_transaction_pooler() {
    let fixture = Fixture::new().await;
    let pooler = Pooler::start(&fixture.postgres).await;
    let pool = pool(pooler.server.address(), 16);
    let database = Database::new(pool).tables(Tables::new(&fixture.schema, "").unwrap());
    let outbox = Outbox::new(&database);
    let received = Received::default();
    let relays = [0; 3].map(|_| received.accepting(&outbox, quick()));
    for _ in 0..20 {
        let message = |key: u8| Message::new("t", "").with_key(key.to_string());
        fixture.commit((0..10).map(message)).await;
    }
    eventually(async || fixture.count("messages", "state = 1").await == 200).await;
    drop(relays);
}

/// Another relay adds an arrival to the queue after the result's statement has read the messages.
#[tokio::test]
async fn message_staged_while_a_result_is_stored_is_delivered() {
    let fixture = Fixture::new().await;
    let schema = &fixture.schema;
    let (received, gate) = (Received::default(), Arc::new(Semaphore::new(0)));
    let opened = Arc::clone(&gate);
    fixture.commit([Message::new("t", "1").with_key("k")]).await;
    let _relay = received.relay(&fixture.outbox, quick(), move |_| {
        let opened = Arc::clone(&opened);
        async move {
            opened.acquire().await?.forget();
            Ok(())
        }
    });
    received.wait_for(1).await;
    let mut other = fixture.pool.get().await.unwrap();
    let other = other.transaction().await.unwrap();
    let lock = format!("SELECT FROM {schema}.outbox_queues WHERE key = 'k' FOR UPDATE");
    other.batch_execute(&lock).await.unwrap();
    gate.add_permits(10);
    sleep(Duration::from_millis(500)).await;
    fixture.commit([Message::new("t", "2").with_key("k")]).await;
    let admit = format!(
        "DELETE FROM {schema}.outbox_arrivals; UPDATE {schema}.outbox_queues SET has_more = true"
    );
    other.batch_execute(&admit).await.unwrap();
    other.commit().await.unwrap();
    assert_eq!(received.wait_for(2).await[1], "2");
}
