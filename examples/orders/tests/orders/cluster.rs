//! Replicas behind nginx, with their database and their providers.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use mainstay::Rng;
use mainstay_store_tests::{Command, Engine, Server, free_port, postgres, program};
use sqlx::{AssertSqlSafe, PgPool};
use tempfile::TempDir;

use crate::customers::Shop;
use crate::providers::Providers;
use crate::replica::Replica;
use crate::until;

const SETTINGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/stacks.toml");

/// Keeps a row for each attempt to book an order, also for one that changes nothing.
const BOOKING_ATTEMPTS: &str = "
CREATE TABLE booking_attempts (customer text);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN INSERT INTO booking_attempts VALUES (NEW.customer); RETURN NEW; END';
CREATE TRIGGER note BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION note()";

pub(crate) struct Setup<'a> {
    pub(crate) replicas: usize,
    /// Sets the delays of the providers.
    pub(crate) seed: u64,
    /// Further variables for the replicas.
    pub(crate) variables: &'a [(&'a str, &'a str)],
    /// Further tables for the settings file.
    pub(crate) settings: &'a str,
}

impl Default for Setup<'_> {
    fn default() -> Self {
        Self {
            replicas: 3,
            seed: 1,
            variables: &[],
            settings: "",
        }
    }
}

pub(crate) struct Cluster {
    pub(crate) replicas: Vec<Replica>,
    pub(crate) providers: Providers,
    pub(crate) pool: PgPool,
    pub(crate) database: Engine,
    nginx: Server,
    folder: TempDir,
}

impl Cluster {
    pub(crate) async fn start(setup: Setup<'_>) -> Self {
        let nginx = program("nginx", &["/usr/sbin"]);
        let database = postgres(&[]).await;
        let url = format!("postgres://postgres@{}/postgres", database.server.address());
        let pool = PgPool::connect_lazy(&url).unwrap();
        until("the database is up", async || pool.acquire().await.is_ok()).await;

        let providers = Providers::new(Rng::seeded(setup.seed));
        let first = providers.serve_on_free_port().await.unwrap();
        let second = providers.serve_on_free_port().await.unwrap();
        let services_url = format!("http://{first}");
        let payment_urls = format!("http://{first},http://{second}");

        let folder = tempfile::tempdir().unwrap();
        let settings = folder.path().join("stacks.toml");
        fs::write(
            &settings,
            fs::read_to_string(SETTINGS).unwrap() + setup.settings,
        )
        .unwrap();
        let mut variables = vec![
            ("DATABASE_URL", url.as_str()),
            ("SERVICES_URL", &services_url),
            ("PAYMENT_URLS", &payment_urls),
            ("SETTINGS", settings.to_str().unwrap()),
            ("NOTICE_MS", "100"),
            ("SALES_PERIOD_MS", "1000"),
            ("RUST_LOG", "info,mainstay_orders=debug"),
        ];
        variables.extend(setup.variables);

        // All at once, so that they race to create the tables.
        let mut replicas: Vec<Replica> = (0..setup.replicas)
            .map(|_| Replica::spawn(&variables, &folder.path().join("log")))
            .collect();
        for replica in &mut replicas {
            replica.wait_until_ready().await;
        }
        let cluster = Self {
            nginx: start_nginx(nginx, folder.path(), &replicas).await,
            replicas,
            providers,
            pool,
            database,
            folder,
        };
        cluster.execute(BOOKING_ATTEMPTS).await;
        cluster
    }

    /// Returns a client for nginx.
    pub(crate) fn shop(&self) -> Shop {
        Shop::at(self.nginx.address())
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

    /// Starts the database again after it was killed.
    pub(crate) async fn restart_database(&mut self) {
        self.database.server.restart().await;
        until("the database is up", async || {
            self.pool.acquire().await.is_ok()
        })
        .await;
    }

    pub(crate) async fn execute(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql.to_owned()))
            .execute(&self.pool)
            .await
            .unwrap();
    }

    /// Removes the sagas of booked orders and all finished idempotency keys, as a week would.
    pub(crate) async fn forget_booked_orders(&self) {
        self.execute("DELETE FROM mainstay.sagas WHERE status = 'done'")
            .await;
        self.execute("DELETE FROM mainstay.idempotency WHERE lease_until IS NULL")
            .await;
    }

    /// Lets `time` pass for the sagas that wait for their next attempt.
    pub(crate) async fn age_waiting_sagas(&self, time: Duration) {
        sqlx::query(
            "UPDATE mainstay.sagas SET due = now() - make_interval(secs => $1)
             WHERE status = 'running' AND claims = 0",
        )
        .bind(time.as_secs_f64())
        .execute(&self.pool)
        .await
        .unwrap();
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

/// nginx does not check readiness. It sends a request to the next replica if its connection fails.
async fn start_nginx(program: PathBuf, folder: &Path, replicas: &[Replica]) -> Server {
    let port = free_port();
    let servers = replicas
        .iter()
        .map(|replica| format!("server {} max_fails=0;", replica.public))
        .collect::<Vec<_>>()
        .join(" ");
    let config = format!(
        "daemon off;
        master_process off;
        pid nginx.pid;
        error_log nginx.log;
        events {{ worker_connections 1000; }}
        http {{
            access_log off;
            client_body_temp_path client_body;
            proxy_temp_path proxy;
            fastcgi_temp_path fastcgi;
            uwsgi_temp_path uwsgi;
            scgi_temp_path scgi;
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
        }}"
    );
    fs::write(folder.join("nginx.conf"), config).unwrap();
    let command = Command::new(program).args([Path::new("-p"), folder]).args([
        "-c",
        "nginx.conf",
        "-e",
        "nginx.log",
    ]);
    Server::start(command, port, folder.join("nginx.log")).await
}
