//! A lease store whose server hangs, restarts, loses data or rejects it.

pub mod support;

use std::assert_matches;
use std::error::Error as _;

use etcd_client::{Client, ConnectOptions, Permission, PutOptions, Txn, TxnOp};
use mainstay::coordination::conformance::check;
use mainstay::coordination::{AcquireError, LeaseStore as _, RenewError};
use mainstay_etcd::{EtcdConfig, EtcdLease};
use mainstay_store_tests::LONG_TTL;
use tokio::time::Instant;

use support::{Member, TTL, cluster_with, connect, eventually, lease, leases, start};

#[tokio::test]
async fn every_operation_ends_while_the_server_hangs() {
    let etcd = start().await;
    let client = connect([etcd.address()]).await;
    let (mut holder, mut other) = (lease(&client, "a", 1), lease(&client, "a", 2));
    let grant = holder.acquire(None).await.unwrap();
    etcd.server.pause();
    // No reply can arrive, so only timers end the calls. A paused clock measures them exactly.
    tokio::time::pause();
    let began = Instant::now();
    let renewed = holder.renew().await;
    assert_matches!(renewed, Err(RenewError::Unknown { .. }));
    let found = other.acquire(None).await;
    assert_matches!(found, Err(AcquireError::Unavailable { .. }));
    assert!(began.elapsed() < TTL, "{:?}", began.elapsed());
    tokio::time::resume();
    etcd.server.resume();
    assert_eq!(holder.renew().await.unwrap().token, grant.token);
    holder.release().await;
    assert!(other.acquire(None).await.unwrap().token > grant.token);
}

#[tokio::test]
async fn term_survives_a_restart_of_the_server() {
    let mut etcd = start().await;
    let client = connect([etcd.address()]).await;
    let mut holder = EtcdLease::new("a", client, EtcdConfig::default()).unwrap();
    let grant = holder.acquire(None).await.unwrap();
    etcd.server.kill();
    assert!(holder.renew().await.is_err());
    etcd.server.restart().await;
    let renewed = eventually(async || holder.renew().await).await;
    assert_eq!(renewed.token, grant.token);
}

#[tokio::test]
async fn deleted_key_ends_the_term() {
    let etcd = start().await;
    let mut client = connect([etcd.address()]).await;
    let mut holder = lease(&client, "a", 1);
    holder.acquire(None).await.unwrap();
    let found = client.get("mainstay/lock/a", None).await.unwrap();
    client.delete("mainstay/lock/a", None).await.unwrap();
    // Even the same value is a new term. A delayed request could write it again.
    let same = PutOptions::new().with_lease(found.kvs()[0].lease());
    let value = found.kvs()[0].value();
    client
        .put("mainstay/lock/a", value, Some(same))
        .await
        .unwrap();
    assert_matches!(holder.renew().await, Err(RenewError::Lost));
    client.delete("mainstay/lock/a", None).await.unwrap();
    let mut next = lease(&client, "a", 2);
    next.acquire(None).await.unwrap();
    holder.release().await;
    next.renew().await.unwrap();
    assert_eq!(client.leases().await.unwrap().leases().len(), 1);
}

/// As after a restore from a backup: the new server starts with small revisions.
#[tokio::test]
async fn token_grows_although_etcd_lost_its_revisions() {
    let old = start().await;
    let mut client = connect([old.address()]).await;
    for _ in 0..50 {
        client.put("other", "", None).await.unwrap();
    }
    let mut holder = lease(&client, "a", 1);
    let token = holder.acquire(None).await.unwrap().token;
    let new = start().await;
    client
        .add_endpoint(new.address().to_string())
        .await
        .unwrap();
    client
        .remove_endpoint(format!("http://{}", old.address()))
        .await
        .unwrap();
    drop(old);
    let next = eventually(async || holder.acquire(None).await).await.token;
    assert!(next > token, "{next} after {token}");
}

/// Turns authentication on, with the role of the page.
async fn add_users(etcd: &Member) {
    let mut root = connect([etcd.address()]).await;
    let prefix = Permission::read_write("mainstay/").with_prefix();
    root.role_add("billing").await.unwrap();
    root.role_grant_permission("billing", prefix).await.unwrap();
    root.role_add("root").await.unwrap();
    for (user, role) in [("billing", "billing"), ("root", "root")] {
        root.user_add(user, "secret", None).await.unwrap();
        root.user_grant_role(user, role).await.unwrap();
    }
    root.auth_enable().await.unwrap();
}

/// The user of the store may only use keys with its prefix.
#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::large_futures, reason = "a test may use stack")]
async fn user_with_access_to_the_prefix_can_lead() {
    let mut etcd = start().await;
    add_users(&etcd).await;
    let options = ConnectOptions::new()
        .with_user("billing", "secret")
        .with_auto_token_refresh(true);
    let client = Client::connect([etcd.address().to_string()], Some(options));
    let client = client.await.unwrap();
    // The server forgets all tokens of its users when it ends.
    etcd.server.kill();
    etcd.server.restart().await;
    etcd.is_ready().await;
    check(leases(&client, LONG_TTL)).await.unwrap();
}

async fn log_in(etcd: &Member, user: &str) -> Client {
    let options = ConnectOptions::new().with_user(user, "secret");
    let client = Client::connect([etcd.address().to_string()], Some(options));
    client.await.unwrap()
}

/// Each change of a user outdates all JSON web tokens.
#[tokio::test]
async fn every_request_survives_a_change_of_the_users() {
    let folder = tempfile::tempdir().unwrap();
    let key = folder.path().join("key");
    std::fs::write(&key, "a key for this test only").unwrap();
    let tokens = format!(
        "--auth-token=jwt,sign-method=HS256,priv-key={},ttl=8h",
        key.display()
    );
    let members = cluster_with(1, &[&tokens, "--bcrypt-cost=4"]).await;
    let etcd = &members[0];
    add_users(etcd).await;
    let mut users = 0;
    let mut add_user = async || {
        users += 1;
        let mut root = log_in(etcd, "root").await;
        root.user_add(users.to_string(), "secret", None)
            .await
            .unwrap();
    };
    let client = log_in(etcd, "billing").await;
    let mut holder = EtcdLease::new("a", client, EtcdConfig::default()).unwrap();
    add_user().await;
    let token = holder.acquire(None).await.unwrap().token;
    add_user().await;
    assert_eq!(holder.renew().await.unwrap().token, token);
    add_user().await;
    let write = Txn::new().and_then([TxnOp::put("mainstay/last", "1", None)]);
    holder.fence().txn(token, write).await.unwrap();
    add_user().await;
    let mut observer = holder.observer();
    assert_eq!(observer.changed().await.unwrap().token(), token);
    add_user().await;
    holder.release().await;
    let mut root = log_in(etcd, "root").await;
    assert_eq!(root.get("mainstay/lock/a", None).await.unwrap().count(), 0);
    let written = root.get("mainstay/last", None).await.unwrap();
    assert_eq!(written.kvs()[0].version(), 1);
}

/// The election logs this chain.
#[tokio::test]
async fn error_chain_shows_that_the_server_is_full() {
    let members = cluster_with(1, &["--quota-backend-bytes=500000"]).await;
    let mut client = connect([members[0].address()]).await;
    while client.put("other", vec![0; 200_000], None).await.is_ok() {}
    eventually(async || {
        let error = lease(&client, "a", 1).acquire(None).await.err();
        let error = error.ok_or("the alarm is not raised yet")?;
        let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
        let is_named = causes.any(|cause| cause.to_string().contains("space exceeded"));
        is_named.then_some(()).ok_or("the cause is missing")
    })
    .await;
}
