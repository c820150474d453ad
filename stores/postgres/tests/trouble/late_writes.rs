//! Writes that their caller has given up, and that reach the server after newer writes.

use std::net::SocketAddr;
use std::time::Duration;

use mainstay_postgres::{Database, PostgresLease, PostgresStore};
use mainstay_store_tests::{LATE_WRITES_TTL, late_key_writes, late_lease_writes};

use crate::support::{Postgres, pool};
use crate::timing;

/// If a commit is held, its transaction blocks the newer writes until this time limit.
fn database(address: SocketAddr) -> Database {
    Database::new(pool(address, 2)).time_limit(Duration::from_secs(2))
}

#[tokio::test]
async fn late_lease_write_changes_no_newer_term() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let open = async |name: &str, address| {
        let lease = PostgresLease::new(&database(address), name).unwrap();
        lease.timing(timing(LATE_WRITES_TTL.as_secs()))
    };
    assert_eq!(late_lease_writes(postgres.server.address(), open).await, []);
}

#[tokio::test]
async fn late_key_write_changes_no_newer_state() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let open = async |address| PostgresStore::new(&database(address));
    assert_eq!(late_key_writes(postgres.server.address(), open).await, []);
}
