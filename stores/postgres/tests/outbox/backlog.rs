//! A relay with thousands of arrivals or results.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use deadpool_postgres::{Manager, Pool};
use mainstay_postgres::outbox::{Message, Outbox};
use mainstay_postgres::{Database, Tables};
use tokio::sync::Barrier;
use tokio_postgres::NoTls;

use super::{Fixture, Received, eventually, quick, support};

const HOUR: Duration = Duration::from_hours(1);

/// A relay that doubled its pause after each 1,000 arrivals would need minutes.
#[tokio::test]
async fn arrivals_of_a_blocked_key_do_not_delay_other_keys() {
    // The key is stopped, in backoff, or claimed by another relay.
    for (due, lost, has_own_message) in [
        ("'infinity'", 0, false),
        ("now() + interval '1 hour'", 0, false),
        ("now() + interval '1 hour'", 1, true),
    ] {
        let fixture = Fixture::new().await;
        let received = Received::default();
        let config = quick().lease(HOUR).poll_interval(HOUR);
        let _relay = received.accepting(&fixture.outbox, config);
        let mut client = fixture.pool.get().await.unwrap();
        let transaction = client.transaction().await.unwrap();
        // After it has claimed the messages of its own process, a relay expects no others.
        if has_own_message {
            let own = Message::new("t", "own");
            fixture.outbox.stage(&transaction, own).await.unwrap();
        }
        let backlog = format!(
            "SET LOCAL search_path = {};
            INSERT INTO outbox_queues (key, due, lost) VALUES ('blocked', {due}, {lost});
            INSERT INTO outbox_arrivals (key) SELECT 'blocked' FROM generate_series(1, 15000);
            SELECT stage(NULL, 't', 'other', 'last')",
            fixture.schema
        );
        transaction.batch_execute(&backlog).await.unwrap();
        transaction.commit().await.unwrap();
        let payloads = received.wait_for(1 + usize::from(has_own_message)).await;
        assert_eq!(payloads.last().unwrap(), "last");
    }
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
        fixture.execute(&backlog).await;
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

/// Otherwise a prepared statement can read all arrivals for each batch.
#[tokio::test]
async fn claim_may_scan_by_ctid_whatever_the_server_sets() {
    let fixture = Fixture::new().await;
    let require_tid_scans = "
        CREATE FUNCTION require_tid_scans() RETURNS trigger LANGUAGE plpgsql AS $$
            BEGIN ASSERT current_setting('enable_tidscan') = 'on'; RETURN NULL; END $$;
        CREATE TRIGGER require_tid_scans AFTER DELETE ON named_outbox_arrivals
            EXECUTE FUNCTION require_tid_scans();
        SELECT stage('mine', 't', 'k', '')";
    fixture.execute(require_tid_scans).await;
    let mut server = support::config(fixture.postgres.server.address());
    server.options("-c enable_tidscan=off");
    let pool = Pool::builder(Manager::new(server, NoTls)).build().unwrap();
    let database = Database::new(pool).tables(Tables::new(&fixture.schema, "").unwrap());
    let outbox = Outbox::named(&database, "mine").unwrap();
    let received = Received::default();
    let _relay = received.relay(&outbox, quick(), |_| std::future::ready(Ok(())));
    received.wait_for(1).await;
}

/// Fails each update of over 1,024 messages, as a statement timeout would. It also fails every
/// third update, so a relay gets stuck if it starts again from its first result.
const LIMIT_UPDATES: &str = "
CREATE SEQUENCE updates;
CREATE FUNCTION limit_updates() RETURNS trigger LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
    IF nextval('updates') % 3 = 0 OR (SELECT count(*) FROM changed) > 1024 THEN
        RAISE 'too slow';
    END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER limit_updates AFTER UPDATE ON outbox_messages REFERENCING NEW TABLE AS changed
    EXECUTE FUNCTION limit_updates()";

#[tokio::test]
async fn thousands_of_simultaneous_results_are_all_recorded() {
    // The number of deliveries, and the number of them that fail.
    for (count, failures) in [(1025, 1025), (2100, 0), (2100, 1100)] {
        let fixture = Fixture::new().await;
        let stage = format!(
            "SELECT stage(NULL, (n <= {failures})::text, NULL, '')
            FROM generate_series(1, {count}) n; {LIMIT_UPDATES}"
        );
        fixture.execute(&stage).await;
        let config = quick().lease(HOUR).base_delay(HOUR).max_delay(HOUR);
        let config = config.concurrency(NonZeroUsize::new(count).unwrap());
        let received = Received::default();
        let all_running = Arc::new(Barrier::new(count));
        let _relay = received.relay(&fixture.outbox, config, move |delivery| {
            let all_running = Arc::clone(&all_running);
            async move {
                all_running.wait().await;
                let fails = delivery.message().topic() == "true";
                if fails { Err("reset".into()) } else { Ok(()) }
            }
        });
        let unrecorded = "state = 0 AND attempts = 0";
        eventually(async || fixture.count("messages", unrecorded).await == 0).await;
        assert_eq!(fixture.count("messages", "attempts = 1").await, failures);
        assert_eq!(fixture.count("queues", "lost = 0").await, failures);
        assert_eq!(received.payloads().len(), count);
    }
}
