//! Compares terms and renewals with the same requests of the bare client, on a server of its own,
//! with few and with many keys in etcd.
//!
//! ```sh
//! cargo run -p mainstay-etcd --example etcd_cost
//! ```

use std::time::Duration;

use etcd_client::{
    Client, Compare, CompareOp, LeaseGrantOptions, PutOptions, Txn, TxnOp, TxnOpResponse,
};
use mainstay::coordination::LeaseStore as _;
use mainstay_etcd::{EtcdConfig, EtcdLease};
use mainstay_store_tests::{Command, Server, free_port, program};
use tokio::time::{Instant, sleep};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const ROUNDS: usize = 500;
/// The largest number of operations in one transaction of etcd.
const BATCH: usize = 128;

#[tokio::main]
async fn main() -> Result<()> {
    let etcd = program("etcd", &[]);
    let folder = tempfile::tempdir()?;
    let (port, peer) = (free_port(), free_port());
    let command = Command::new(etcd).args([
        format!("--data-dir={}", folder.path().join("data").display()),
        format!("--listen-client-urls=http://127.0.0.1:{port}"),
        format!("--advertise-client-urls=http://127.0.0.1:{port}"),
        format!("--listen-peer-urls=http://127.0.0.1:{peer}"),
        format!("--initial-advertise-peer-urls=http://127.0.0.1:{peer}"),
        format!("--initial-cluster=default=http://127.0.0.1:{peer}"),
    ]);
    let server = Server::start(command, port, folder.path().join("log")).await;
    let mut client = Client::connect([server.address().to_string()], None).await?;
    let mut stored = 0;
    println!(
        "{:>9} {:>28} {:>28}",
        "keys", "term: store, bare client", "renewal: store, bare client"
    );
    for keys in [1_000, 1_000_000] {
        while stored < keys {
            let next = stored..(stored + BATCH).min(keys);
            stored = next.end;
            let put = |key| TxnOp::put(format!("data/{key:08}"), "a value", None);
            client
                .txn(Txn::new().and_then(next.map(put).collect::<Vec<_>>()))
                .await?;
        }
        let [terms, bare_terms, renewals, bare_renewals] = measure(&client).await?;
        println!(
            "{keys:>9} {terms:>14.0?} {bare_terms:>13.0?} {renewals:>14.0?} {bare_renewals:>13.0?}"
        );
    }
    println!(
        "hand-over to a waiting node: {:.0?}",
        handover(&client).await?
    );
    Ok(())
}

/// Returns the median time from a release to the grant of the next node.
async fn handover(client: &Client) -> Result<Duration> {
    let open = || EtcdLease::new("handover", client.clone(), EtcdConfig::default());
    let (mut first, mut second) = (open()?, open()?);
    let mut times = Vec::new();
    for _ in 0..100 {
        first.acquire(None).await?;
        let waiting = tokio::spawn(async move {
            while second.acquire(None).await.is_err() {
                second.freed().await;
            }
            (Instant::now(), second)
        });
        sleep(Duration::from_millis(20)).await;
        let released = Instant::now();
        first.release().await;
        let (granted, next) = waiting.await?;
        times.push(granted.duration_since(released));
        second = std::mem::replace(&mut first, next);
        first.release().await;
    }
    times.sort();
    Ok(times[times.len() / 2])
}

/// Returns the medians. The store and the bare client take turns.
async fn measure(client: &Client) -> Result<[Duration; 4]> {
    let mut lease = EtcdLease::new("cost", client.clone(), EtcdConfig::default())?;
    let mut times = [(); 4].map(|()| Vec::with_capacity(ROUNDS));
    for round in 0..ROUNDS {
        let began = Instant::now();
        lease.acquire(None).await?;
        let acquired = began.elapsed();
        let began = Instant::now();
        lease.renew().await?;
        times[2].push(began.elapsed());
        let began = Instant::now();
        lease.release().await;
        times[0].push(acquired + began.elapsed());

        let id = i64::try_from(round + 1)?;
        let began = Instant::now();
        take(client.clone(), id).await?;
        let acquired = began.elapsed();
        let began = Instant::now();
        client.clone().lease_keep_alive(id).await?;
        client.clone().get("cost", None).await?;
        times[3].push(began.elapsed());
        let began = Instant::now();
        client.clone().lease_revoke(id).await?;
        times[1].push(acquired + began.elapsed());
    }
    Ok(times.map(|mut times| {
        times.sort();
        times[ROUNDS / 2]
    }))
}

/// Takes a lock with the same requests as the store.
async fn take(mut client: Client, id: i64) -> Result<()> {
    let read = || [TxnOp::get("cost", None), TxnOp::get("cost-offset", None)];
    client.txn(Txn::new().and_then(read())).await?;
    let options = LeaseGrantOptions::new().with_id(id);
    client.lease_grant(5, Some(options)).await?;
    let is_free = Compare::create_revision("cost", CompareOp::Equal, 0);
    let options = PutOptions::new().with_lease(id);
    let put = TxnOp::put(
        "cost",
        "a value of the same length as the record",
        Some(options),
    );
    let txn = Txn::new().when([is_free]);
    let taken = client
        .txn(txn.and_then([vec![put], read().into()].concat()))
        .await?;
    match taken.op_responses().first() {
        Some(TxnOpResponse::Put(_)) => Ok(()),
        _ => Err("the lock is taken".into()),
    }
}
