//! One process of the service.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};

use mainstay_store_tests::free_port;
use reqwest::{Client, RequestBuilder};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::customers::Shop;
use crate::{client, until};

/// Dropping this kills the process.
pub(crate) struct Replica {
    pub(crate) public: String,
    pub(crate) private: String,
    command: Command,
    process: Child,
    client: Client,
}

impl Replica {
    /// Starts a process with these variables. It appends its output to `log`.
    pub(crate) fn spawn(variables: &[(&str, &str)], log: &Path) -> Self {
        let public = format!("127.0.0.1:{}", free_port());
        let private = format!("127.0.0.1:{}", free_port());
        let log = File::options().create(true).append(true).open(log).unwrap();
        // The kernel ends the replica with the test, for whatever reason.
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", env!("CARGO_BIN_EXE_mainstay-orders")])
            .env_clear()
            .env("LISTEN", &public)
            .env("LISTEN_PRIVATE", &private)
            .env("NO_COLOR", "1")
            .envs(variables.iter().copied())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        Self {
            public,
            private,
            process: command.spawn().unwrap(),
            command,
            client: client(),
        }
    }

    /// Starts a new process after [`stop`](Self::stop), on the same ports.
    pub(crate) fn respawn(&mut self) {
        self.process = self.command.spawn().unwrap();
    }

    /// Sets a variable for the next process.
    pub(crate) fn set_variable(&mut self, name: &str, value: &str) {
        self.command.env(name, value);
    }

    pub(crate) async fn wait_until_ready(&mut self) {
        until("the replica is ready", async || {
            assert_eq!(self.process.try_wait().unwrap(), None, "it did not start");
            self.read("/health/ready").await == r#"{"status":"ready"}"#
        })
        .await;
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).unwrap();
    }

    /// Sends a signal, and waits for the end of the process.
    pub(crate) async fn stop(&mut self, signal: Signal) -> ExitStatus {
        self.signal(signal);
        until("the replica has ended", async || {
            self.process.try_wait().unwrap().is_some()
        })
        .await;
        self.process.wait().unwrap()
    }

    /// Returns a client for the public port.
    pub(crate) fn shop(&self) -> Shop {
        Shop::at(&self.public)
    }

    /// Returns the text of a route of the private port, or an empty text without a response.
    pub(crate) async fn read(&self, path: &str) -> String {
        let url = format!("http://{}{path}", self.private);
        match self.client.get(url).send().await {
            Ok(response) => response.text().await.unwrap_or_default(),
            Err(_) => String::new(),
        }
    }

    /// Returns a POST to the private port.
    pub(crate) fn post(&self, path: &str, body: &Value) -> RequestBuilder {
        self.client
            .post(format!("http://{}{path}", self.private))
            .header("content-type", "application/json")
            .body(body.to_string())
    }

    /// Returns the sagas that are `stuck` or `running`, as an operator sees them.
    pub(crate) async fn sagas(&self, status: &str) -> Vec<Value> {
        let lists: Value = serde_json::from_str(&self.read("/sagas").await).unwrap();
        lists[status].as_array().unwrap().clone()
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}
