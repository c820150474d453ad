//! Three replicas behind nginx, with their database and their providers.

use std::fs;
use std::path::{Path, PathBuf};

use mainstay::Rng;
use mainstay_store_tests::{Command, Engine, Server, free_port, postgres, program};
use sqlx::PgPool;
use tempfile::TempDir;

use crate::providers::Providers;
use crate::replica::Replica;
use crate::until;

const SETTINGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/stacks.toml");

/// Keeps a row for each attempt to book an order, also for one that changes nothing.
const BOOKINGS: &str = "
CREATE TABLE bookings (customer text);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN INSERT INTO bookings VALUES (NEW.customer); RETURN NEW; END';
CREATE TRIGGER note BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION note()";

pub(crate) struct Cluster {
    pub(crate) replicas: Vec<Replica>,
    pub(crate) nginx: Server,
    pub(crate) providers: Providers,
    pub(crate) pool: PgPool,
    pub(crate) database: Engine,
    folder: TempDir,
}

impl Cluster {
    /// Returns `None` if PostgreSQL or nginx is not installed. The replicas get `more` variables.
    pub(crate) async fn start(seed: u64, more: &[(&str, &str)]) -> Option<Self> {
        let nginx = program("nginx", &["/usr/sbin"])?;
        let database = postgres(&[]).await?;
        let url = format!("postgres://postgres@{}/postgres", database.server.address());
        let pool = PgPool::connect_lazy(&url).unwrap();
        until("the database is up", async || pool.acquire().await.is_ok()).await;

        let providers = Providers::new(Rng::seeded(seed));
        let (services, payments) = providers.serve().await.unwrap();
        let folder = tempfile::tempdir().unwrap();
        let [settings, log] = ["stacks.toml", "log"].map(|name| folder.path().join(name));
        fs::copy(SETTINGS, &settings).unwrap();
        let variables = [
            ("DATABASE_URL", url.as_str()),
            ("SERVICES_URL", &services),
            ("PAYMENT_URLS", &payments),
            ("SETTINGS", settings.to_str().unwrap()),
            ("NOTICE_MS", "100"),
        ];
        let variables = [&variables, more].concat();
        let start = || Replica::start(&variables, &log);
        let replicas = Vec::from(<[_; 3]>::from(tokio::join!(start(), start(), start())));
        sqlx::raw_sql(BOOKINGS).execute(&pool).await.unwrap();
        Some(Self {
            nginx: start_nginx(nginx, folder.path(), &replicas).await,
            replicas,
            providers,
            pool,
            database,
            folder,
        })
    }

    /// Returns the output of all replicas, in the order of time.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    /// Replaces a text in the settings file, in one step.
    pub(crate) fn change_settings(&self, old: &str, new: &str) {
        let settings = fs::read_to_string(SETTINGS).unwrap();
        assert!(settings.contains(old));
        let next = self.folder.path().join("next.toml");
        fs::write(&next, settings.replace(old, new)).unwrap();
        fs::rename(next, self.folder.path().join("stacks.toml")).unwrap();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.folder.disable_cleanup(true);
            eprintln!("the logs are in {}", self.folder.path().display());
        }
    }
}

/// nginx reads no readiness. It sends a request to the next replica if its connection fails.
async fn start_nginx(program: PathBuf, folder: &Path, replicas: &[Replica]) -> Server {
    let port = free_port();
    let server = |replica: &Replica| format!("server {} max_fails=0;", replica.public);
    let servers: String = replicas.iter().map(server).collect();
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary = temporary.map(|kind| format!("{kind}_temp_path {kind};"));
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log nginx.log;
        events {{ worker_connections 1000; }}
        http {{
            access_log off; {}
            upstream orders {{ {servers} keepalive 16; }}
            server {{
                listen 127.0.0.1:{port};
                location / {{
                    proxy_pass http://orders;
                    proxy_http_version 1.1;
                    proxy_set_header Connection '';
                    proxy_next_upstream error non_idempotent;
                }}
            }}
        }}",
        temporary.concat()
    );
    fs::write(folder.join("nginx.conf"), config).unwrap();
    let command = Command::new(program).args(["-p"]).args([folder]);
    let command = command.args(["-c", "nginx.conf", "-e", "nginx.log"]);
    Server::start(command, port, folder.join("nginx.log")).await
}
