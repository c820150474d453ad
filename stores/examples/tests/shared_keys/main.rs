//! The servers of the example `payments` as three processes that share their keys in PostgreSQL or
//! Redis.
//!
//! Each request of a client goes to the next server, so duplicates arrive at different processes.
//! One process after another is killed under load. Each payment must be charged exactly once.

#[path = "../../../../examples/payments/client.rs"]
mod client;
#[path = "../../../../examples/payments/faults.rs"]
mod faults;
#[path = "../../../../examples/payments/ledger.rs"]
mod ledger;
#[path = "../../../../examples/payments/load.rs"]
mod load;
mod remote;
#[path = "../../../../examples/payments/report.rs"]
mod report;
#[path = "../../../../examples/payments/server.rs"]
mod server;

use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Child, Command, Stdio};

use mainstay::idempotency::Store;
use mainstay_postgres::PostgresStore;
use mainstay_redis::{RedisConfig, RedisStore};
use mainstay_store_examples::Engine;
use mainstay_store_tests::{free_port, postgres, redis};
use tokio::io::AsyncReadExt as _;
use tokio::time::sleep;
use tower::BoxError;

use client::Client;
use faults::Faults;
use ledger::Ledger;
use load::{DOWN, PAYMENTS, Payment, load};
use report::{Audit, Counters};
use server::{AppState, Server};

const SERVERS: usize = 3;

/// Has the URL of the store, the port and the address of the ledger, in a server process.
const SERVER: &str = "SHARED_KEYS_SERVER";

#[tokio::test(flavor = "multi_thread")]
async fn payments_on_postgres() {
    let engine = postgres(&[]).await;
    let url = format!("postgres://postgres@{}/postgres", engine.server.address());
    pay(&url).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn payments_on_redis() {
    let engine = redis(&[]).await;
    let url = format!("redis://{}/", engine.server.address());
    pay(&url).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "the other tests start it as a process"]
async fn server_process() -> Result<(), BoxError> {
    let arguments = std::env::var(SERVER).unwrap_or_default();
    match arguments.split(' ').collect::<Vec<_>>()[..] {
        [url, port, ledger] => serve(url, port.parse()?, ledger.parse()?).await,
        _ => Ok(()),
    }
}

/// Makes all payments, and compares them with the ledger.
async fn pay(url: &str) -> Result<(), BoxError> {
    while Engine::connect(url).await.is_err() {
        sleep(std::time::Duration::from_millis(50)).await;
    }
    let (faults, counters) = (Faults::seeded(1), Counters::default());
    let (ledger, ledger_file) = Ledger::open()?;
    let ledger = remote::serve(ledger).await?;
    let mut servers = Processes::start(url, ledger.address())?;
    let client = Client::new(servers.addresses(), faults, counters.clone())?;

    println!("{PAYMENTS} payments, {SERVERS} server processes");
    let mut next = 0;
    let receipts = load(&client, async || {
        servers.kill(next)?;
        counters.count("server: killed");
        sleep(DOWN).await;
        servers.children[next] = servers.spawn(next)?;
        next += 1;
        Ok(())
    });
    let receipts = receipts.await?;
    servers.stop()?;
    drop(ledger);

    let audit = Audit::of(&ledger_file.close()?, &receipts);
    counters.print();
    audit.print();
    println!("{}", audit.json(counters.replayed()));
    audit.check(false).map_err(BoxError::from)
}

/// Serves payments until the parent process closes the input.
async fn serve(url: &str, port: u16, ledger: SocketAddr) -> Result<(), BoxError> {
    match Engine::connect(url).await? {
        Engine::Postgres(database) => serve_with(PostgresStore::new(&database), port, ledger).await,
        Engine::Redis(connection) => {
            let store = RedisStore::new(connection, RedisConfig::default());
            serve_with(store, port, ledger).await
        }
        Engine::Etcd(_) => Err("etcd stores no keys; use postgres:// or redis://".into()),
    }
}

async fn serve_with(
    store: impl Store + Clone,
    port: u16,
    ledger: SocketAddr,
) -> Result<(), BoxError> {
    let ledger = remote::connect(ledger)?;
    let state = AppState::new(ledger, Faults::seeded(1), Counters::default());
    let server = Server::bind(state, Some(store), port)?;
    println!("process {} serves {}", std::process::id(), server.address());
    tokio::io::stdin().read_to_end(&mut Vec::new()).await?;
    server.stop().await
}

/// The server processes. They are killed when this is dropped.
struct Processes {
    url: String,
    ledger: SocketAddr,
    ports: Vec<u16>,
    children: Vec<Child>,
}

impl Processes {
    fn start(url: &str, ledger: SocketAddr) -> Result<Self, BoxError> {
        let mut processes = Self {
            url: url.to_owned(),
            ledger,
            ports: (0..SERVERS).map(|_| free_port()).collect(),
            children: Vec::new(),
        };
        for server in 0..SERVERS {
            let child = processes.spawn(server)?;
            processes.children.push(child);
        }
        Ok(processes)
    }

    fn spawn(&self, server: usize) -> Result<Child, BoxError> {
        let (url, port, ledger) = (&self.url, self.ports[server], self.ledger);
        let child = Command::new(std::env::current_exe()?)
            .args(["--exact", "server_process", "--ignored"])
            .env(SERVER, format!("{url} {port} {ledger}"))
            .stdout(Stdio::null())
            .stdin(Stdio::piped())
            .spawn()?;
        Ok(child)
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        let address = |port: &u16| SocketAddr::from((Ipv4Addr::LOCALHOST, *port));
        self.ports.iter().map(address).collect()
    }

    fn kill(&mut self, server: usize) -> Result<(), BoxError> {
        self.children[server].kill()?;
        self.children[server].wait()?;
        Ok(())
    }

    /// Closes the input of each process, and waits until its handlers have ended.
    fn stop(&mut self) -> Result<(), BoxError> {
        for child in &mut self.children {
            drop(child.stdin.take());
        }
        for child in &mut self.children {
            if !child.wait()?.success() {
                return Err("a server process failed".into());
            }
        }
        Ok(())
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for child in &mut self.children {
            // It may have ended.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
