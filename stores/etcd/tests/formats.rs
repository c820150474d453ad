//! Values of earlier releases are read. A release that changes the format adds a file.

pub mod support;

use std::assert_matches;
use std::time::Duration;

use mainstay::coordination::{AcquireError, LeaseStore as _, NodeId};
use tokio::time::timeout;

use support::{connect, lease, start};

/// The keys and values of the first release.
const V1: &str = include_str!("fixtures/v1.txt");

#[tokio::test]
async fn values_of_the_first_release_are_read() {
    let etcd = start().await;
    let mut client = connect([etcd.address()]).await;
    for line in V1.lines() {
        let (key, value) = line.split_once(' ').unwrap();
        client.put(key, value, None).await.unwrap();
    }
    let found = client.get("mainstay/lock/invoices", None).await.unwrap();
    let revision = found.kvs()[0].create_revision().unsigned_abs();

    let mut observer = lease(&client, "invoices", 1).observer();
    let leader = observer.changed().await.unwrap();
    assert_eq!(leader.token().number(), revision + 41);
    assert_eq!(leader.node(), NodeId(7));
    assert_eq!(leader.address(), "http://10.0.0.7:8080");

    let taken = lease(&client, "plain", 1).acquire(None).await.unwrap_err();
    let leader = Some(NodeId(u32::MAX));
    assert_matches!(taken, AcquireError::Taken { leader: found, .. } if found == leader);

    let grant = lease(&client, "free", 1).acquire(None).await.unwrap();
    assert!(grant.token.number() > 1_000_000);
}

#[tokio::test]
async fn value_of_a_later_version_blocks_the_lock() {
    let etcd = start().await;
    let mut client = connect([etcd.address()]).await;
    client.put("mainstay/lock/new", "v2", None).await.unwrap();
    let mut waiting = lease(&client, "new", 1);
    let found = waiting.acquire(None).await.unwrap_err();
    assert_matches!(found, AcquireError::Taken { leader: None, .. });
    let freed = timeout(Duration::from_millis(200), waiting.freed()).await;
    assert!(freed.is_err(), "the lock is not free");
    assert_eq!(lease(&client, "new", 1).observer().changed().await, None);

    client
        .put("mainstay/offset/raised", "v2", None)
        .await
        .unwrap();
    let found = lease(&client, "raised", 1).acquire(None).await.unwrap_err();
    assert_matches!(found, AcquireError::Unavailable { .. }, "{found}");
}
