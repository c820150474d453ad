//! Other outboxes, bad rows, outages and the server's settings hold up no message.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use deadpool_postgres::{Manager, Pool};
use mainstay_postgres::outbox::{Message, Outbox};
use mainstay_postgres::{Database, Tables};
use tokio_postgres::NoTls;
use tower::BoxError;

use super::support::config;
use super::{Fixture, Received, eventually, quick};

async fn commit(pool: &Pool, outbox: &Outbox, messages: impl IntoIterator<Item = Message>) {
    let mut client = pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    for message in messages {
        outbox.stage(&transaction, message).await.unwrap();
    }
    transaction.commit().await.unwrap();
}

/// Creates a database with `options`, whose transactions are serializable by default.
async fn database(fixture: &Fixture, name: &str, options: &str) -> (Pool, Database) {
    let admin = fixture.pool.get().await.unwrap();
    let create = format!("CREATE DATABASE {name} TEMPLATE template0 {options}");
    admin.batch_execute(&create).await.unwrap();
    let mut config = config(fixture.postgres.server.address());
    config.dbname(name).connect_timeout(Duration::from_secs(10));
    config.options("-c default_transaction_isolation=serializable");
    let pool = Pool::builder(Manager::new(config, NoTls)).build().unwrap();
    let database = Database::new(pool.clone());
    database.migrate().await.unwrap();
    (pool, database)
}

#[tokio::test]
async fn relay_takes_only_the_messages_of_its_outbox() {
    let fixture = Fixture::new().await;
    let database = Database::new(fixture.pool.clone());
    let database = database.tables(Tables::new(&fixture.schema, "").unwrap());
    for name in ["", "a/b", "a'", "ä", &"a".repeat(64)] {
        assert_eq!(Outbox::named(&database, name).unwrap_err().field(), "name");
    }
    let named = |name: &str| Outbox::named(&database, name).unwrap();
    let outboxes = [
        named("dead"),
        named("a"),
        named(&"a".repeat(63)),
        fixture.outbox.clone(),
    ];
    for (number, outbox) in outboxes.iter().enumerate() {
        let message = Message::new("t", number.to_string());
        let keyed = ["k", "a/k"].map(|key| message.clone().with_key(key));
        commit(
            &fixture.pool,
            outbox,
            vec![message; 40].into_iter().chain(keyed),
        )
        .await;
    }
    // A destination that hangs holds up only its own outbox.
    let _dead = Received::default().relay(&outboxes[0], quick(), |_| std::future::pending());
    for (number, outbox) in outboxes.iter().enumerate().skip(1) {
        let received = Received::default();
        let _relay = received.accepting(outbox, quick().lease(Duration::from_secs(30)));
        eventually(async || outbox.status().await.unwrap().oldest_waiting().is_none()).await;
        assert_eq!(received.payloads(), vec![number.to_string(); 42]);
        let received = received.0.lock().unwrap();
        let mut keys: Vec<_> = received
            .iter()
            .filter_map(|it| it.message().key())
            .collect();
        keys.sort_unstable();
        assert_eq!(keys, ["a/k", "k"]);
    }
}

#[tokio::test]
async fn invalid_rows_stop_only_themselves() {
    let fixture = Fixture::new().await;
    let (pool, database) = database(&fixture, "any_bytes", "ENCODING SQL_ASCII").await;
    let rows = r"
        INSERT INTO mainstay.outbox_messages (id, key, topic, header_names, header_values, payload)
        SELECT gen_random_uuid(), key, topic, names::text[], texts::bytea[], '' FROM (VALUES
            ('1', 't', '{a}', '{NULL}'), ('2', 't', '{NULL}', '{a}'), ('3', 't', '{a,b}', '{a}'),
            ('4', 't', '{{a},{b}}', '{a}'), ('5', E'\xff', '{}', '{}'), (E'\xff', 't', '{}', '{}')
        ) rows (key, topic, names, texts);
        INSERT INTO mainstay.outbox_arrivals (key) SELECT key FROM mainstay.outbox_messages";
    let client = pool.get().await.unwrap();
    client.batch_execute(rows).await.unwrap();
    for arguments in [
        "NULL, 't', 'k', '', '{a}', '{NULL}'",
        "NULL, 't', 'k', '', '{a}'",
        "'a/', 't', 'k', ''",
    ] {
        let staged = client
            .batch_execute(&format!("SELECT mainstay.stage({arguments})"))
            .await;
        assert_eq!(staged.unwrap_err().code().unwrap().code(), "22023");
    }
    let outbox = Outbox::new(&database);
    let large = "x".repeat(300_000);
    commit(
        &pool,
        &outbox,
        [Message::new("t", large.clone()), Message::new("t", "a")],
    )
    .await;
    let received = Received::default();
    let _relay = received.accepting(&outbox, quick().lease(Duration::from_secs(30)));
    eventually(async || outbox.status().await.unwrap().oldest_waiting().is_none()).await;
    let mut payloads = received.payloads();
    payloads.sort();
    assert_eq!(payloads, ["a", &large]);
    assert_eq!(outbox.status().await.unwrap().set_aside(), 6);
    let set_aside = outbox.set_aside(10).await.unwrap();
    assert_eq!(set_aside[0].error(), "a header lacks its name or its value");
    assert_eq!(set_aside[5].error(), "a text of the message is not UTF-8");
}

#[tokio::test]
async fn error_that_the_encoding_lacks_is_stored_with_escapes() {
    let fixture = Fixture::new().await;
    let (pool, database) = database(&fixture, "latin", "ENCODING LATIN1").await;
    let outbox = Outbox::named(&database, "a").unwrap();
    commit(&pool, &outbox, [Message::new("t", "").with_key("ä")]).await;
    let received = Received::default();
    let config = quick().attempts(NonZeroU32::MIN);
    let _relay = received.relay(&outbox, config, |_| async { Err("5 €".into()) });
    eventually(async || outbox.status().await.unwrap().set_aside() == 1).await;
    let set_aside = outbox.set_aside(10).await.unwrap().remove(0);
    assert_eq!(
        (set_aside.error(), set_aside.message().key()),
        (r"5 \u{20ac}", Some("ä"))
    );

    assert_eq!(
        Outbox::named(&database, "b")
            .unwrap()
            .retry_all()
            .await
            .unwrap(),
        0
    );
    assert_eq!(outbox.retry_all().await.unwrap(), 1);
    received.wait_for(2).await;
}

#[tokio::test]
async fn outage_sets_nothing_aside() {
    for backlog in [1, 2, 40] {
        let fixture = Fixture::new().await;
        let (received, is_down) = (Received::default(), Arc::new(AtomicBool::new(false)));
        let down = Arc::clone(&is_down);
        let _relay = received.relay(&fixture.outbox, quick(), move |_| {
            let fails = down.load(Relaxed);
            async move {
                if fails {
                    Err(BoxError::from("down"))
                } else {
                    Ok(())
                }
            }
        });
        fixture.commit([Message::new("t", "before")]).await;
        eventually(async || fixture.count("messages", "state = 1").await == 1).await;
        super::a_while().await;
        is_down.store(true, Relaxed);
        fixture
            .commit((0..backlog).map(|_| Message::new("t", "")))
            .await;
        eventually(async || fixture.count("messages", "attempts > 21").await == backlog).await;
        is_down.store(false, Relaxed);
        eventually(async || fixture.count("messages", "state = 1").await == backlog + 1).await;
    }
}

#[tokio::test]
async fn outage_right_after_a_delivery_dead_letters_no_message() {
    // The outage begins within the messages of a key, or between two claims.
    for (key, claimed) in [("same", 32), ("other", 1)] {
        let fixture = Fixture::new().await;
        let messages = [key, "same", "same"].map(|key| Message::new("t", "").with_key(key));
        fixture.commit(messages).await;
        let (received, accepts) = (Received::default(), Arc::new(AtomicUsize::new(1)));
        let left = Arc::clone(&accepts);
        let config = quick().concurrency(claimed.try_into().unwrap());
        let _relay = received.relay(&fixture.outbox, config, move |_| {
            let taken = left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1));
            async move { taken.map(drop).map_err(|_| "down".into()) }
        });
        eventually(async || fixture.count("messages", "attempts > 21").await > 0).await;
        accepts.store(usize::MAX, Relaxed);
        eventually(async || fixture.count("messages", "state = 1").await == 3).await;
    }
}

#[tokio::test]
async fn documented_statement_keeps_backslashes() {
    let fixture = Fixture::new().await;
    let mut page = include_str!("../../docs/outbox.md").lines();
    let stage = page.find(|line| line.contains("SELECT mainstay.stage"));
    let json = r#"{"path":"C:\\new","text":"a\nb"}"#;
    let stage = stage.unwrap().replace(r#"{"account":7,"amount":5}"#, json);
    let stage = stage.replace("mainstay", &fixture.schema);
    let client = fixture.pool.get().await.unwrap();
    let stage = stage.replace("'payments'", "NULL");
    client.batch_execute(&stage).await.unwrap();
    let received = Received::default();
    let _relay = received.accepting(&fixture.outbox, quick());
    assert_eq!(received.wait_for(1).await[0], json);
}

/// Counts the rows that three relays read, with the statistics of an empty and bloated queue.
#[tokio::test]
async fn burst_after_a_quiet_time_reads_few_rows_for_each_message() {
    const BURST: i64 = 1000;
    let fixture = Fixture::new().await;
    let (pool, database) = database(&fixture, "burst", "").await;
    let outboxes = [
        ("NULL", Outbox::new(&database)),
        ("'a'", Outbox::named(&database, "a").unwrap()),
    ];
    let client = pool.get().await.unwrap();
    let stage = |name| {
        format!(
            "SELECT mainstay.stage({name}, 't', nullif(n % 500 * (n % 2), 0)::text, '')
             FROM generate_series(1, {BURST}) n;"
        )
    };
    let stage = outboxes.each_ref().map(|(name, _)| stage(name)).concat();
    let empty = ["outbox", "named_outbox"].map(|table| {
        format!(
            "UPDATE mainstay.{table}_messages SET state = 1, settled_at = now();
             DELETE FROM mainstay.{table}_queues; DELETE FROM mainstay.{table}_arrivals;"
        )
    });
    for sql in [
        &stage,
        &empty.concat(),
        "VACUUM (ANALYZE, TRUNCATE false)",
        &stage,
    ] {
        client.batch_execute(sql).await.unwrap();
    }
    for (_, outbox) in &outboxes {
        let received = Received::default();
        let config = quick().lease(Duration::from_secs(60));
        let relays = [0; 3].map(|_| received.accepting(outbox, config.clone()));
        eventually(async || outbox.status().await.unwrap().oldest_waiting().is_none()).await;
        assert_eq!(received.payloads().len(), usize::try_from(BURST).unwrap());
        relays.iter().for_each(tokio::task::JoinHandle::abort);
    }
    // A connection reports its counts when it ends.
    pool.close();
    let others = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE datname = 'burst' AND pid <> pg_backend_pid()";
    eventually(async || client.query(others, &[]).await.unwrap().is_empty()).await;
    let read = "SELECT (SELECT sum(seq_tup_read) FROM pg_stat_user_tables)::int8
        + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes)::int8";
    let read: i64 = client.query_one(read, &[]).await.unwrap().get(0);
    println!("{} rows for each message", read / (2 * BURST));
    assert!(read < 40 * 2 * BURST, "{read}");
}
