//! A dead leader's transactions and a busy pool do not keep a leader out.

use std::assert_matches;
use std::time::Duration;

use mainstay::coordination::{AcquireError, LeaseStore as _};
use mainstay_postgres::{Database, Error, PostgresLease};
use mainstay_store_tests::Proxy;
use test_support::Events;
use tokio::time::sleep;
use tokio_postgres::IsolationLevel::{ReadCommitted, RepeatableRead, Serializable};

use super::support::{IS_14_OR_LATER, Postgres, pool};
use super::{count, eventually, timing};

const SLEEPING: &str = "pg_stat_activity WHERE wait_event = 'PgSleep'";

#[tokio::test]
async fn statements_of_a_dead_or_hanging_leader_are_ended() {
    let postgres = Postgres::start().await;
    let database = postgres.database().await;
    let admin = postgres.pool().get().await.unwrap();
    let proxy = Proxy::new(postgres.server.address()).await;
    let lease = || {
        PostgresLease::new(&database, "a")
            .unwrap()
            .timing(timing(2))
    };
    let checks_connections: bool = admin.query_one(IS_14_OR_LATER, &[]).await.unwrap().get(0);
    for closes_connection in [true, false] {
        let (mut leader, mut next) = (lease(), lease());
        let mut client = pool(proxy.address(), 1).get().await.unwrap();
        let token = leader.acquire(None).await.unwrap().token;
        let transaction = client.transaction().await.unwrap();
        leader.fence().check(&transaction, token).await.unwrap();
        let takeover = async {
            eventually(async || count(&admin, SLEEPING).await == 1).await;
            if closes_connection {
                proxy.cut();
            }
            if closes_connection && checks_connections {
                // The server notices this without a candidate.
                eventually(async || count(&admin, SLEEPING).await == 0).await;
            }
            eventually(async || next.acquire(None).await.is_ok()).await;
            next.release().await;
        };
        let statement = transaction.batch_execute("SELECT pg_sleep(600)");
        let (statement, ()) = tokio::join!(statement, takeover);
        assert!(statement.is_err());
    }

    // Further transactions cannot keep the row locked after the lease has ended.
    let mut leader = lease();
    let token = leader.acquire(None).await.unwrap().token;
    let end = "UPDATE mainstay.leases SET expires_at = now()";
    admin.batch_execute(end).await.unwrap();
    let mut client = postgres.pool().get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    let checked = leader.fence().check(&transaction, token).await;
    assert_matches!(checked, Err(Error::Stale));
}

#[tokio::test]
async fn leases_work_while_requests_use_the_whole_pool() {
    let postgres = Postgres::start().await;
    let pool = pool(postgres.server.address(), 2);
    let database = Database::new(pool.clone());
    database.migrate().await.unwrap();
    let lease = |name| {
        PostgresLease::new(&database, name)
            .unwrap()
            .timing(timing(20))
    };
    let mut leader = lease("a");
    leader.acquire(None).await.unwrap();
    let busy = (pool.get().await.unwrap(), pool.get().await.unwrap());
    for _ in 0..3 {
        sleep(Duration::from_millis(10)).await;
        leader.renew().await.unwrap();
    }
    leader.release().await;
    for name in ["a", "b", "c"] {
        lease(name).acquire(None).await.unwrap();
    }
    let connections = "pg_stat_activity WHERE backend_type = 'client backend'";
    eventually(async || count(&busy.0, connections).await == 3).await;
}

#[tokio::test]
async fn lease_connects_and_reconnects_while_the_pool_is_full() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let pool = pool(postgres.server.address(), 1);
    let busy = pool.get().await.unwrap();
    let lease = PostgresLease::new(&Database::new(pool.clone()), "a");
    let mut leader = lease.unwrap().timing(timing(20));
    leader.acquire(None).await.unwrap();
    let end = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";
    for _ in 0..2 {
        busy.batch_execute(end).await.unwrap();
        sleep(Duration::from_millis(50)).await;
        eventually(async || leader.renew().await.is_ok()).await;
    }
    let connections = "pg_stat_activity WHERE backend_type = 'client backend'";
    eventually(async || count(&busy, connections).await == 2).await;
}

#[tokio::test]
async fn lease_of_sqlx_reconnects_while_the_pool_is_full() {
    let postgres = Postgres::start().await;
    let admin = postgres.pool().get().await.unwrap();
    let pool = super::sqlx_pool(postgres.server.address(), 1);
    let database = Database::new(pool.clone());
    database.migrate().await.unwrap();
    let mut leader = PostgresLease::new(&database, "a")
        .unwrap()
        .timing(timing(20));
    leader.acquire(None).await.unwrap();
    let busy = pool.acquire().await.unwrap();
    let end = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";
    for _ in 0..2 {
        admin.batch_execute(end).await.unwrap();
        eventually(async || leader.renew().await.is_err()).await;
        eventually(async || leader.renew().await.is_ok()).await;
    }

    // A connection of the pool replaces the one that was opened without it.
    let options = pool.connect_options().as_ref().clone();
    pool.set_connect_options(options.application_name("pooled"));
    drop(busy);
    let others = "pg_stat_activity WHERE backend_type = 'client backend'
        AND pid <> pg_backend_pid() AND application_name <> 'pooled'";
    eventually(async || leader.renew().await.is_ok() && count(&admin, others).await == 0).await;
}

#[tokio::test]
async fn fence_reads_the_clock_at_the_check() {
    let postgres = Postgres::start().await;
    let (database, pool) = (postgres.database().await, postgres.pool());
    let (admin, mut client) = (pool.get().await.unwrap(), pool.get().await.unwrap());
    let end = "UPDATE mainstay.leases SET expires_at = clock_timestamp()";
    for level in [ReadCommitted, RepeatableRead, Serializable] {
        for change in ["none", "renewal", "release"] {
            let lease = PostgresLease::new(&database, format!("{level:?} {change}"));
            let mut leader = lease.unwrap().timing(timing(60));
            let token = leader.acquire(None).await.unwrap().token;
            // The lease ends after the transaction has begun, and before its snapshot.
            let transaction = client.build_transaction().isolation_level(level);
            let transaction = transaction.start().await.unwrap();
            admin.batch_execute(end).await.unwrap();
            transaction.batch_execute("SELECT 1").await.unwrap();
            match change {
                "renewal" => _ = leader.renew().await.unwrap(),
                "release" => leader.release().await,
                _ => {}
            }
            match (
                change,
                level,
                leader.fence().check(&transaction, token).await,
            ) {
                ("renewal", _, Ok(()))
                | ("none", _, Err(Error::Stale))
                | ("release", ReadCommitted, Err(Error::Stale)) => {}
                ("release", RepeatableRead | Serializable, Err(Error::Postgres(error))) => {
                    assert_eq!(error.code().unwrap().code(), "40001");
                }
                unexpected => panic!("{unexpected:?}"),
            }
            transaction.rollback().await.unwrap();
        }
    }
}

#[tokio::test]
async fn failed_release_warns_only_if_the_lease_was_granted() {
    const BREAK: &str = "ALTER TABLE mainstay.leases ADD CONSTRAINT broken CHECK (false) NOT VALID";
    const REPAIR: &str = "ALTER TABLE mainstay.leases DROP CONSTRAINT broken";
    let postgres = Postgres::start().await;
    let (events, pool) = (Events::capture(), postgres.patient_pool());
    let admin = pool.get().await.unwrap();
    let database = Database::new(pool);
    let mut lease = PostgresLease::new(&database, "a")
        .unwrap()
        .timing(timing(60));
    let fail_to_acquire = async |lease: &mut PostgresLease| {
        for _ in 0..3 {
            let failed = lease.acquire(None).await;
            let is_unavailable = matches!(failed, Err(AcquireError::Unavailable { .. }));
            assert!(is_unavailable, "{failed:?}");
        }
        lease.release().await;
        assert_eq!(events.warnings_with("lease not released").len(), 0);
    };
    // The tables do not exist yet.
    fail_to_acquire(&mut lease).await;
    database.migrate().await.unwrap();
    lease.acquire(None).await.unwrap();
    lease.release().await;

    // The row can be read, but not written.
    admin.batch_execute(BREAK).await.unwrap();
    fail_to_acquire(&mut lease).await;
    admin.batch_execute(REPAIR).await.unwrap();

    lease.acquire(None).await.unwrap();
    admin.batch_execute(BREAK).await.unwrap();
    lease.release().await;
    assert_eq!(events.warnings_with("lease not released").len(), 1);
}
