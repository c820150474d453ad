//! Writes and reads of a saga, with few and with many other sagas.

use std::future::pending;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use mainstay_postgres::saga::{Barrier, PostgresLog};
use mainstay_postgres::{Database, Tables};
use mainstay_saga::log::{Lane, SagaLog as _};
use mainstay_saga::{Ended, Runner, SagaConfig, Status};
use tokio::time::Instant;
use tokio_postgres::Client;

use super::support::Postgres;
use super::{Sagas, config, count, empty, eventually, server, spawn};

async fn number(client: &Client, sql: &str) -> i64 {
    client.query_one(sql, &[]).await.unwrap().get(0)
}

async fn fill(admin: &Client, schema: &str, rows: i32, status: &str, version: i32) {
    let fill = format!(
        "INSERT INTO {schema}.sagas SELECT 'checkout', md5(i || '{status}'), {version}, md5(''), 1,
            '{status}', 0, 'ship', '', repeat('x', 200)::bytea, now()
         FROM generate_series(1, {rows}) i"
    );
    admin.batch_execute(&fill).await.unwrap();
}

async fn orders(sagas: &Sagas, ids: std::ops::Range<i32>) {
    let order = async |id: i32| {
        let started = sagas.start(id.to_string(), id).await.unwrap();
        assert_eq!(started.outcome().await.unwrap(), Ended::Done(id));
    };
    stream::iter(ids).for_each_concurrent(16, order).await;
}

#[tokio::test]
async fn three_steps_write_four_times_and_read_no_other_sagas() {
    write_and_read(|database| database).await;
}

/// A plan is kept from the time when the table was empty.
#[tokio::test]
async fn prepared_statements_read_no_other_sagas() {
    write_and_read(Database::prepared).await;
}

async fn write_and_read(configure: fn(Database) -> Database) {
    let (postgres, _) = server(&["autovacuum=off"]).await;
    let (pool, admin) = (postgres.pool(), postgres.pool().get().await.unwrap());
    let database = configure(Database::new(pool.clone()));
    let log = PostgresLog::new(&database);
    let lease = SagaConfig::default().lease(Duration::from_hours(1));
    let sagas = Runner::new(empty(), log.clone(), lease).unwrap();
    let process = tokio::spawn(sagas.clone().run(pending()));
    let next = "SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint";
    let before = number(&admin, next).await;
    // One at a time, because orders that run together share commits.
    for id in 0..20 {
        orders(&sagas, id..id + 1).await;
    }
    assert_eq!(number(&admin, next).await - before, 4 * 20);

    orders(&sagas, 20..40).await;

    // The statistics are those of tables without any of the following rows.
    let empty = "TRUNCATE mainstay.sagas; ANALYZE mainstay.sagas, mainstay.saga_barriers";
    admin.batch_execute(empty).await.unwrap();
    fill(&admin, "mainstay", 5000, "done", 1).await;
    fill(&admin, "mainstay", 5000, "running", 2).await;
    let keys = "INSERT INTO mainstay.saga_barriers (participant, key, state)
        SELECT 'bank', i, 'ran' FROM generate_series(1, 5000) i;
        INSERT INTO mainstay.saga_barriers (participant, key, state, began_at)
        VALUES ('bank', 'old', 'ran', '2025-01-01')";
    admin.batch_execute(keys).await.unwrap();
    orders(&sagas, 0..10).await;
    let staged = sagas.prepare("staged", 1).unwrap();
    log.create(&staged, Duration::ZERO).await.unwrap();
    assert_eq!(sagas.outcome("staged").await.unwrap(), Ended::Done(1));
    sagas.check().await.unwrap();
    for (lane, size) in [(Lane::Takeover, 0), (Lane::Undo, 0), (Lane::New, 3)] {
        let claimed = log.claim_lane("checkout", 2, Duration::MAX, 3, lane).await;
        assert_eq!(claimed.unwrap().len(), size);
    }
    for (status, size) in [(Status::Stuck, 0), (Status::Done, 3)] {
        assert_eq!(sagas.list(status, None, 3).await.unwrap().len(), size);
    }
    let removed = log.clean_up("checkout", Duration::ZERO, 10).await;
    assert_eq!(removed.unwrap(), 10);
    let (bank, day) = (Barrier::new(&database, "bank"), Duration::from_hours(24));
    assert_eq!(bank.unwrap().remove_older_than(day).await.unwrap(), 1);

    // A connection reports its counts when it ends. The log may have one beside the pool.
    process.abort();
    pool.close();
    drop((sagas, log, database, pool));
    let others =
        "pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";
    eventually(async || count(&admin, others).await == 0).await;
    let read = "SELECT ((SELECT sum(seq_tup_read) FROM pg_stat_user_tables)
        + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes))::bigint";
    let read = number(&admin, read).await;
    assert!((100..2500).contains(&read), "{read} rows were read");
}

#[tokio::test]
#[ignore = "takes a minute, and measures"]
async fn throughput_with_a_thousand_and_a_million_ended_sagas() {
    let postgres = Postgres::start().await;
    let admin = postgres.pool().get().await.unwrap();
    let mut sizes = Vec::new();
    for (schema, rows) in [("few", 1000), ("many", 1_000_000)] {
        let database = Database::new(postgres.pool()).tables(Tables::new(schema, "").unwrap());
        database.migrate_sagas().await.unwrap();
        fill(&admin, schema, rows, "done", 1).await;
        // With fewer slots than callers, some sagas are claimed.
        let sagas = spawn(
            empty(),
            &PostgresLog::new(&database),
            config().concurrency(12),
        );
        sizes.push((schema, sagas));
    }
    for sql in ["VACUUM ANALYZE", "CHECKPOINT"] {
        admin.batch_execute(sql).await.unwrap();
    }
    // Short rounds take turns, so that other load on the machine slows both sizes down.
    let mut ratios = Vec::new();
    for round in 0..21 {
        let mut seconds = Vec::new();
        for (schema, sagas) in &sizes {
            let began = Instant::now();
            orders(sagas, round * 200..(round + 1) * 200).await;
            seconds.push(began.elapsed().as_secs_f64());
            let keep_size = format!("DELETE FROM {schema}.sagas WHERE id = ANY ($1)");
            let ids: Vec<_> = (round * 200..(round + 1) * 200)
                .map(|id| id.to_string())
                .collect();
            admin.execute(&keep_size, &[&ids]).await.unwrap();
        }
        ratios.push(seconds[0] / seconds[1]);
    }
    ratios.sort_by(f64::total_cmp);
    println!("throughput with a million, against a thousand: {ratios:.2?}");
    assert!(
        (0.8..1.25).contains(&ratios[10]),
        "the median is {}",
        ratios[10]
    );
}
