//! A process of the program, with its own database and with clients that retry.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay_store_tests::{Command, Server, free_port};
use tempfile::NamedTempFile;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_postgres::{Client, NoTls};

use super::program::POOL;
use crate::support::{Pooler, config};
use crate::{count, eventually};

/// Each charge and each query of the batch job calls `work`, which the test can block or slow down.
/// `charges` has no unique index, because that would hide a second charge.
const TABLES: &str = "
CREATE TABLE delays AS SELECT * FROM (VALUES ('batch', 0.5), ('charge', 0)) AS t (query, seconds);
CREATE FUNCTION work(text) RETURNS boolean LANGUAGE sql AS $$
    SELECT pg_advisory_xact_lock_shared(1);
    SELECT pg_advisory_xact_lock_shared(2);
    SELECT pg_sleep(seconds * (0.7 + 0.6 * random())) FROM delays WHERE query = $1;
    SELECT true
$$;
CREATE TABLE charges (order_id text NOT NULL CHECK (work('charge')))";

const BLOCKED: &str =
    "pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'";

/// A payment that takes this long has failed, also on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

pub(super) struct Shop {
    pub(super) process: Server,
    admin: Client,
    clients: Arc<Clients>,
    _log: NamedTempFile,
}

struct Clients {
    name: String,
    url: String,
    http: reqwest::Client,
    /// The responses to each order, as `201` or `503 queue_timeout`.
    responses: Mutex<BTreeMap<u32, Vec<String>>>,
}

impl Shop {
    pub(super) async fn open(server: SocketAddr, driver: &str, case: &str, workers: u8) -> Self {
        Self::open_through(server, server, driver, case, workers, "").await
    }

    /// The URL lifts the limit on statements, so a blocked query keeps its connection.
    pub(super) async fn open_without_limit(
        server: SocketAddr,
        driver: &str,
        case: &str,
        workers: u8,
    ) -> Self {
        let query = "?options=-c%20statement_timeout%3D0";
        Self::open_through(server, server, driver, case, workers, query).await
    }

    /// The program reaches the database at `route`, with `query` in its URL.
    pub(super) async fn open_through(
        server: SocketAddr,
        route: SocketAddr,
        driver: &str,
        case: &str,
        workers: u8,
        query: &str,
    ) -> Self {
        let name = format!("{case}_{driver}");
        let create = format!("CREATE DATABASE {name}");
        let owner = connect(server, "postgres").await;
        owner.batch_execute(&create).await.unwrap();
        let admin = connect(server, &name).await;
        let url = format!("postgres://postgres@{route}/{name}{query}");
        Self::start(admin, &url, name, driver, workers).await
    }

    /// Runs the program with deadpool. The pooler serves only the database `postgres` of `server`.
    pub(super) async fn open_behind(pooler: &Pooler, server: SocketAddr) -> Self {
        let name = "postgres".to_owned();
        let admin = connect(server, &name).await;
        let url = format!("postgres://postgres@{}/{name}", pooler.server.address());
        Self::start(admin, &url, name, "deadpool", 0).await
    }

    /// Creates the tables, and starts the program.
    async fn start(admin: Client, url: &str, name: String, driver: &str, workers: u8) -> Self {
        admin.batch_execute(TABLES).await.unwrap();

        let port = free_port();
        let command = Command::new("env")
            .args([
                format!("SHOP_DRIVER={driver}"),
                format!("SHOP_ADDRESS=127.0.0.1:{port}"),
                format!("SHOP_DATABASE={url}"),
                format!("SHOP_BATCH_WORKERS={workers}"),
            ])
            .args([std::env::current_exe().unwrap()])
            .args(["--ignored", "--exact", "production::program::process"]);
        let log = NamedTempFile::new().unwrap();
        Self {
            process: Server::start(command, port, log.path()).await,
            admin,
            clients: Arc::new(Clients {
                name,
                url: format!("http://127.0.0.1:{port}/charges"),
                http: reqwest::Client::builder().no_proxy().build().unwrap(),
                responses: Mutex::default(),
            }),
            _log: log,
        }
    }

    pub(super) async fn block_queries(&self) {
        let lock = "SELECT pg_advisory_lock(1)";
        self.admin.batch_execute(lock).await.unwrap();
    }

    pub(super) async fn unblock_queries(&self) {
        let unlock = "SELECT pg_advisory_unlock(1)";
        self.admin.batch_execute(unlock).await.unwrap();
    }

    pub(super) async fn execute(&self, sql: &str) {
        self.admin.batch_execute(sql).await.unwrap();
    }

    /// Makes the next charge the victim of a deadlock. Call [`Self::block_queries`] first.
    pub(super) async fn deadlock_blocked_charge(&self) {
        eventually(async || count(&self.admin, BLOCKED).await == 1).await;
        // The charge holds the table, and goes on to wait for lock 2. Only its session looks for
        // the deadlock.
        self.execute(
            "BEGIN; SET LOCAL deadlock_timeout = '1h'; SELECT pg_advisory_xact_lock(2);
             SELECT pg_advisory_unlock(1); LOCK TABLE charges; COMMIT",
        )
        .await;
    }

    /// Ends the connection of the next charge. Call [`Self::block_queries`] first.
    pub(super) async fn disconnect_blocked_charge(&self) {
        eventually(async || count(&self.admin, BLOCKED).await == 1).await;
        self.execute(&format!("SELECT pg_terminate_backend(pid) FROM {BLOCKED}"))
            .await;
        eventually(async || count(&self.admin, BLOCKED).await == 0).await;
        self.unblock_queries().await;
    }

    /// Calls a function such as `pg_cancel_backend` for a commit, once it waits for a standby.
    pub(super) async fn interrupt_commit(&self, function: &str) {
        let commits =
            "pg_stat_activity WHERE datname = current_database() AND wait_event = 'SyncRep'";
        eventually(async || count(&self.admin, commits).await == 1).await;
        self.execute(&format!("SELECT {function}(pid) FROM {commits}"))
            .await;
    }

    /// Sends the order until the response is the handler's own, or its replay.
    pub(super) async fn handler_response(&self, order: u32) -> String {
        let attempts = async {
            loop {
                let response = self.clients.send(order).await.unwrap();
                // A busy machine can cause these rejections.
                if !["503 store_unavailable", "409 in_flight"].contains(&response.as_str()) {
                    return response;
                }
                sleep(Duration::from_millis(100)).await;
            }
        };
        timeout(PATIENCE, attempts).await.unwrap()
    }

    pub(super) async fn status_without_key(&self) -> u16 {
        let request = self.clients.http.post(&self.clients.url);
        let response = request.bearer_auth("acme-token").body("7").send().await;
        response.unwrap().status().as_u16()
    }

    pub(super) async fn charges(&self) -> i64 {
        count(&self.admin, "charges").await
    }

    /// Sets the mean duration of a charge.
    pub(super) async fn delay_charges(&self, seconds: f64) {
        let update = format!("UPDATE delays SET seconds = {seconds} WHERE query = 'charge'");
        self.admin.batch_execute(&update).await.unwrap();
    }

    pub(super) async fn assert_no_query_waits(&self) {
        let waiting = "pg_locks JOIN pg_database ON oid = database
            WHERE datname = current_database() AND NOT granted";
        assert_eq!(count(&self.admin, waiting).await, 0);
    }

    pub(super) async fn wait_for_exhausted_pool(&self) {
        eventually(async || count(&self.admin, BLOCKED).await == i64::from(POOL)).await;
    }

    /// Waits until any client has got this response.
    pub(super) async fn wait_for_response(&self, response: &str) {
        let seen = async {
            while !self.clients.tally(usize::MAX).contains_key(response) {
                sleep(Duration::from_millis(20)).await;
            }
        };
        let is_seen = timeout(PATIENCE / 2, seen).await.is_ok();
        let name = &self.clients.name;
        let all = self.clients.tally(usize::MAX);
        assert!(is_seen, "{name}: no {response} among {all:?}");
    }

    /// Starts a client for each order, `gap` apart. Dropping the result disconnects them.
    pub(super) fn pay(&self, orders: Range<u32>, gap: Duration) -> JoinSet<()> {
        let client = |order| Arc::clone(&self.clients).pay(order, gap * order);
        orders.map(client).collect()
    }

    /// Waits for the clients, sends each order once more, and counts the charges.
    pub(super) async fn assert_one_charge_each(&self, clients: JoinSet<()>, orders: u32) {
        clients.join_all().await;
        let duplicates = self.pay(0..orders, Duration::from_millis(10));
        duplicates.join_all().await;
        let name = &self.clients.name;
        println!("{name}: first responses {:?}", self.clients.tally(1));
        for rows in ["charges", "(SELECT DISTINCT * FROM charges) AS paid"] {
            let found = count(&self.admin, rows).await;
            assert_eq!(found, i64::from(orders), "{name}: {rows}");
        }
    }
}

impl Clients {
    /// Sends the order with the same key until it is paid.
    async fn pay(self: Arc<Self>, order: u32, delay: Duration) {
        let name = &self.name;
        sleep(delay).await;
        let attempts = async {
            loop {
                let response = self.send(order).await;
                let response = response.unwrap_or_else(|_| "none".to_owned());
                self.record(order, &response);
                if response == "201" {
                    return;
                }
                let temporary = ["none", "503", "504", "409 in_flight"];
                let may_retry = temporary.iter().any(|start| response.starts_with(start));
                assert!(may_retry, "{name}: order {order} got {response}");
                sleep(Duration::from_secs(1)).await;
            }
        };
        let is_paid = timeout(PATIENCE, attempts).await.is_ok();
        assert!(is_paid, "{name}: unpaid: {:?}", self.tally(usize::MAX));
    }

    async fn send(&self, order: u32) -> reqwest::Result<String> {
        let request = self.http.post(&self.url).bearer_auth("acme-token");
        let request = request.header("idempotency-key", order);
        let response = request.body(order.to_string()).send().await?;
        let status = response.status().as_u16();
        let body = response.bytes().await?;
        let problem: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        Ok(match problem["kind"].as_str() {
            Some(kind) => format!("{status} {kind}"),
            None => status.to_string(),
        })
    }

    fn record(&self, order: u32, response: &str) {
        let mut responses = self.responses.lock().unwrap();
        responses.entry(order).or_default().push(response.into());
    }

    /// Counts the responses to the first `attempts` of each order.
    fn tally(&self, attempts: usize) -> BTreeMap<String, usize> {
        let mut tally = BTreeMap::new();
        for responses in self.responses.lock().unwrap().values() {
            for response in responses.iter().take(attempts) {
                *tally.entry(response.clone()).or_default() += 1;
            }
        }
        tally
    }
}

async fn connect(server: SocketAddr, database: &str) -> Client {
    let mut config = config(server);
    config.dbname(database).connect_timeout(PATIENCE);
    let (client, connection) = config.connect(NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}
