//! Tables of the first release are brought up to date, and its processes keep working.

use std::assert_matches;
use std::time::{Duration, SystemTime};

use deadpool_postgres::{Manager, Pool};
use mainstay::coordination::{AcquireError, LeaseStore as _};
use mainstay::idempotency::{Claim, Claimed, Fenced, Store as _};
use mainstay_postgres::outbox::{Message, Outbox};
use mainstay_postgres::{Database, Error, PostgresLease, PostgresStore, Tables};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, NoTls, Row};

use super::first_release as old;
use super::support::{Postgres, config};
use super::{claim, count, record, timing};

const HOUR: i64 = 3_600_000_000;
pub(super) const RIGHTS: &str =
    "CREATE ROLE service LOGIN; GRANT USAGE ON SCHEMA mainstay TO service;
    GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA mainstay TO service";

pub(super) fn service(postgres: &Postgres) -> Pool {
    let mut config = config(postgres.server.address());
    config.user("service");
    Pool::builder(Manager::new(config, NoTls)).build().unwrap()
}

async fn send(client: &Client, sql: &str, values: &[(&(dyn ToSql + Sync), Type)]) -> Vec<Row> {
    client.query_typed(sql, values).await.unwrap()
}

#[tokio::test]
async fn process_of_the_first_release_works_beside_a_new_one() {
    let postgres = Postgres::start().await;
    let admin = postgres.pool().get().await.unwrap();
    for sql in [
        include_str!("../formats/first_release.sql"),
        include_str!("../../sql/outbox/1.sql"),
        "INSERT INTO mainstay.migrations VALUES ('outbox', 1)",
        RIGHTS,
    ] {
        admin.batch_execute(sql).await.unwrap();
    }
    let pool = service(&postgres);
    let database = Database::new(pool.clone());
    let migrated = database.migrate().await;
    assert_matches!(migrated, Err(Error::NotMigrated(_)));
    // The role gets its rights on the new tables without a further grant.
    admin
        .batch_execute(&Tables::default().script())
        .await
        .unwrap();
    database.migrate().await.unwrap();

    let old = pool.get().await.unwrap();
    for part in ["idempotency", "leases", "outbox"] {
        let file = [(&part as _, Type::TEXT), (&1 as _, Type::INT4)];
        assert_eq!(send(&old, old::IS_APPLIED, &file).await.len(), 1);
    }
    share_keys(&old, &database).await;
    share_a_lease(&old, &database).await;
    share_the_outbox(&old, &database, &pool).await;
}

async fn share_keys(old: &Client, database: &Database) {
    let (store, claim) = (PostgresStore::new(database), claim());
    let parameters = [
        (&&claim.key.as_bytes()[..] as _, Type::BYTEA),
        (&&claim.fingerprint.as_bytes()[..] as _, Type::BYTEA),
        (&&[1_u8; 16][..] as _, Type::BYTEA),
        (&HOUR as _, Type::INT8),
        (&HOUR as _, Type::INT8),
        (&true as _, Type::BOOL),
    ];
    // The lease and the retention in the key's row have expired. Only the renewal is valid.
    store.claim(&claim).await.unwrap();
    assert_eq!(store.renew(&claim).await.unwrap(), Fenced::Applied);
    let expire = "UPDATE mainstay.idempotency SET lease_until = now(), expires_at = now()";
    for is_cleanup in [false, true] {
        old.batch_execute(expire).await.unwrap();
        let found = store.claim(&super::duplicate(&claim)).await.unwrap();
        assert_matches!(found, Claimed::InFlight { .. });
        if is_cleanup {
            send(old, old::KEY_CLEAN, &[(&1000_i64, Type::INT8)]).await;
        } else {
            assert!(send(old, old::KEY_TAKE, &parameters).await.is_empty());
        }
        let found = send(old, old::KEY_FIND, &parameters[..1]).await;
        assert!(found[0].get::<_, f64>(3) > 500.0);
    }

    assert_eq!(store.release(&claim).await.unwrap(), Fenced::Applied);
    send(old, old::KEY_INSERT, &parameters[..5]).await;
    let finish = [
        parameters[0].clone(),
        parameters[2].clone(),
        (&&b"old"[..], Type::BYTEA),
        (&None::<&str>, Type::TEXT),
        (&HOUR, Type::INT8),
    ];
    send(old, old::KEY_FINISH, &finish).await;
    assert_eq!(
        store.claim(&claim).await.unwrap(),
        Claimed::Done(record("old"))
    );

    // Expired renewals are removed with the keys.
    let (lease, retention) = (Duration::ZERO, Duration::ZERO);
    let other = super::claim();
    store.claim(&other).await.unwrap();
    store
        .renew(&Claim {
            lease,
            retention,
            ..other
        })
        .await
        .unwrap();
    assert_eq!(count(old, "mainstay.idempotency_renewals").await, 2);
    store.remove_expired().await.unwrap();
    assert_eq!(count(old, "mainstay.idempotency_renewals").await, 1);
}

async fn share_a_lease(old: &Client, database: &Database) {
    let lease = PostgresLease::new(database, "released").unwrap();
    let mut lease = lease.timing(timing(60));
    let (name, holder) = (
        (&"released" as _, Type::TEXT),
        (&&[1_u8; 16][..] as _, Type::BYTEA),
    );
    let [zero, last, next, hour] = [&0, &41, &42, &HOUR].map(|n: &i64| (n as _, Type::INT8));
    let take = [
        name.clone(),
        last,
        zero.clone(),
        holder.clone(),
        zero.clone(),
        hour.clone(),
    ];
    assert_eq!(send(old, old::LEASE_TAKE, &take).await.len(), 1);
    let fence = [name.clone(), next.clone(), hour];
    let taken = lease.acquire(None).await;
    assert_matches!(taken, Err(AcquireError::Taken { .. }));
    send(old, old::LEASE_RENEW, &[name, next, holder, zero]).await;
    assert!(lease.acquire(None).await.unwrap().token.number() > 42);
    assert!(send(old, old::FENCE_CHECK, &fence).await.is_empty());
}

/// The old relay delivers the messages without a name, and never sees the others.
async fn share_the_outbox(old: &Client, database: &Database, pool: &Pool) {
    let (unnamed, named) = (Outbox::new(database), Outbox::named(database, "a").unwrap());
    let stage = [
        (&"k" as _, Type::TEXT),
        (&"old" as _, Type::TEXT),
        (&Vec::<&str>::new() as _, Type::TEXT_ARRAY),
        (&Vec::<&[u8]>::new() as _, Type::BYTEA_ARRAY),
        (&&b""[..] as _, Type::BYTEA),
    ];
    send(old, old::OUTBOX_STAGE, &stage).await;
    let mut client = pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    for (outbox, topic) in [(&named, "named"), (&unnamed, "new")] {
        let message = Message::new(topic, "").with_key("k");
        outbox.stage(&transaction, message).await.unwrap();
    }
    transaction.commit().await.unwrap();

    let many = (&1000_i64 as _, Type::INT8);
    send(old, old::OUTBOX_ADMIT, std::slice::from_ref(&many)).await;
    let claim = [many.clone(), (&30.0 as _, Type::FLOAT8), many.clone(), many];
    let rows = send(old, old::OUTBOX_CLAIM, &claim).await;
    let topics: Vec<&str> = rows.iter().map(|row| row.get("topic")).collect();
    assert_eq!(topics, ["old", "new"]);
    let numbers: Vec<i64> = rows.iter().map(|row| row.get("number")).collect();
    let finish = [
        (&vec!["k"] as _, Type::TEXT_ARRAY),
        (
            &vec![rows[0].get::<_, SystemTime>("due")] as _,
            Type::TIMESTAMPTZ_ARRAY,
        ),
        (&numbers as _, Type::INT8_ARRAY),
    ];
    send(old, old::OUTBOX_FINISH, &finish).await;
    assert_eq!(unnamed.status().await.unwrap().oldest_waiting(), None);
    assert!(named.status().await.unwrap().oldest_waiting().is_some());
}

#[tokio::test]
async fn files_that_were_applied_by_hand_are_only_checked() {
    let postgres = Postgres::start().await;
    let admin = postgres.pool().get().await.unwrap();
    for sql in [
        "CREATE SCHEMA mainstay",
        include_str!("../../sql/idempotency/1.sql"),
        include_str!("../../sql/idempotency/2.sql"),
        include_str!("../../sql/leases/1.sql"),
        include_str!("../../sql/leases/2.sql"),
        include_str!("../../sql/outbox/1.sql"),
        include_str!("../../sql/outbox/2.sql"),
        RIGHTS,
    ] {
        admin.batch_execute(sql).await.unwrap();
    }
    Database::new(service(&postgres)).migrate().await.unwrap();
    postgres.database().await;
    assert_eq!(count(&admin, "mainstay.migrations").await, 6);
}
