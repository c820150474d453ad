//! A relay with thousands of arrivals.

use std::num::NonZeroUsize;
use std::time::Duration;

use mainstay_postgres::outbox::Outbox;
use mainstay_postgres::{Database, Tables};

use super::{Fixture, Received, eventually, quick};

const HOUR: Duration = Duration::from_secs(3600);

/// Runs statements on the tables of the fixture, in one transaction.
async fn execute(fixture: &Fixture, sql: &str) {
    let sql = format!("SET LOCAL search_path = {}; {sql}", fixture.schema);
    let client = fixture.pool.get().await.unwrap();
    client.batch_execute(&sql).await.unwrap();
}

#[tokio::test]
async fn claim_reads_few_arrivals_whatever_the_statistics_are() {
    const BACKLOG: i64 = 10_000;
    // The arrivals at the time of the statistics.
    for (name, count) in [("other", 2000), ("other", 1), ("mine", 0), ("mine", 50)] {
        let fixture = Fixture::new().await;
        let backlog = format!(
            "ALTER TABLE named_outbox_arrivals SET (autovacuum_enabled = off);
            INSERT INTO named_outbox_arrivals (key)
                SELECT '{name}/k' FROM generate_series(1, {count});
            ANALYZE named_outbox_arrivals;
            SELECT stage('mine', 't', 'k', '');
            INSERT INTO named_outbox_arrivals (key)
                SELECT 'mine/k' FROM generate_series(1, {BACKLOG})"
        );
        execute(&fixture, &backlog).await;
        let tables = Tables::new(&fixture.schema, "").unwrap();
        let database = Database::new(fixture.outbox_pool.clone()).tables(tables);
        let outbox = Outbox::named(&database, "mine").unwrap();
        // The first delivery takes the only slot, so the relay claims once.
        let config = quick().lease(HOUR).concurrency(NonZeroUsize::MIN);
        let received = Received::default();
        let relay = received.relay(&outbox, config, |_| std::future::pending());
        received.wait_for(1).await;
        fixture.crash(relay).await;

        // A connection reports its counts when it ends.
        fixture.outbox_pool.close();
        let client = fixture.pool.get().await.unwrap();
        let read = async || -> i64 {
            let read = "SELECT sum(idx_tup_read)::int8 FROM pg_stat_user_indexes
                WHERE schemaname = $1 AND relname = 'named_outbox_arrivals'";
            let row = client.query_one(read, &[&fixture.schema]).await;
            row.unwrap().get(0)
        };
        eventually(async || read().await >= 1000).await;
        let read = read().await;
        assert!(read < BACKLOG / 2, "{count} of {name}: {read} rows");
    }
}
