//! The core's cases for lease stores, against a real server.

#![expect(clippy::large_futures, reason = "a test may use stack")]

pub mod support;

use std::time::Duration;

use mainstay::coordination::NodeId;
use mainstay::coordination::conformance::{check, check_expiry};
use mainstay_store_tests::{LATE_WRITES_TTL, LONG_TTL, late_lease_writes};

use support::{TTL, connect, leases, start};

#[tokio::test(flavor = "multi_thread")]
async fn lease_meets_the_contract() {
    meets_the_contract(LONG_TTL).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_ends_without_renewal() {
    ends_without_renewal(LONG_TTL).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_meets_the_contract_with_short_leases() {
    meets_the_contract(TTL).await;
    ends_without_renewal(TTL).await;
}

#[tokio::test]
async fn late_lease_write_changes_no_newer_term() {
    let etcd = start().await;
    let open = async |name: &str, address| {
        leases(&connect([address]).await, LATE_WRITES_TTL)(name, NodeId(1))
    };
    assert_eq!(late_lease_writes(etcd.address(), open).await, []);
}

async fn meets_the_contract(ttl: Duration) {
    let etcd = start().await;
    let mut client = connect([etcd.address()]).await;
    check(leases(&client, ttl)).await.unwrap();
    let left = client.leases().await.unwrap();
    assert!(left.leases().len() < 16, "{left:?}");
}

async fn ends_without_renewal(ttl: Duration) {
    let etcd = start().await;
    let client = connect([etcd.address()]).await;
    check_expiry(leases(&client, ttl)).await.unwrap();
}
