//! The core's cases for lease stores.

use mainstay::coordination::conformance::{check, check_expiry};

use crate::server::Shared;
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
