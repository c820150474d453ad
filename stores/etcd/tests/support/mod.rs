//! Servers for tests. Declare this module as `pub mod`, because no binary uses all of it.

#![expect(
    clippy::missing_panics_doc,
    missing_debug_implementations,
    missing_docs,
    reason = "only tests use this module"
)]

use std::fmt::Display;
use std::net::SocketAddr;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions, Txn, TxnOp, WatchOptions};
use mainstay::coordination::{FencingToken, NodeId, TimingConfig};
use mainstay_etcd::{EtcdConfig, EtcdLease, Fence, FenceError};
use mainstay_store_tests::{Engine, Server};
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};

/// The shortest ttl that needs no more than 2 s in etcd.
pub const TTL: Duration = Duration::from_millis(1_600);

/// A running member of a cluster.
pub struct Member {
    pub server: Server,
    _folder: TempDir,
}

impl Member {
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// Waits for the leader of the cluster. A member accepts connections before there is one.
    pub async fn is_ready(&self) {
        let mut client = connect([self.address()]).await;
        eventually(async || {
            let status = timeout(Duration::from_millis(200), client.status()).await;
            match status {
                Ok(Ok(status)) if status.leader() > 0 => Ok(()),
                _ => Err("the cluster has no leader"),
            }
        })
        .await;
    }
}

/// Starts a server.
pub async fn start() -> Member {
    cluster(1).await.remove(0)
}

/// Starts a cluster.
pub async fn cluster(size: usize) -> Vec<Member> {
    cluster_with(size, &[]).await
}

/// Starts a cluster with more arguments.
pub async fn cluster_with(size: usize, arguments: &[&str]) -> Vec<Member> {
    let engines = mainstay_store_tests::etcd_with(size, arguments)
        .await
        .into_iter();
    let member = |Engine { server, folder }| Member {
        server,
        _folder: folder,
    };
    let members: Vec<_> = engines.map(member).collect();
    for member in &members {
        member.is_ready().await;
    }
    members
}

pub async fn connect(addresses: impl IntoIterator<Item = SocketAddr>) -> Client {
    let addresses: Vec<_> = addresses.into_iter().map(|to| to.to_string()).collect();
    let options = ConnectOptions::new().with_connect_timeout(Duration::from_secs(1));
    Client::connect(addresses, Some(options)).await.unwrap()
}

pub fn config() -> EtcdConfig {
    TimingConfig::default().ttl(TTL).into()
}

pub fn lease(client: &Client, name: &str, node: u32) -> EtcdLease {
    EtcdLease::new(name, client.clone(), config().node(NodeId(node))).unwrap()
}

/// Returns the function with which the conformance suite opens its leases.
pub fn leases(client: &Client, ttl: Duration) -> impl Fn(&str, NodeId) -> EtcdLease {
    move |name, node| {
        let config = EtcdConfig::from(TimingConfig::default().ttl(ttl)).node(node);
        EtcdLease::new(name, client.clone(), config).unwrap()
    }
}

/// Repeats an attempt until it succeeds.
pub async fn eventually<T, E: Display>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let latest = Instant::now() + Duration::from_secs(30);
    loop {
        match attempt().await {
            Ok(done) => return done,
            Err(error) => assert!(Instant::now() < latest, "{error}"),
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// The key that leaders write.
const WRITTEN: &str = "written";

/// Writes the token. Returns false if its term is over.
pub async fn write(fence: &Fence, token: FencingToken) -> bool {
    loop {
        let put = TxnOp::put(WRITTEN, token.to_string(), None);
        match fence.txn(token, Txn::new().and_then([put])).await {
            Ok(_) => return true,
            Err(FenceError::Stale(_)) => return false,
            Err(_) => sleep(Duration::from_millis(20)).await,
        }
    }
}

/// Returns all tokens that were ever written, from the log of etcd.
pub async fn written(mut client: Client) -> Vec<FencingToken> {
    let end = client
        .put(WRITTEN, u64::MAX.to_string(), None)
        .await
        .unwrap();
    let end = end.header().unwrap().revision();
    let all = WatchOptions::new().with_start_revision(1);
    let mut log = client.watch(WRITTEN, Some(all)).await.unwrap();
    let mut written = Vec::new();
    loop {
        for event in log.message().await.unwrap().unwrap().events() {
            let entry = event.kv().unwrap();
            if entry.mod_revision() == end {
                return written;
            }
            written.push(entry.value_str().unwrap().parse().unwrap());
        }
    }
}
