//! Fenced writes and renewals of a client that lists a member which is down.
//!
//! The members are addresses of one server, because a real cluster can lose its leader on a busy
//! machine. The step `store-recovery` stops a member of a real cluster.

pub mod support;

use std::error::Error as _;
use std::time::Duration;

use etcd_client::{Client, KeyValue, Txn, TxnOp};
use mainstay::coordination::{FencingToken, LeaseStore as _, TimingConfig};
use mainstay_etcd::{EtcdConfig, EtcdLease, Fence, FenceError};
use mainstay_store_tests::{Distance, Proxy, Route, free_port};
use tokio::time::timeout;

use support::{Member, connect, eventually, start};

const REQUESTS: i64 = 50;
const REFUSED: &str = "tcp connect error";

/// A term that outlasts its test.
struct Leader {
    client: Client,
    fence: Fence,
    token: FencingToken,
    direct: Client,
}

impl Leader {
    /// Begins a term. Its fenced writes use only `endpoints`.
    async fn new(etcd: &Member, endpoints: &[String]) -> Self {
        let direct = connect([etcd.address()]).await;
        let mut lease = EtcdLease::new("a", direct.clone(), config()).unwrap();
        let client = Box::pin(Client::connect(endpoints, None)).await.unwrap();
        Self {
            fence: Fence::new("a", client.clone(), config()).unwrap(),
            token: lease.acquire(None).await.unwrap().token,
            client,
            direct,
        }
    }

    async fn write(&self, key: &str) -> Result<(), FenceError> {
        let put = Txn::new().and_then([TxnOp::put(key, "", None)]);
        self.fence.txn(self.token, put).await.map(drop)
    }

    /// Returns the number of writes of `key` that etcd has applied.
    async fn applied(&self, key: &str) -> i64 {
        let found = self.direct.clone().get(key, None).await.unwrap();
        found.kvs().first().map_or(0, KeyValue::version)
    }

    /// Waits until the client has reached a running member, and has failed to connect to another.
    async fn find_both_members(&self) {
        let read = async || self.client.clone().get("other", None).await;
        eventually(read).await;
        eventually(async || match read().await {
            Err(error) if error.to_string().contains(REFUSED) => Ok(()),
            other => Err(format!("expected {REFUSED}: {other:?}")),
        })
        .await;
    }

    async fn assert_each_write_applies_once(&self, key: &str) {
        for _ in 0..REQUESTS {
            self.write(key).await.expect(key);
        }
        assert_eq!(self.applied(key).await, REQUESTS, "{key}");
    }
}

fn config() -> EtcdConfig {
    TimingConfig::default().ttl(Duration::from_secs(600)).into()
}

fn refusing_endpoint() -> String {
    format!("127.0.0.1:{}", free_port())
}

#[tokio::test]
async fn writes_reach_another_member_after_one_has_stopped() {
    let etcd = start().await;
    let stopping = Route::new(etcd.address(), Distance::default()).await;
    let endpoints = [etcd.address(), stopping.address()].map(|to| to.to_string());
    let leader = Leader::new(&etcd, &endpoints).await;
    leader.assert_each_write_applies_once("before").await;
    drop(stopping);
    leader.find_both_members().await;
    leader.assert_each_write_applies_once("after").await;
}

#[tokio::test]
async fn writes_skip_a_member_that_was_never_reachable() {
    let etcd = start().await;
    let endpoints = [refusing_endpoint(), etcd.address().to_string()];
    let leader = Leader::new(&etcd, &endpoints).await;
    leader.find_both_members().await;
    leader.assert_each_write_applies_once("key").await;
}

#[tokio::test]
async fn write_whose_reply_is_lost_is_not_sent_again() {
    let etcd = start().await;
    let lossy = Proxy::new(etcd.address()).await;
    let endpoints = [lossy.address().to_string(), refusing_endpoint()];
    let leader = Leader::new(&etcd, &endpoints).await;
    lossy.lose_replies(30);
    let (mut writes, mut lost_replies) = (0, 0);
    eventually(async || {
        writes += 1;
        let key = writes.to_string();
        let result = leader.write(&key).await;
        let applied = leader.applied(&key).await;
        assert!(applied <= 1, "applied {applied} times: {result:?}");
        lost_replies += i32::from(applied == 1 && result.is_err());
        (lost_replies >= 5).then_some(()).ok_or("few lost replies")
    })
    .await;
}

#[tokio::test]
async fn write_returns_the_cause_if_all_members_are_down() {
    let etcd = start().await;
    let leader = Leader::new(&etcd, &[refusing_endpoint(), refusing_endpoint()]).await;
    let error = leader.write("key").await.unwrap_err();
    let cause = error.source().and_then(|request| request.source());
    let is_named = cause.is_some_and(|cause| cause.to_string().contains(REFUSED));
    assert!(is_named, "{error:?}");
}

/// A hedged attempt would begin only after 30 s.
#[tokio::test]
async fn renewals_do_not_wait_after_a_member_that_is_down() {
    let etcd = start().await;
    let client = connect([etcd.address()]).await;
    let mut lease = EtcdLease::new("a", client.clone(), config()).unwrap();
    let token = lease.acquire(None).await.unwrap().token;
    let down = format!("http://{}", refusing_endpoint());
    client.add_endpoint(down).await.unwrap();
    for _ in 0..REQUESTS {
        let renewed = timeout(Duration::from_secs(20), lease.renew()).await;
        assert_eq!(renewed.expect("no wait").unwrap().token, token);
    }
}
