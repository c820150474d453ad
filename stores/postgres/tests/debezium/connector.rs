//! Debezium's engine in a process of its own, with the settings of the page.

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File};
use std::net::SocketAddr;
use std::process::{Child, Command};
use std::time::Duration;

use serde::Deserialize;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use crate::blocks;

/// A record as Kafka would get it.
#[derive(Debug, Deserialize)]
pub(crate) struct Record {
    pub(crate) topic: String,
    pub(crate) key: Option<String>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: BTreeMap<String, Option<String>>,
}

impl Record {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.as_deref()
    }

    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(self.value.as_ref().unwrap()).unwrap()
    }
}

/// The connector with its offsets and its output. Dropping this kills it.
pub(crate) struct Connector {
    folder: TempDir,
    process: Option<Child>,
}

impl Connector {
    pub(crate) fn new(server: SocketAddr) -> Self {
        let connector = Self {
            folder: tempfile::tempdir().unwrap(),
            process: None,
        };
        connector.point_to(server);
        connector
    }

    /// Sets the server of the next start.
    pub(crate) fn point_to(&self, server: SocketAddr) {
        let (page, host, port) = (blocks("properties")[0], server.ip(), server.port());
        let settings = format!(
            "{page}database.hostname={host}\ndatabase.port={port}\ndatabase.dbname=postgres\n\
             database.user=debezium\ndatabase.password=unused\n\
             offset.storage.file.filename=offsets\noffset.flush.interval.ms=500\n"
        );
        fs::write(self.folder.path().join("settings"), settings).unwrap();
    }

    pub(crate) fn start(&mut self) {
        let python = std::env::var("MAINSTAY_DEBEZIUM").expect("a Python with pydbzengine");
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/debezium/engine.py");
        let log = File::create(self.folder.path().join("log")).unwrap();
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", &python, script]);
        command.args(["settings", "records"]);
        command.stdout(log.try_clone().unwrap()).stderr(log);
        self.process = Some(command.current_dir(&self.folder).spawn().unwrap());
    }

    /// Sends SIGKILL.
    pub(crate) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().ok();
            process.wait().ok();
        }
    }

    /// Returns the records of messages, with duplicates.
    pub(crate) fn records(&self) -> Vec<Record> {
        let text = self.read("records");
        let lines = text.split_inclusive('\n');
        let lines = lines.filter(|line| line.ends_with('\n'));
        let records = lines.map(|line| serde_json::from_str::<Record>(line).unwrap());
        let own = ["__debezium-heartbeat.payments", "payments.message"];
        let records = records.filter(|record| !own.contains(&&*record.topic));
        records.collect()
    }

    /// Waits for the message `id`. Returns the first record of each message so far.
    pub(crate) async fn until_message(&self, id: &str) -> Vec<Record> {
        self.until(async || self.read("records").contains(id)).await;
        let (mut records, mut seen) = (self.records(), HashSet::new());
        records.retain(|record| seen.insert(record.header("id").unwrap().to_owned()));
        records
    }

    /// Waits for a condition. Prints the log if it takes too long.
    pub(crate) async fn until(&self, condition: impl AsyncFn() -> bool) {
        let latest = Instant::now() + Duration::from_secs(90);
        while !condition().await {
            assert!(Instant::now() < latest, "too late: {}", self.read("log"));
            sleep(Duration::from_millis(100)).await;
        }
    }

    pub(crate) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.path().join(file)).unwrap_or_default()
    }
}

impl Drop for Connector {
    fn drop(&mut self) {
        self.kill();
    }
}
