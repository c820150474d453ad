//! The migration for logical replication stops no service, and slows no relay.

use futures::future::try_join_all;
use mainstay_postgres::outbox::{Delivery, Outbox, Relay, RelayConfig};
use mainstay_postgres::{Database, Tables};
use test_support::Events;
use tokio_postgres::Client;
use tower::{BoxError, service_fn};

use super::support::Postgres;
use super::upgrade::{RIGHTS, service};
use super::{count, eventually, sqlx_pool};

pub(super) const FILE: &str = include_str!("../../sql/outbox/3.sql");
pub(super) const STAGE: &str = "SELECT mainstay.stage('a', 't', 'k', '')";
const ARRIVALS: &str = "mainstay.named_outbox_arrivals";
const IDENTITIES: &str = "pg_index WHERE indisreplident";
const WARNING: &str = "logical replication";

/// Runs the script without its last block, which leaves the script of 0.1.10.
pub(super) async fn create_old_tables(admin: &Client) {
    let script = Tables::default().script();
    let (old, _) = script.rsplit_once("DO $migration$").unwrap();
    admin.batch_execute(old).await.unwrap();
    assert_eq!(count(admin, IDENTITIES).await, 0);
}

async fn old_server() -> (Postgres, deadpool_postgres::Object) {
    let postgres = Postgres::start().await;
    let admin = postgres.patient_pool().get().await.unwrap();
    create_old_tables(&admin).await;
    (postgres, admin)
}

async fn indexes(admin: &Client) -> i64 {
    count(
        admin,
        "pg_indexes WHERE tablename = 'named_outbox_arrivals'",
    )
    .await
}

#[tokio::test]
async fn role_that_cannot_alter_tables_starts_with_one_warning() {
    let (postgres, admin) = old_server().await;
    admin.batch_execute(RIGHTS).await.unwrap();
    let events = Events::capture();
    let pool = service(&postgres);
    let database = Database::new(pool.clone());
    database.migrate().await.unwrap();
    assert_eq!(events.warnings_with(WARNING).len(), 1);
    assert_eq!(events.warnings_with("must be owner").len(), 1);
    let script = Tables::default().script();
    let client = pool.get().await.unwrap();
    client.batch_execute(&script).await.unwrap();
    client.batch_execute(STAGE).await.unwrap();

    admin.batch_execute(&script).await.unwrap();
    assert_eq!(count(&admin, IDENTITIES).await, 1);
    database.migrate().await.unwrap();
    assert_eq!(events.warnings_with("").len(), 1);
}

#[tokio::test]
async fn table_that_stays_locked_is_left_for_the_next_start() {
    let (postgres, admin) = old_server().await;
    let events = Events::capture();
    let database = Database::new(sqlx_pool(postgres.server.address(), 1));
    let dump = format!("BEGIN; LOCK {ARRIVALS} IN ACCESS SHARE MODE");
    admin.batch_execute(&dump).await.unwrap();
    database.migrate().await.unwrap();
    assert_eq!(events.warnings_with(WARNING).len(), 1);

    admin.batch_execute("END").await.unwrap();
    database.migrate().await.unwrap();
    assert_eq!(count(&admin, IDENTITIES).await, 1);

    // Later starts need no lock, not even on another published table.
    let publish = "CREATE TABLE orders (); CREATE PUBLICATION p FOR ALL TABLES";
    admin.batch_execute(publish).await.unwrap();
    admin.batch_execute(&dump).await.unwrap();
    admin.batch_execute("LOCK orders").await.unwrap();
    database.migrate().await.unwrap();
    assert_eq!(events.warnings_with(WARNING).len(), 1);
}

#[tokio::test]
async fn script_beside_a_long_reader_gives_up_the_lock_soon() {
    let (postgres, admin) = old_server().await;
    let dump = format!("BEGIN; LOCK {ARRIVALS} IN ACCESS SHARE MODE");
    admin.batch_execute(&dump).await.unwrap();
    let tool = postgres.patient_pool().get().await.unwrap();
    let limits = "BEGIN; SET lock_timeout = '1h'; SET statement_timeout = '30s'";
    tool.batch_execute(limits).await.unwrap();
    let script = Tables::default().script();
    for without_its_deletes in [
        "",
        "CREATE TABLE orders (); CREATE PUBLICATION orders FOR TABLE orders",
        "CREATE PUBLICATION inserts FOR ALL TABLES WITH (publish = 'insert')",
    ] {
        tool.batch_execute(without_its_deletes).await.unwrap();
        tool.batch_execute(&script).await.unwrap();
    }
    assert_eq!(postgres.log().matches("WARNING:  named outbox").count(), 3);

    admin.batch_execute("END").await.unwrap();
    tool.batch_execute(&script).await.unwrap();
    assert_eq!(count(&tool, IDENTITIES).await, 1);
    let restored = tool.query_one("SHOW lock_timeout", &[]).await.unwrap();
    assert_eq!(restored.get::<_, &str>(0), "1h");
}

#[tokio::test]
async fn script_waits_for_a_reader_if_deletes_are_published() {
    let (postgres, admin) = old_server().await;
    let tool = postgres.patient_pool().get().await.unwrap();
    let publish = "CREATE PUBLICATION p FOR ALL TABLES; SET lock_timeout = '1h'";
    tool.batch_execute(publish).await.unwrap();
    let read = format!("BEGIN; LOCK {ARRIVALS} IN ACCESS SHARE MODE");
    admin.batch_execute(&read).await.unwrap();
    let script = Tables::default().script();
    let end_of_read = admin.batch_execute("SELECT pg_sleep(1); END");
    tokio::try_join!(tool.batch_execute(&script), end_of_read).unwrap();
    assert_eq!(count(&admin, IDENTITIES).await, 1);
}

#[tokio::test]
async fn publication_that_needs_the_primary_key_keeps_it() {
    let (postgres, admin) = old_server().await;
    let database = Database::new(postgres.patient_pool());
    let filtered = format!("TABLE {ARRIVALS} WHERE (outbox = 'a')");
    for (since_version, content, identities) in [
        (
            18,
            "ALL TABLES WITH (publish_generated_columns = stored)",
            0,
        ),
        (15, &filtered, 0),
        (13, "ALL TABLES", 1),
    ] {
        let supported = format!(
            "pg_settings WHERE name = 'server_version_num' AND setting >= '{since_version}'"
        );
        if count(&admin, &supported).await == 1 {
            let publish =
                format!("DROP PUBLICATION IF EXISTS p; CREATE PUBLICATION p FOR {content}");
            admin.batch_execute(&publish).await.unwrap();
            database.migrate().await.unwrap();
            assert_eq!(count(&admin, IDENTITIES).await, identities, "{content}");
        }
    }
}

#[tokio::test]
async fn database_that_rejects_the_index_causes_a_warning() {
    let (postgres, admin) = old_server().await;
    let database = Database::new(postgres.patient_pool());
    let equal_numbers =
        format!("INSERT INTO {ARRIVALS} OVERRIDING SYSTEM VALUE VALUES (1, 'a/k'), (1, 'b/k')");
    let frozen_schema = "
        CREATE FUNCTION forbid() RETURNS event_trigger LANGUAGE plpgsql
        AS $$ BEGIN RAISE 'frozen' USING ERRCODE = 'feature_not_supported'; END $$;
        CREATE EVENT TRIGGER forbid ON ddl_command_start EXECUTE FUNCTION forbid()";
    let events = Events::capture();
    for (obstacle, error) in [(&*equal_numbers, "unique index"), (frozen_schema, "frozen")] {
        admin.batch_execute(obstacle).await.unwrap();
        database.migrate().await.unwrap();
        assert_eq!(events.warnings_with(error).len(), 1, "{error}");
    }
}

#[tokio::test]
async fn concurrent_starts_create_one_index() {
    let (postgres, admin) = old_server().await;
    let events = Events::capture();
    let database = Database::new(postgres.patient_pool());
    try_join_all((0..8).map(|_| database.migrate()))
        .await
        .unwrap();
    assert_eq!(indexes(&admin).await, 2);
    assert_eq!(events.warnings_with(WARNING).len(), 0);

    // With the longest prefix, the server shortens the name of the index.
    let tables = Tables::new("$$ \"%I'", "P".repeat(32)).unwrap();
    database.tables(tables).migrate().await.unwrap();
    assert_eq!(count(&admin, IDENTITIES).await, 2);
}

#[tokio::test]
async fn identity_and_index_of_an_administrator_are_kept() {
    let (postgres, admin) = old_server().await;
    let database = Database::new(postgres.patient_pool());
    let migrate_after = async |sql: &str| {
        admin.batch_execute(sql).await.unwrap();
        database.migrate().await.unwrap();
    };
    for identity in ["FULL", "NOTHING", "USING INDEX named_outbox_arrivals_pkey"] {
        migrate_after(&format!(
            "ALTER TABLE {ARRIVALS} REPLICA IDENTITY {identity}"
        ))
        .await;
        assert_eq!(indexes(&admin).await, 1, "{identity}");
    }

    let build = format!("CREATE UNIQUE INDEX CONCURRENTLY own ON {ARRIVALS} (number NULLS FIRST)");
    admin.batch_execute(&build).await.unwrap();
    let reset = format!("ALTER TABLE {ARRIVALS} REPLICA IDENTITY DEFAULT");
    for change in [&reset, "DROP INDEX mainstay.own"] {
        migrate_after(change).await;
        assert_eq!(indexes(&admin).await, 2, "{change}");
        assert_eq!(count(&admin, IDENTITIES).await, 1, "{change}");
    }
}

#[tokio::test]
async fn relay_does_not_read_the_arrivals_of_another_outbox() {
    let settings = [
        "autovacuum=off",
        "shared_preload_libraries=auto_explain",
        "auto_explain.log_min_duration=0",
        "auto_explain.log_analyze=on",
    ];
    let postgres = Postgres::start_with(&settings).await;
    let admin = postgres.patient_pool().get().await.unwrap();
    let database = Database::new(postgres.patient_pool());
    database.migrate().await.unwrap();
    // The statistics have only arrivals of `a`, and the table has a backlog of `b`.
    let backlog = format!(
        "INSERT INTO {ARRIVALS} (key) SELECT 'a/k' FROM generate_series(1, 7777);
         ANALYZE {ARRIVALS};
         UPDATE {ARRIVALS} SET key = 'b/k'; {STAGE}"
    );
    admin.batch_execute(&backlog).await.unwrap();

    let outbox = Outbox::named(&database, "a").unwrap();
    let accept = service_fn(async |_: Delivery| Ok::<_, BoxError>(()));
    let relay = Relay::new("test", outbox, accept, RelayConfig::default()).unwrap();
    let delivered = "mainstay.named_outbox_messages WHERE state = 1";
    relay
        .run(eventually(async || count(&admin, delivered).await == 1))
        .await;
    let plans = postgres.log();
    assert!(!plans.contains("Rows Removed by Filter: 7777"), "{plans}");
    assert!(
        plans.contains("using named_outbox_arrivals_pkey"),
        "{plans}"
    );
}
