//! A user reads their own writes and never goes back, on a primary with streaming replicas.

mod drivers;
mod failover;
mod faults;
mod formats;
mod lag;
mod orphans;
mod routes;
mod sessions;
#[path = "../support/mod.rs"]
mod support;
mod traps;

use std::net::SocketAddr;
use std::time::Duration;

use deadpool_postgres::{Manager, Pool};
use mainstay_postgres::Error;
use mainstay_postgres::replicas::{Position, Replicas, ReplicasConfig};
use mainstay_store_tests::{Engine, distinct_postgres};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use tokio::time::{Instant, sleep};
use tokio_postgres::types::FromSqlOwned;
use tokio_postgres::{Client, Config, NoTls};

/// How long a test waits for something that must happen. With this wait, a read uses the primary
/// only if no replica can serve it.
const LONG: Duration = Duration::from_secs(40);
/// The wait of tests in which it runs out.
const SHORT: Duration = Duration::from_millis(50);

const READ: &str = "SELECT (SELECT coalesce(max(n), 0) FROM notes), pg_is_in_recovery()";
const NO_STREAM: &str = "SELECT count(*) = 0 FROM pg_stat_wal_receiver";

/// The newest note, and the server that returned it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Read {
    Primary(i32),
    Replica(i32),
}

/// A server, and a connection that bypasses the product.
struct Node {
    engine: Engine,
    client: Client,
}

impl Node {
    /// Starts a primary with the table `notes`.
    async fn primary() -> Self {
        let primary = Self::new(distinct_postgres(&["autovacuum=off"]).await).await;
        // Without the templates, a replica copies a third of the files.
        primary
            .run("UPDATE pg_database SET datistemplate = false")
            .await;
        primary.run("DROP DATABASE template0").await;
        primary.run("DROP DATABASE template1").await;
        let table = "CREATE TABLE notes (n int PRIMARY KEY); GRANT ALL ON notes TO PUBLIC";
        primary.run(table).await;
        primary
    }

    /// Starts a primary and a replica.
    async fn pair() -> (Self, Self) {
        let primary = Self::primary().await;
        let replica = primary.replica(&[]).await;
        (primary, replica)
    }

    async fn replica(&self, settings: &[&str]) -> Self {
        let replica = Self::new(self.engine.replica(settings).await).await;
        replica.catches_up(self).await;
        replica
    }

    async fn new(engine: Engine) -> Self {
        let client = connect(engine.server.address()).await;
        Self { engine, client }
    }

    fn address(&self) -> SocketAddr {
        self.engine.server.address()
    }

    fn pool(&self) -> Pool {
        pool(config(self.address()), 8)
    }

    async fn run(&self, sql: &str) {
        self.client.batch_execute(sql).await.unwrap();
    }

    async fn value<T: FromSqlOwned>(&self, sql: &str) -> T {
        self.client.query_one(sql, &[]).await.unwrap().get(0)
    }

    /// Returns the result of a function such as `pg_current_wal_lsn`, as a number.
    async fn lsn(&self, function: &str) -> i64 {
        let sql = format!("SELECT ({function}() - '0/0')::bigint");
        self.value(&sql).await
    }

    async fn replayed(&self) -> i64 {
        self.lsn("pg_last_wal_replay_lsn").await
    }

    async fn until(&self, condition: &str) {
        let sql = format!("SELECT ({condition}) IS TRUE");
        eventually(async || self.value(&sql).await).await;
    }

    async fn catches_up(&self, primary: &Self) {
        let flushed = primary.lsn("pg_current_wal_flush_lsn").await;
        eventually(async || self.replayed().await >= flushed).await;
    }

    async fn pause_replay(&self) {
        self.run("SELECT pg_wal_replay_pause()").await;
        // PostgreSQL 13 has no `pg_get_wal_replay_pause_state`, and pauses only at its next record.
        // Until then, it waits for that record.
        let paused = if self.value(support::IS_14_OR_LATER).await {
            "pg_get_wal_replay_pause_state() = 'paused'"
        } else {
            "SELECT wait_event LIKE 'Recovery%' FROM pg_stat_activity WHERE backend_type = 'startup'"
        };
        self.until(paused).await;
    }

    async fn resume_replay(&self) {
        self.run("SELECT pg_wal_replay_resume()").await;
    }

    async fn stop_streaming(&self) {
        self.run("ALTER SYSTEM SET primary_conninfo = ''").await;
        self.run("SELECT pg_reload_conf()").await;
        self.until(NO_STREAM).await;
    }

    async fn promote(&self) {
        self.engine.promote();
        self.until("NOT pg_is_in_recovery()").await;
    }
}

fn config(address: SocketAddr) -> Config {
    support::config(address).connect_timeout(LONG).clone()
}

/// Returns a pool without timeouts, so that only the product ends a wait.
fn pool(config: Config, size: usize) -> Pool {
    let pool = Pool::builder(Manager::new(config, NoTls));
    pool.max_size(size).build().unwrap()
}

async fn connect(address: SocketAddr) -> Client {
    let config = config(address);
    eventually(async || config.connect(NoTls).await.is_ok()).await;
    let (client, connection) = config.connect(NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

/// Tests pause replicas, and a slow machine must not make them lag.
fn waiting(wait: Duration) -> ReplicasConfig {
    ReplicasConfig::default().wait(wait).max_lag(Duration::MAX)
}

fn replicas(primary: &Node, replicas: &[&Node], wait: Duration) -> Replicas {
    let pools = replicas.iter().map(|replica| replica.pool());
    Replicas::new(primary.pool(), pools, waiting(wait)).unwrap()
}

async fn execute(db: &Replicas, seen: &mut Position, sql: &str) -> Result<(), Error> {
    db.write(seen, async |client| client.batch_execute(sql).await)
        .await
}

/// Saves the note `n`, and returns the position of its writer.
async fn write(db: &Replicas, n: i32) -> Position {
    let (mut seen, insert) = (Position::default(), insert(n));
    execute(db, &mut seen, &insert).await.unwrap();
    seen
}

fn insert(n: i32) -> String {
    format!("INSERT INTO notes VALUES ({n})")
}

async fn try_read(db: &Replicas, seen: &mut Position) -> Result<Read, Error> {
    let row = db.read(seen, async |client| client.query_one(READ, &[]).await);
    row.await.map(|row| served(row.get(0), row.get(1)))
}

async fn read(db: &Replicas, mut seen: Position) -> Read {
    try_read(db, &mut seen).await.unwrap()
}

fn served(note: i32, by_replica: bool) -> Read {
    if by_replica {
        Read::Replica(note)
    } else {
        Read::Primary(note)
    }
}

/// Returns a number of the text of a position: 1 is the cluster, 2 the timeline and 3 the LSN.
fn part(position: Position, index: usize) -> i64 {
    let text = position.to_string();
    i64::from_str_radix(text.split('-').nth(index).unwrap(), 16).unwrap()
}

/// Returns the reasons of the reads on the primary that were counted since the last call.
fn reasons(recorder: &DebuggingRecorder) -> Vec<String> {
    let metrics = recorder.snapshotter().snapshot().into_vec().into_iter();
    let counted = metrics.filter(|(.., value)| matches!(value, DebugValue::Counter(1..)));
    let labels = counted.flat_map(|(key, ..)| key.key().labels().cloned().collect::<Vec<_>>());
    labels.map(|label| label.value().to_owned()).collect()
}

async fn eventually(mut condition: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    while !condition().await {
        assert!(started.elapsed() < LONG, "it did not happen");
        sleep(Duration::from_millis(10)).await;
    }
}
