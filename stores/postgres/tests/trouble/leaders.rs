//! A dead leader's transactions and a busy pool do not keep a leader out.

use std::time::Duration;

use mainstay::coordination::LeaseStore as _;
use mainstay_postgres::{Database, Error, PostgresLease};
use mainstay_store_tests::Proxy;
use tokio::time::sleep;

use super::support::{Postgres, pool};
use super::{count, eventually, timing};

const SLEEPING: &str = "pg_stat_activity WHERE wait_event = 'PgSleep'";

#[tokio::test]
async fn statements_of_a_dead_or_hanging_leader_are_ended() {
    let Some(postgres) = Postgres::start().await else {
        return;
    };
    let database = postgres.database().await;
    let admin = postgres.pool().get().await.unwrap();
    let proxy = Proxy::new(postgres.server.address()).await;
    let lease = || {
        PostgresLease::new(&database, "a")
            .unwrap()
            .timing(timing(2))
    };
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
    assert!(matches!(checked, Err(Error::Stale)), "{checked:?}");
}

#[tokio::test]
async fn leases_work_while_requests_use_the_whole_pool() {
    let Some(postgres) = Postgres::start().await else {
        return;
    };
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
