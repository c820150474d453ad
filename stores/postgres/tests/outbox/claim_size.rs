//! A claim is bounded, and shrinks until it fits into its time limit.

use std::future::pending;
use std::num::NonZeroUsize;
use std::time::Duration;

use mainstay_postgres::outbox::Outbox;
use mainstay_postgres::{Database, Tables};
use mainstay_store_tests::Proxy;
use tokio::time::sleep;

use super::{Fixture, Received, eventually, quick, support};

const MS: Duration = Duration::from_millis(1);
const HOUR: Duration = Duration::from_hours(1);

/// Returns the fixture's outbox behind a proxy, whose delay applies to each 16 KiB.
async fn behind_proxy(fixture: &Fixture, time_limit: Duration) -> (Outbox, Proxy) {
    let proxy = Proxy::new(fixture.postgres.server.address()).await;
    let database = Database::new(support::pool(proxy.address(), 2))
        .tables(Tables::new(&fixture.schema, "").unwrap())
        .time_limit(time_limit);
    (Outbox::new(&database), proxy)
}

/// Stages `count` messages of `bytes` each, in `keys` keys.
async fn stage(fixture: &Fixture, topic: &str, count: u32, keys: u32, bytes: u32) {
    let stage = format!(
        "SELECT stage(NULL, '{topic}', '{topic}' || n % {keys}, repeat('a', {bytes})::bytea)
        FROM generate_series(1, {count}) n"
    );
    fixture.execute(&stage).await;
}

/// Returns the number of keys of each claim whose deliveries still run, from the smallest.
async fn claim_sizes(fixture: &Fixture) -> Vec<i64> {
    let schema = &fixture.schema;
    // The rows of one claim have the same transaction.
    let claims =
        format!("SELECT count(*) FROM {schema}.outbox_queues GROUP BY xmin::text ORDER BY 1");
    let client = fixture.pool.get().await.unwrap();
    let claims = client.query(&claims, &[]).await.unwrap();
    claims.iter().map(|row| row.get(0)).collect()
}

/// Small messages keep arriving. Their quick claims must not bring the large claim back.
#[tokio::test]
async fn backlog_passes_a_link_that_is_too_slow_for_one_claim() {
    for (relays, slots, count, keys, bytes) in [(1, 32, 12, 12, 250_000), (2, 2000, 800, 50, 4000)]
    {
        let fixture = Fixture::new().await;
        stage(&fixture, "large", count, keys, bytes).await;
        let (outbox, link) = behind_proxy(&fixture, 500 * MS).await;
        link.delay(4 * MS);
        let config = quick().concurrency(NonZeroUsize::new(slots).unwrap());
        for _ in 0..relays {
            Received::default().accepting(&outbox, config.clone());
        }
        eventually(async || {
            stage(&fixture, "small", 1, 1, 10).await;
            let waiting = "topic = 'large' AND state <> 1";
            fixture.count("messages", waiting).await == 0
        })
        .await;
    }
}

#[tokio::test]
async fn message_too_large_for_the_link_blocks_only_its_key() {
    let fixture = Fixture::new().await;
    stage(&fixture, "large", 1, 1, 250_000).await;
    stage(&fixture, "small", 3, 3, 10).await;
    let (outbox, link) = behind_proxy(&fixture, 500 * MS).await;
    link.delay(40 * MS);
    let received = Received::default();
    let _relay = received.accepting(&outbox, quick());
    let delivered = "topic = 'small' AND state = 1";
    eventually(async || fixture.count("messages", delivered).await == 3).await;
    let failing = "topic = 'large' AND error IS NOT NULL";
    eventually(async || fixture.count("messages", failing).await == 1).await;

    link.heal();
    eventually(async || fixture.count("messages", "state = 1").await == 4).await;
    assert_eq!(received.payloads().last().unwrap().len(), 250_000);
}

#[tokio::test]
async fn claim_shrinks_if_the_server_is_slow_for_each_key() {
    let fixture = Fixture::new().await;
    let slow_claims = "
        CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$
            BEGIN PERFORM pg_sleep(0.04); RETURN NEW; END $$;
        CREATE TRIGGER slow BEFORE UPDATE ON outbox_queues FOR EACH ROW WHEN (NEW.lost > OLD.lost)
            EXECUTE FUNCTION slow()";
    fixture.execute(slow_claims).await;
    stage(&fixture, "t", 32, 32, 10).await;
    let (outbox, _link) = behind_proxy(&fixture, 500 * MS).await;
    let _relay = Received::default().accepting(&outbox, quick());
    eventually(async || fixture.count("messages", "state = 1").await == 32).await;
}

/// The statement before the claim times out three times, as it does if the server is down.
#[tokio::test]
async fn timeouts_before_the_claim_do_not_shrink_it() {
    let fixture = Fixture::new().await;
    let slow_arrivals = "
        CREATE SEQUENCE polls;
        CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
            BEGIN IF nextval('polls') <= 3 THEN PERFORM pg_sleep(60); END IF; RETURN NULL; END $$;
        CREATE TRIGGER slow BEFORE DELETE ON outbox_arrivals EXECUTE FUNCTION slow()";
    fixture.execute(slow_arrivals).await;
    stage(&fixture, "t", 32, 32, 10).await;
    let (outbox, _link) = behind_proxy(&fixture, 1000 * MS).await;
    let received = Received::default();
    let _relay = received.relay(&outbox, quick().lease(HOUR), |_| pending());
    received.wait_for(32).await;
    // One claim is enough. A busy machine can cause a real timeout, which leads to three.
    let claims = claim_sizes(&fixture).await;
    assert!(claims.len() <= 3, "{claims:?}");
}

/// A lock makes claims time out until they are the smallest. After a crash (`lost`), a claim has
/// only one message of each key.
#[tokio::test]
async fn claims_grow_back_after_a_long_lock() {
    for (count, bytes, lost) in [(200, 20_000, 0), (3200, 1000, 1)] {
        let fixture = Fixture::new().await;
        stage(&fixture, "t", count, 200, bytes).await;
        let admit = format!(
            "DELETE FROM outbox_arrivals;
            INSERT INTO outbox_queues (key, due, lost)
                SELECT DISTINCT key, now() - interval '1 hour', {lost} FROM outbox_messages"
        );
        fixture.execute(&admit).await;
        let (outbox, link) = behind_proxy(&fixture, 1000 * MS).await;
        let mut client = fixture.pool.get().await.unwrap();
        let lock = client.transaction().await.unwrap();
        let table = format!("LOCK {}.outbox_messages", fixture.schema);
        lock.batch_execute(&table).await.unwrap();
        let slots = NonZeroUsize::new(200).unwrap();
        let (received, config) = (Received::default(), quick().lease(HOUR).concurrency(slots));
        let _relay = received.relay(&outbox, config, |_| pending());
        sleep(5000 * MS).await;
        link.delay(15 * MS);
        lock.commit().await.unwrap();

        received.wait_for(200).await;
        let claims = claim_sizes(&fixture).await;
        assert!(claims.len() <= 60, "{claims:?}");
        // Separate reads of all payloads would time out in the pool.
        assert!(fixture.count("messages", "attempts > 0").await <= 1);
    }
}

#[tokio::test]
async fn first_claim_takes_2048_keys_and_the_next_follows() {
    let fixture = Fixture::new().await;
    stage(&fixture, "t", 2058, 2058, 0).await;
    let admit = "DELETE FROM outbox_arrivals;
        INSERT INTO outbox_queues (key, due) SELECT key, staged_at FROM outbox_messages";
    fixture.execute(admit).await;
    let config = quick().lease(HOUR).poll_interval(HOUR);
    let config = config.concurrency(NonZeroUsize::new(3000).unwrap());
    let received = Received::default();
    let _relay = received.relay(&fixture.outbox, config, |_| pending());
    received.wait_for(2058).await;
    assert_eq!(claim_sizes(&fixture).await, [10, 2048]);
}
