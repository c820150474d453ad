//! Cancelled operations do not pile up on the server, and block no key.

use std::time::Duration;

use futures::future::join_all;
use mainstay::idempotency::{Claimed, Store as _};
use mainstay_postgres::{Database, Driver, Error, PostgresStore};
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;

use super::support::{Postgres, pool};
use super::{claim, count, duplicate, eventually, sqlx_pool, stall};

const WAITING: &str = "pg_stat_activity WHERE wait_event_type = 'Lock'";
const STALLED: &str = "pg_stat_activity WHERE wait_event = 'SyncRep'";

/// Starts and cancels claims for three seconds. Returns the largest number of `rows` meanwhile.
async fn give_up<P: Driver>(store: &PostgresStore<P>, admin: &Client, rows: &str) -> i64 {
    let mut most = 0;
    for _ in 0..20 {
        let claims = [(); 4].map(|()| claim());
        let time_limit = Duration::from_millis(150);
        let sent = claims
            .iter()
            .map(|claim| timeout(time_limit, store.claim(claim)));
        let (ended, ()) = tokio::join!(join_all(sent), sleep(time_limit));
        assert!(!ended.iter().any(|ended| matches!(ended, Ok(Ok(_)))));
        most = most.max(count(admin, rows).await);
    }
    most
}

#[tokio::test]
async fn locked_table_takes_no_more_connections_than_the_pools() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let (admins, address) = (postgres.pool(), postgres.server.address());
    let (admin, locker) = (admins.get().await.unwrap(), admins.get().await.unwrap());
    let unnamed = PostgresStore::new(&Database::new(pool(address, 2)));
    let prepared = PostgresStore::new(&Database::new(pool(address, 2)).prepared());
    let sqlx = PostgresStore::new(&Database::new(sqlx_pool(address, 2)));
    let lock = "BEGIN; LOCK mainstay.idempotency";
    locker.batch_execute(lock).await.unwrap();
    let most = tokio::join!(
        give_up(&unnamed, &admin, WAITING),
        give_up(&prepared, &admin, WAITING),
        give_up(&sqlx, &admin, WAITING),
    );
    assert!(
        (1..=6).contains(&most.0.max(most.1).max(most.2)),
        "{most:?}"
    );
    eventually(async || count(&admin, WAITING).await == 0).await;

    // A caller that still waits gets its turn.
    let unlock = async {
        sleep(Duration::from_millis(700)).await;
        locker.batch_execute("COMMIT").await.unwrap();
    };
    let claim = claim();
    let (claimed, ()) = tokio::join!(unnamed.claim(&claim), unlock);
    assert_eq!(claimed.unwrap(), Claimed::Acquired { attempt: 1 });
    assert_eq!(count(&admin, "mainstay.idempotency").await, 1);
}

#[tokio::test]
async fn stalled_standby_neither_piles_up_commits_nor_blocks_keys() {
    let postgres = Postgres::start().await;
    let other = PostgresStore::new(&postgres.database().await.time_limit(Duration::from_secs(1)));
    let admin = postgres.pool().get().await.unwrap();
    let database = Database::new(pool(postgres.server.address(), 3));
    let store = PostgresStore::new(&database.time_limit(Duration::from_millis(500)));
    stall(&admin, true).await;
    let mut late = claim();
    eventually(async || {
        late = claim();
        store.claim(&late).await.is_err() && count(&admin, STALLED).await > 0
    })
    .await;
    // The claim is invisible. A release must not report that there is nothing to release.
    let released = other.release(&late).await;
    assert!(released.is_err(), "{released:?}");

    let most = give_up(&store, &admin, STALLED).await;
    assert!(most <= 6, "{most} commits wait");
    eventually(async || matches!(store.claim(&claim()).await, Err(Error::Stalled))).await;

    stall(&admin, false).await;
    eventually(async || store.release(&late).await.is_ok()).await;
    let claimed = other.claim(&duplicate(&late)).await.unwrap();
    assert_eq!(claimed, Claimed::Acquired { attempt: 1 });
}
