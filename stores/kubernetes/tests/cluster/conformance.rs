//! The core's cases for lease stores.

use mainstay::coordination::conformance::{check, check_expiry};
use mainstay_store_tests::{LATE_WRITES_TTL, late_lease_writes};

use crate::server::{ADMIN, Shared, client};
use crate::{SECOND, store_with_ttl};

#[tokio::test(flavor = "multi_thread")]
async fn lease_meets_the_contract() {
    let cluster = Shared::get();
    let open = |name: &str, _| store_with_ttl(name, cluster.client(), 10 * SECOND);
    Box::pin(check(open)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_ends_without_renewal() {
    let cluster = Shared::get();
    let open = |name: &str, _| store_with_ttl(name, cluster.client(), 4 * SECOND);
    Box::pin(check_expiry(open)).await.unwrap();
}

#[tokio::test]
async fn late_lease_write_changes_no_newer_term() {
    let open =
        async |name: &str, address| store_with_ttl(name, client(address, ADMIN), LATE_WRITES_TTL);
    let harmful = Box::pin(late_lease_writes(Shared::get().address, open)).await;
    assert_eq!(harmful, []);
}
