//! Starts a PostgreSQL server for a test.

#![allow(dead_code, reason = "each test uses a part of this")]

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use deadpool_postgres::{Manager, ManagerConfig, Pool, Runtime, Timeouts};
use mainstay_postgres::{Database, Tables};
use mainstay_store_tests::{Command, Engine, Server, free_port, program};
use tempfile::TempDir;
use tokio::time::sleep;
use tokio_postgres::{Config, NoTls};

/// A query that returns false on PostgreSQL 13.
pub(crate) const IS_14_OR_LATER: &str =
    "SELECT current_setting('server_version_num')::integer >= 140000";

/// A server with an empty database. Dropping this kills the server and removes its files.
pub(crate) struct Postgres {
    pub(crate) server: Server,
    folder: TempDir,
}

impl Postgres {
    /// Starts a server.
    pub(crate) async fn start() -> Self {
        Self::start_with(&[]).await
    }

    /// The same with settings, such as `deadlock_timeout=1s`.
    pub(crate) async fn start_with(settings: &[&str]) -> Self {
        let Engine { server, folder } = mainstay_store_tests::postgres(settings).await;
        let postgres = Self { server, folder };
        postgres.accepts_connections().await;
        postgres
    }

    /// Waits until the server has read its log and accepts connections.
    pub(crate) async fn accepts_connections(&self) {
        while config(self.server.address()).connect(NoTls).await.is_err() {
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Returns a pool of connections to the server.
    pub(crate) fn pool(&self) -> Pool {
        pool(self.server.address(), 16)
    }

    /// Returns a pool without timeouts, which a busy machine cannot make fail.
    pub(crate) fn patient_pool(&self) -> Pool {
        let manager = Manager::new(config(self.server.address()), NoTls);
        Pool::builder(manager).max_size(16).build().unwrap()
    }

    /// Returns the server's log.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    /// Returns the database with its tables.
    pub(crate) async fn database(&self) -> Database {
        let database = Database::new(self.pool());
        database.migrate().await.unwrap();
        database
    }

    /// Returns the database with its tables in a schema of their own, so that tests can share the
    /// server.
    pub(crate) async fn schema(&self, name: &str) -> Database {
        let tables = Tables::new(name, "").unwrap();
        let database = Database::new(self.pool()).tables(tables);
        database.migrate().await.unwrap();
        database
    }
}

/// Returns the settings for connections to `address`: the server, a proxy or a pooler.
pub(crate) fn config(address: SocketAddr) -> Config {
    let mut config = Config::new();
    config
        .host(address.ip().to_string())
        .port(address.port())
        .user("postgres")
        .dbname("postgres")
        .connect_timeout(Duration::from_secs(1));
    config
}

/// Returns a pool of connections to `address`.
pub(crate) fn pool(address: SocketAddr, size: usize) -> Pool {
    let manager = Manager::from_config(config(address), NoTls, ManagerConfig::default());
    let second = Some(Duration::from_secs(1));
    let timeouts = Timeouts {
        wait: second,
        create: second,
        recycle: second,
    };
    let pool = Pool::builder(manager).max_size(size).timeouts(timeouts);
    pool.runtime(Runtime::Tokio1).build().unwrap()
}

/// pgbouncer in transaction mode, with fewer connections than clients. Dropping this kills it.
pub(crate) struct Pooler {
    pub(crate) server: Server,
    _folder: TempDir,
}

impl Pooler {
    /// Starts a pooler.
    pub(crate) async fn start(postgres: &Postgres) -> Self {
        Self::before(postgres.server.address()).await
    }

    /// The same for the server at `address`.
    pub(crate) async fn before(address: SocketAddr) -> Self {
        Self::start_with(address, "").await
    }

    /// Starts a pooler that ignores these parameters of a login.
    pub(crate) async fn ignoring(postgres: &Postgres, parameters: &str) -> Self {
        Self::start_with(postgres.server.address(), parameters).await
    }

    async fn start_with(address: SocketAddr, ignored: &str) -> Self {
        let program = program("pgbouncer", &["/usr/sbin"]);
        let folder = tempfile::tempdir().unwrap();
        fs::set_permissions(folder.path(), Permissions::from_mode(0o777)).unwrap();
        let (port, to) = (free_port(), address.port());
        let settings = format!(
            "[databases]\n* = host=127.0.0.1 port={to}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
             listen_port = {port}\nunix_socket_dir =\nauth_type = any\n\
             pool_mode = transaction\ndefault_pool_size = 8\nmax_client_conn = 1000\n\
             ignore_startup_parameters = {ignored}\n"
        );
        let settings = settings.replace("* = ", "postgres = user=postgres client_encoding=UTF8 ");
        let path = folder.path().join("pgbouncer.ini");
        fs::write(&path, settings).unwrap();
        let command = Command::new(program).args([path]).not_as_root("postgres");
        let server = Server::start(command, port, folder.path().join("log")).await;
        Self {
            server,
            _folder: folder,
        }
    }
}
