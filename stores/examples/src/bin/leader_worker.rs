//! The test program `failover` of `e2e/processes`, with its lease in PostgreSQL, Redis or etcd.
//!
//! ```text
//! cargo run -p mainstay-store-examples --bin leader_worker -- postgres://postgres@127.0.0.1/shop
//! cargo run -p mainstay-store-examples --bin leader_worker -- redis://127.0.0.1/
//! cargo run -p mainstay-store-examples --bin leader_worker -- etcd://127.0.0.1:2379
//! ```
//!
//! Of three worker processes, one leads and writes to a file, which compares its fencing token. The
//! leader is paused and killed in turn.

#[path = "../../../../e2e/processes/src/bin/failover/leader.rs"]
mod leader;
#[path = "../../../../e2e/processes/src/bin/failover/resource.rs"]
mod resource;
#[path = "../../../../e2e/processes/src/bin/failover/wire.rs"]
mod wire;
#[path = "../../../../e2e/processes/src/bin/failover/workers.rs"]
mod workers;

use mainstay::coordination::{NodeId, Timing};
use mainstay_etcd::{EtcdConfig, EtcdLease};
use mainstay_postgres::PostgresLease;
use mainstay_redis::{RedisConfig, RedisLease};
use mainstay_store_examples::Engine;
use tower::BoxError;

use resource::Resource;
use wire::RESOURCE;
use workers::{Folder, Workers};

const WORKERS: u32 = 3;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Stopped,
    Killed,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [url] => lead(url).await,
        [url, id, resource] => work(url, id.parse()?, resource.parse()?).await,
        _ => Err("give the URL of a server: postgres://..., redis://... or etcd://...".into()),
    }
}

async fn lead(url: &str) -> Result<(), BoxError> {
    let folder = Folder::new()?;
    let (resource, port) = Resource::serve(&folder.0).await?;
    let arguments = (0..WORKERS).map(|id| vec![url.to_owned(), id.to_string(), port.to_string()]);
    let mut workers = Workers::start(arguments.collect())?;
    // Not every pause falls between the check of a term and its write.
    let faults = std::iter::repeat_n(Fault::Stopped, 10)
        .take_while(|_| resource.log().stale == 0)
        .chain([Fault::Killed]);
    let failovers = workers::survive(&resource, faults, async |fault, leader, begins| {
        match (fault, begins) {
            (Fault::Stopped, true) => workers.signal(leader, "STOP"),
            (Fault::Stopped, false) => workers.signal(leader, "CONT"),
            (Fault::Killed, true) => workers.signal(leader, "KILL"),
            (Fault::Killed, false) => workers.restart(leader),
        }
    })
    .await?;
    drop(workers);
    workers::report(&resource, &folder.0, &failovers, true)
}

async fn work(url: &str, id: u32, resource: u16) -> Result<(), BoxError> {
    let node = NodeId(id);
    let timing = wire::timing();
    let http = wire::http();
    match Engine::connect(url).await? {
        Engine::Postgres(database) => {
            let lease = PostgresLease::new(&database, RESOURCE)?
                .node(node)
                .timing(Timing::new(timing)?);
            leader::lead(id, lease, resource, http).await
        }
        Engine::Redis(connection) => {
            let config = RedisConfig::default().node(node).timing(timing);
            let lease = RedisLease::new(RESOURCE, connection, config)?;
            leader::lead(id, lease, resource, http).await
        }
        Engine::Etcd(client) => {
            let config = EtcdConfig::default().node(node).timing(timing);
            let lease = EtcdLease::new(RESOURCE, *client, config)?;
            leader::lead(id, lease, resource, http).await
        }
    }
}
