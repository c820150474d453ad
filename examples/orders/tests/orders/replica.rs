//! One process of the service.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};

use mainstay_store_tests::free_port;
use reqwest::Client;
use rustix::process::{Pid, Signal, kill_process};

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
    /// Starts a process with these variables, and waits until it is ready. It appends to `log`.
    pub(crate) async fn start(variables: &[(&str, &str)], log: &Path) -> Self {
        let [public, private] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        let log = File::options().create(true).append(true).open(log).unwrap();
        // The kernel ends the replica with the test, for whatever reason.
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", env!("CARGO_BIN_EXE_mainstay-orders")])
            .env_clear()
            .envs([("LISTEN", &public), ("LISTEN_PRIVATE", &private)])
            .env("NO_COLOR", "1")
            .envs(variables.iter().copied())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        let mut replica = Self {
            public,
            private,
            process: command.spawn().unwrap(),
            command,
            client: client(),
        };
        replica.ready().await;
        replica
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).unwrap();
    }

    /// Sends a signal, and waits for the end of the process.
    pub(crate) async fn stop(&mut self, signal: Signal) -> ExitStatus {
        self.signal(signal);
        let has_ended = async || self.process.try_wait().unwrap().is_some();
        until("the replica has ended", has_ended).await;
        self.process.wait().unwrap()
    }

    pub(crate) async fn restart(&mut self) {
        self.process = self.command.spawn().unwrap();
        self.ready().await;
    }

    /// Returns the text of a route of the private port, or an empty text without a response.
    pub(crate) async fn read(&self, path: &str) -> String {
        let request = self.client.get(format!("http://{}{path}", self.private));
        let text = async { request.send().await?.text().await };
        text.await.unwrap_or_default()
    }

    async fn ready(&mut self) {
        let is_ready = async || {
            assert_eq!(self.process.try_wait().unwrap(), None, "it did not start");
            self.read("/health/ready").await == r#"{"status":"ready"}"#
        };
        until("the replica is ready", is_ready).await;
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}
