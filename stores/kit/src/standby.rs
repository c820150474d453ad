//! Streaming replicas of PostgreSQL, and their promotion.

use std::fs;
use std::io::Write as _;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::engines::{POSTGRES, create_cluster, postgres_in};
use crate::{Command, Engine, program};

/// How long a server may take to accept connections.
const START_TIMEOUT: Duration = Duration::from_mins(1);

/// These methods are for an engine of [`postgres`](crate::postgres).
impl Engine {
    /// Starts a streaming replica of this server, and waits until it accepts connections.
    pub async fn replica(&self, settings: &[&str]) -> Self {
        self.until_ready().await;
        let options = "--no-sync --no-manifest --checkpoint=fast --write-recovery-conf";
        let backup = tool("pg_basebackup").args(options.split(' '));
        let backup = backup.args(["--dbname", &self.conninfo()]);
        // The default of 5 s would delay each change of the primary.
        let settings = [&["wal_retrieve_retry_interval=50ms"], settings].concat();
        let replica = postgres_in(create_cluster(backup), &settings).await;
        replica.until_ready().await;
        replica
    }

    /// Promotes this replica. It accepts writes shortly afterwards.
    pub fn promote(&self) {
        self.control("promote");
    }

    /// Lets this replica stream from another server.
    pub fn follow(&self, primary: &Self) {
        let path = self.folder.path().join("data/postgresql.auto.conf");
        let file = fs::File::options().append(true).open(path);
        let mut file = file.expect("the settings can be written");
        writeln!(file, "primary_conninfo = '{}'", primary.conninfo()).expect("a free disk");
        self.control("reload");
    }

    fn conninfo(&self) -> String {
        let port = self.server.address().port();
        format!("host=127.0.0.1 port={port} user=postgres")
    }

    fn control(&self, action: &str) {
        let command = tool("pg_ctl").args([action, "--no-wait", "-D"]);
        let command = command.args([self.folder.path().join("data")]);
        command.not_as_root("postgres").run();
    }

    /// Waits until the server accepts connections.
    async fn until_ready(&self) {
        let (path, started) = (
            self.folder.path().join("data/postmaster.pid"),
            Instant::now(),
        );
        loop {
            let text = fs::read_to_string(&path).unwrap_or_default();
            if text.trim_end().ends_with("ready") {
                return;
            }
            assert!(
                started.elapsed() < START_TIMEOUT,
                "the server is not ready: {text}"
            );
            sleep(Duration::from_millis(10)).await;
        }
    }
}

fn tool(name: &str) -> Command {
    Command::new(program(name, POSTGRES))
}
