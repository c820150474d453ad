//! The cost of a delivery does not depend on how many messages the table has.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Fixture, Received};

const MESSAGES: i64 = 10_000;

/// Prints the messages per second with few and with many other rows. Run it alone:
///
/// `cargo test --release -p mainstay-postgres --test outbox cost -- --ignored --nocapture`
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes, and measures only on an idle machine"]
async fn throughput_with_a_thousand_and_a_million_rows() {
    let fixture = Fixture::new().await;
    for others in [1_000, 1_000_000, 1_000, 1_000_000] {
        fill(&fixture, others).await;
        let mut rates = Vec::new();
        for keys in [MESSAGES, 500, 1] {
            rates.push((keys, rate(&fixture, keys).await));
        }
        println!("{others} delivered, {others} waiting in a blocked key: {rates:?} (keys, msg/s)");
    }
    // Dead rows stay in the indexes while any transaction is older.
    let mut old = fixture.pool.get().await.unwrap();
    let old = old
        .build_transaction()
        .isolation_level(tokio_postgres::IsolationLevel::RepeatableRead);
    let old = old.start().await.unwrap();
    old.execute("SELECT 1", &[]).await.unwrap();
    for _ in 0..5 {
        let rates = [rate(&fixture, 500).await, rate(&fixture, 1).await];
        println!("behind an old transaction: {rates:?}");
    }
}

/// Replaces all rows by `others` delivered messages and as many of a stopped key.
async fn fill(fixture: &Fixture, others: i64) {
    let schema = &fixture.schema;
    let fill = format!(
        "SET search_path = {schema};
         TRUNCATE outbox_messages, outbox_queues, outbox_arrivals;
         INSERT INTO outbox_messages
            (id, key, topic, header_names, header_values, payload, state, settled_at)
            SELECT gen_random_uuid(), i % 1000, 't', '{{}}', '{{}}', 'payload', 1, now()
            FROM generate_series(1, {others}) i;
         INSERT INTO outbox_messages (id, key, topic, header_names, header_values, payload)
            SELECT gen_random_uuid(), 'blocked', 't', '{{}}', '{{}}', 'payload'
            FROM generate_series(1, {others}) i;
         INSERT INTO outbox_queues VALUES ('blocked', 'infinity');
         RESET search_path"
    );
    let client = fixture.pool.get().await.unwrap();
    client.batch_execute(&fill).await.unwrap();
    // Otherwise the work that the server has put off would slow down what is measured.
    let vacuum = format!("VACUUM ANALYZE {schema}.outbox_messages");
    client.batch_execute(&vacuum).await.unwrap();
    client.batch_execute("CHECKPOINT").await.unwrap();
}

/// Returns how many messages a relay delivers in a second to a service that responds at once.
async fn rate(fixture: &Fixture, keys: i64) -> i64 {
    let schema = &fixture.schema;
    let stage = format!(
        "SET search_path = {schema};
         INSERT INTO outbox_messages (id, key, topic, header_names, header_values, payload)
            SELECT gen_random_uuid(), 'k' || i % {keys}, 't', '{{}}', '{{}}', 'payload'
            FROM generate_series(1, {MESSAGES}) i;
         INSERT INTO outbox_arrivals (key) SELECT 'k' || i % {keys} FROM generate_series(1, {MESSAGES}) i;
         RESET search_path"
    );
    fixture
        .pool
        .get()
        .await
        .unwrap()
        .batch_execute(&stage)
        .await
        .unwrap();
    let received = Received::default();
    let config = super::quick().lease(Duration::from_secs(30));
    let began = Instant::now();
    let relay = received.accepting(&fixture.outbox, config);
    let is_done = async || {
        fixture.count("arrivals", "true").await == 0 && fixture.count("queues", "true").await == 1
    };
    while !is_done().await {
        sleep(Duration::from_millis(20)).await;
    }
    let took = began.elapsed();
    relay.abort();
    relay.await.ok();
    assert_eq!(
        received.payloads().len(),
        usize::try_from(MESSAGES).unwrap()
    );
    MESSAGES * 1000 / i64::try_from(took.as_millis()).unwrap()
}
