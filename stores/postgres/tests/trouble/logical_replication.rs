//! A real subscriber gets every change of every table.

use std::future::pending;
use std::time::Duration;

use deadpool_postgres::Object;
use mainstay::coordination::LeaseStore as _;
use mainstay::idempotency::Store as _;
use mainstay_postgres::outbox::{Delivery, Outbox, Relay, RelayConfig};
use mainstay_postgres::register::RegisterStore;
use mainstay_postgres::saga::{Barrier, PostgresLog, Verdict};
use mainstay_postgres::{Database, PostgresLease, PostgresStore, Tables};
use mainstay_replication::ReplicaId;
use mainstay_replication::replica::{Entry, ReplicaStore as _, Tag};
use mainstay_saga::{Ended, Runner, Saga, SagaConfig};
use tower::{BoxError, service_fn};

use super::replica_identity::{FILE, STAGE, create_old_tables};
use super::support::Postgres;
use super::{claim, count, eventually, record, timing};

struct Node {
    postgres: Postgres,
    admin: Object,
    database: Database,
}

impl Node {
    async fn start() -> Self {
        let settings = ["wal_level=logical", "wal_retrieve_retry_interval=50"];
        let postgres = Postgres::start_with(&settings).await;
        let pool = postgres.patient_pool();
        Self {
            admin: pool.get().await.unwrap(),
            database: Database::new(pool).time_limit(Duration::from_secs(60)),
            postgres,
        }
    }

    async fn run(&self, sql: &str) {
        self.admin.batch_execute(sql).await.unwrap();
    }

    async fn subscribe(&self, publisher: &Self) {
        publisher
            .run("CREATE PUBLICATION everything FOR ALL TABLES")
            .await;
        self.run("TRUNCATE mainstay.migrations").await;
        let port = publisher.postgres.server.address().port();
        let subscribe = format!(
            "CREATE SUBSCRIPTION everything
             CONNECTION 'host=127.0.0.1 port={port} user=postgres' PUBLICATION everything"
        );
        self.run(&subscribe).await;
        let copying = "pg_subscription_rel WHERE srsubstate NOT IN ('r', 's')";
        eventually(async || count(&self.admin, copying).await == 0).await;
    }

    async fn texts(&self, sql: &str) -> Vec<String> {
        let rows = self.admin.query(sql, &[]).await.unwrap();
        rows.iter().map(|row| row.get(0)).collect()
    }

    async fn tables(&self) -> Vec<String> {
        self.texts("SELECT 'mainstay.' || tablename FROM pg_tables WHERE schemaname = 'mainstay'")
            .await
    }

    /// Waits until each table has the same rows as on the publisher.
    async fn catches_up(&self, publisher: &Self) {
        for table in publisher.tables().await {
            let rows = format!("SELECT t::text FROM {table} t ORDER BY 1");
            eventually(async || self.texts(&rows).await == publisher.texts(&rows).await).await;
        }
    }

    /// Runs relays until both outboxes have delivered all messages.
    async fn deliver(&self) {
        let named = Outbox::named(&self.database, "a").unwrap();
        for outbox in [Outbox::new(&self.database), named] {
            let service = service_fn(async |_: Delivery| Ok::<_, BoxError>(()));
            let relay = Relay::new("test", outbox.clone(), service, RelayConfig::default());
            let is_empty = async || outbox.status().await.unwrap().oldest_waiting().is_none();
            Box::pin(relay.unwrap().run(eventually(is_empty))).await;
        }
    }
}

#[tokio::test]
async fn subscriber_gets_the_changes_of_every_table() {
    let mut publisher = Node::start().await;
    let subscriber = Node::start().await;
    for node in [&publisher, &subscriber] {
        node.database.migrate().await.unwrap();
        node.database.migrate_sagas().await.unwrap();
        node.run(&RegisterStore::script(&Tables::default())).await;
    }
    subscriber.subscribe(&publisher).await;

    use_keys(&publisher.database).await;
    use_a_lease(&publisher.database).await;
    use_both_outboxes(&publisher).await;
    use_a_saga(&mut publisher).await;
    use_a_register(&publisher.database).await;
    subscriber.catches_up(&publisher).await;

    for table in publisher.tables().await {
        assert!(count(&subscriber.admin, &table).await > 0, "{table}");
        publisher.run(&format!("DELETE FROM {table}")).await;
    }
    subscriber.catches_up(&publisher).await;
}

async fn use_keys(database: &Database) {
    let store = PostgresStore::new(database);
    let [finished, released, running] = [claim(), claim(), claim()];
    for claim in [&finished, &released, &running] {
        store.claim(claim).await.unwrap();
        store.renew(claim).await.unwrap();
    }
    store.finish(&finished, record("paid")).await.unwrap();
    store.release(&released).await.unwrap();
    store.renew(&running).await.unwrap();
}

async fn use_a_lease(database: &Database) {
    let mut lease = PostgresLease::new(database, "a")
        .unwrap()
        .timing(timing(60));
    lease.acquire(None).await.unwrap();
    lease.renew().await.unwrap();
    lease.release().await;
}

/// Leaves delivered and waiting messages, with and without a key.
async fn use_both_outboxes(node: &Node) {
    let stage = "SELECT mainstay.stage(outbox, 't', key, '')
        FROM unnest(ARRAY['a', NULL]) outbox, unnest(ARRAY['k', NULL]) key";
    node.run(stage).await;
    node.deliver().await;
    node.run(stage).await;
}

async fn use_a_saga(node: &mut Node) {
    let saga = Saga::new("checkout", 1).then("ship", async |_, order: i32| Ok(order));
    let log = PostgresLog::new(&node.database);
    let sagas = Runner::new(saga, log, SagaConfig::default()).unwrap();
    tokio::spawn(sagas.clone().run(pending()));
    let started = sagas.start("7", 7).await.unwrap();
    assert_eq!(started.outcome().await.unwrap(), Ended::Done(7));

    let barrier = Barrier::new(&node.database, "shop").unwrap();
    let transaction = node.admin.transaction().await.unwrap();
    assert_eq!(barrier.run(&transaction, "7").await.unwrap(), Verdict::Act);
    assert!(barrier.undo(&transaction, "7").await.unwrap());
    transaction.commit().await.unwrap();
}

async fn use_a_register(database: &Database) {
    let store = RegisterStore::create(database, ReplicaId(1)).await.unwrap();
    store.join("flags", "1 of 1").await.unwrap();
    let key = "k".parse().unwrap();
    for counter in [1, 2] {
        let entry = Entry {
            tag: Tag { counter, nonce: 0 },
            value: Some("on".into()),
        };
        store.put("flags", &key, &entry).await.unwrap();
    }
}

/// Returns a publisher and its subscriber. Both have the old tables, with a waiting message.
async fn old_pair() -> (Node, Node) {
    let publisher = Node::start().await;
    let subscriber = Node::start().await;
    create_old_tables(&publisher.admin).await;
    create_old_tables(&subscriber.admin).await;
    subscriber.subscribe(&publisher).await;
    publisher.run(STAGE).await;
    (publisher, subscriber)
}

#[tokio::test]
async fn upgrade_keeps_the_subscription_and_waiting_messages() {
    let (publisher, subscriber) = old_pair().await;
    subscriber.database.migrate().await.unwrap();
    publisher.database.migrate().await.unwrap();
    publisher.deliver().await;
    subscriber.catches_up(&publisher).await;
    let delivered = "mainstay.named_outbox_messages WHERE state = 1";
    assert_eq!(count(&subscriber.admin, delivered).await, 1);
}

/// The steps of `docs/operations.md`.
#[tokio::test]
async fn file_frees_a_stuck_subscription() {
    let (publisher, subscriber) = old_pair().await;
    // From version 18 on, a publisher with the old tables rejects the DELETE itself.
    let is_18 = "pg_settings WHERE current_setting('server_version_num')::integer >= 180000";
    if count(&publisher.admin, is_18).await > 0 {
        publisher.run(FILE).await;
    }
    publisher.deliver().await;
    let error = "publisher did not send replica identity column";
    eventually(async || subscriber.postgres.log().contains(error)).await;

    subscriber.run(FILE).await;
    publisher.run(FILE).await;
    publisher.run(STAGE).await;
    publisher.deliver().await;
    subscriber.catches_up(&publisher).await;
}
