//! Only the server's clock decides when a lease ends.

pub mod support;

use std::assert_matches;
use std::time::Duration;

use mainstay::coordination::{AcquireError, LeaseStore as _};
use mainstay_store_tests::with_wrong_clocks;
use support::{connect, lease};

#[tokio::test(flavor = "multi_thread")]
async fn client_with_a_wrong_clock_takes_nothing_over() {
    let member = support::start().await;
    let address = member.address();
    let mut held = lease(&connect([address]).await, "clocks", 1);
    held.acquire(None).await.unwrap();
    let clients = tokio::task::spawn_blocking(move || with_wrong_clocks("client", address));
    while !clients.is_finished() {
        held.renew().await.unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    clients.await.unwrap();
}

#[tokio::test]
#[ignore = "a process of the test above"]
async fn client() {
    let address = std::env::var("ADDRESS").unwrap().parse().unwrap();
    let mut lease = lease(&connect([address]).await, "clocks", 2);
    let taken = lease.acquire(None).await;
    assert_matches!(taken, Err(AcquireError::Taken { .. }));
}
