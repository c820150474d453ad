//! Only the server's clock decides when a lease ends.

mod support;

use std::assert_matches;
use std::time::Duration;

use mainstay::coordination::{AcquireError, LeaseStore as _};
use mainstay::idempotency::{Claim, Claimed, Fenced, Store as _};
use mainstay_postgres::{Database, PostgresLease, PostgresStore};
use mainstay_store_tests::{claim_to_one_key, with_wrong_clocks};
use support::{Postgres, pool};

#[tokio::test(flavor = "multi_thread")]
async fn client_with_a_wrong_clock_takes_nothing_over() {
    let postgres = Postgres::start().await;
    let database = postgres.database().await;
    let store = PostgresStore::new(&database);
    let claimed = store.claim(&claim_to_one_key()).await.unwrap();
    assert_eq!(claimed, Claimed::Acquired { attempt: 1 });
    let mut lease = PostgresLease::new(&database, "clocks").unwrap();
    lease.acquire(None).await.unwrap();
    let address = postgres.server.address();
    let clients = tokio::task::spawn_blocking(move || with_wrong_clocks("client", address));
    while !clients.is_finished() {
        lease.renew().await.unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    clients.await.unwrap();
}

#[tokio::test]
async fn renewal_of_zero_ends_the_lease() {
    let postgres = Postgres::start().await;
    let store = PostgresStore::new(&postgres.database().await);
    let (claim, duplicate) = (claim_to_one_key(), claim_to_one_key());
    store.claim(&claim).await.unwrap();
    for lease in [claim.lease, Duration::ZERO] {
        let renewed = store.renew(&Claim { lease, ..claim }).await;
        assert_eq!(renewed.unwrap(), Fenced::Applied);
    }
    let found = store.claim(&duplicate).await.unwrap();
    assert_eq!(found, Claimed::Acquired { attempt: 2 });
}

#[tokio::test]
#[ignore = "a process of the test above"]
async fn client() {
    let address = std::env::var("ADDRESS").unwrap().parse().unwrap();
    let database = Database::new(pool(address, 2));
    let store = PostgresStore::new(&database);
    let claimed = store.claim(&claim_to_one_key()).await.unwrap();
    assert_matches!(claimed, Claimed::InFlight { .. });
    let mut lease = PostgresLease::new(&database, "clocks").unwrap();
    let taken = lease.acquire(None).await;
    assert_matches!(taken, Err(AcquireError::Taken { .. }));
}
