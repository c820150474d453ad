//! Fenced transactions and observers.

pub mod support;

use std::time::Duration;

use etcd_client::{Client, Compare, CompareOp, Txn, TxnOp};
use mainstay::coordination::{FencingToken, LeaseStore as _, TimingConfig};
use mainstay_etcd::{EtcdConfig, EtcdLease, Fence, FenceError, Observer};
use mainstay_store_tests::Proxy;
use tokio::time::{self, timeout};

use support::{Member, config, connect, lease, start};

/// A ttl that only a paused clock reaches.
const LONG_TTL: Duration = Duration::from_secs(600);

fn put(value: &str) -> Txn {
    Txn::new().and_then([TxnOp::put("balance", value, None)])
}

fn is_stale<T>(result: Result<T, FenceError>, token: FencingToken) -> bool {
    matches!(result, Err(FenceError::Stale(stale)) if stale == token)
}

#[tokio::test]
async fn only_the_present_term_can_write() {
    let etcd = start().await;
    let client = connect([etcd.address()]).await;
    let (mut first, mut second) = (lease(&client, "a", 1), lease(&client, "a", 2));
    // One process has the lease, the other one only the token.
    let fences = [
        first.fence(),
        Fence::new("a", client.clone(), config()).unwrap(),
    ];
    let old = first.acquire(None).await.unwrap().token;
    for fence in &fences {
        assert!(fence.txn(old, put("1")).await.unwrap().succeeded());
        assert!(is_stale(
            fence.txn(old.next().unwrap(), put("2")).await,
            old.next().unwrap()
        ));
    }
    first.release().await;
    for fence in &fences {
        assert!(is_stale(fence.txn(old, put("3")).await, old));
    }
    // A higher floor changes the difference between tokens and revisions.
    let floor = FencingToken::from_number(old.number() + 1_000_000);
    let new = second.acquire(floor).await.unwrap().token;
    assert!(Some(new) > floor);
    for fence in &fences {
        assert!(is_stale(fence.txn(old, put("4")).await, old));
        assert!(fence.txn(new, put("5")).await.unwrap().succeeded());
        assert!(is_stale(
            fence.txn(FencingToken::FIRST, put("6")).await,
            FencingToken::FIRST
        ));
        let largest = FencingToken::from_number(u64::MAX).unwrap();
        assert!(is_stale(fence.txn(largest, put("7")).await, largest));
    }
    let found = client.clone().get("balance", None).await.unwrap();
    assert_eq!(found.kvs()[0].value(), b"5");
}

#[tokio::test]
async fn transaction_keeps_its_own_conditions() {
    let etcd = start().await;
    let client = connect([etcd.address()]).await;
    let mut lease = lease(&client, "a", 1);
    let token = lease.acquire(None).await.unwrap().token;
    let is_new = Compare::version("balance", CompareOp::Equal, 0);
    let create = Txn::new()
        .when([is_new])
        .and_then([TxnOp::put("balance", "0", None)])
        .or_else([TxnOp::get("balance", None)]);
    let fence = lease.fence();
    assert!(fence.txn(token, create.clone()).await.unwrap().succeeded());
    let repeated = fence.txn(token, create).await.unwrap();
    assert!(!repeated.succeeded() && repeated.op_responses().len() == 1);
}

#[tokio::test]
async fn observer_follows_the_leader_through_a_restart() {
    let mut etcd = start().await;
    let client = connect([etcd.address()]).await;
    let mut observer = Observer::new("a", client.clone(), config()).unwrap();
    assert_eq!(observer.changed().await, None);
    let silent = timeout(Duration::from_millis(300), observer.changed()).await;
    assert!(silent.is_err(), "{silent:?}");
    for node in 1..4 {
        let mut lease = lease(&client, "a", node);
        let token = lease.acquire(None).await.unwrap().token;
        let leader = observer.changed().await.unwrap();
        assert_eq!((leader.node().0, leader.token()), (node, token));
        if node == 2 {
            etcd.server.kill();
            etcd.server.restart().await;
        }
        lease.release().await;
        assert_eq!(observer.changed().await, None);
    }
}

fn long_config() -> EtcdConfig {
    TimingConfig::default().ttl(LONG_TTL).into()
}

/// Returns an observer whose watch passes the first proxy. Its later requests pass the second one.
async fn split_observer(etcd: &Member, name: &str) -> (Observer, [Proxy; 2]) {
    let watches = Proxy::new(etcd.address()).await;
    let reads = Proxy::new(etcd.address()).await;
    let url = |proxy: &Proxy| format!("http://{}", proxy.address());
    let client = Client::connect([url(&watches)], None).await.unwrap();
    let mut observer = Observer::new(name, client.clone(), long_config()).unwrap();
    assert_eq!(observer.changed().await, None);
    client.add_endpoint(url(&reads)).await.unwrap();
    client.remove_endpoint(url(&watches)).await.unwrap();
    (observer, [watches, reads])
}

/// Begins a term, and asserts that the observer returns it long before another ttl has passed.
async fn assert_finds_new_leader(etcd: &Member, name: &str, observer: &mut Observer) {
    let client = connect([etcd.address()]).await;
    let mut lease = EtcdLease::new(name, client, long_config()).unwrap();
    let token = lease.acquire(None).await.unwrap().token;
    let leader = timeout(LONG_TTL / 30, observer.changed()).await;
    assert_eq!(leader.expect("a change").unwrap().token(), token);
}

#[tokio::test]
async fn dropped_calls_do_not_keep_an_observer_on_a_silent_watch() {
    let etcd = start().await;
    for calls in [1, 9, 540] {
        let name = format!("after-{calls}");
        let (mut observer, [watches, _reads]) = split_observer(&etcd, &name).await;
        watches.freeze();
        time::pause();
        for _ in 0..calls {
            let tick = LONG_TTL * 9 / 10 / calls;
            timeout(tick, observer.changed()).await.unwrap_err();
        }
        time::advance(LONG_TTL / 10).await;
        time::resume();
        assert_finds_new_leader(&etcd, &name, &mut observer).await;
    }
}

#[tokio::test]
async fn observer_keeps_its_watch_if_a_read_is_dropped() {
    let etcd = start().await;
    let (mut observer, [_watches, reads]) = split_observer(&etcd, "a").await;
    reads.freeze();
    time::pause();
    let tick = LONG_TTL + Duration::from_secs(1);
    timeout(tick, observer.changed()).await.unwrap_err();
    time::resume();
    assert_finds_new_leader(&etcd, "a", &mut observer).await;
}

#[tokio::test]
async fn response_has_the_revision_of_the_write() {
    let etcd = start().await;
    let mut client = connect([etcd.address()]).await;
    let mut holder = lease(&client, "a", 1);
    let (token, fence) = (holder.acquire(None).await.unwrap().token, holder.fence());
    let plain = client.txn(put("1")).await.unwrap();
    let fenced = fence.txn(token, put("2")).await.unwrap();
    let (plain, fenced) = (plain.header().unwrap(), fenced.header().unwrap());
    assert_eq!(fenced.revision(), plain.revision() + 1);
    assert_eq!(fenced.cluster_id(), plain.cluster_id());
    // Also if the transaction's own condition fails.
    let changed = Compare::mod_revision("balance", CompareOp::NotEqual, fenced.revision());
    let skipped = fence.txn(token, Txn::new().when([changed])).await;
    let skipped = skipped.unwrap();
    assert!(!skipped.succeeded());
    assert_eq!(skipped.header().unwrap().revision(), fenced.revision());
}
