//! The sender, as a child process.

use std::fs;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::PATIENCE;

/// The unit of the times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// Dropping this kills the process.
pub(crate) struct Sender {
    child: Child,
    log: NamedTempFile,
}

/// The resources that a sender has used.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) peak_mib: u64,
    pub(crate) processor: Duration,
}

impl Sender {
    /// Starts a process that has only these `variables`, and so no proxy of this machine.
    pub(crate) fn start(variables: &[(&str, &str)], arguments: &[&str]) -> Self {
        let log = NamedTempFile::new().unwrap();
        // The kernel ends the sender even if the test is killed.
        let child = Command::new(mainstay_store_tests::program("setpriv", &[]))
            .args(["--pdeathsig", "KILL"])
            .arg(env!("CARGO_BIN_EXE_mainstay-webhooks"))
            .args(arguments)
            .env_clear()
            .envs(variables.iter().copied())
            .stdin(Stdio::piped())
            .stdout(log.as_file().try_clone().unwrap())
            .stderr(log.as_file().try_clone().unwrap())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        Self { child, log }
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.log.path()).unwrap()
    }

    pub(crate) async fn write(&mut self, input: &str) {
        let stdin = self.child.stdin.as_mut().unwrap();
        stdin.write_all(input.as_bytes()).await.unwrap();
    }

    pub(crate) fn limit_open_files(&self, files: u64) {
        let limit = Rlimit {
            current: Some(files),
            maximum: Some(files),
        };
        prlimit(Some(self.pid()), Resource::Nofile, limit).unwrap();
    }

    pub(crate) fn terminate(&self) {
        kill_process(self.pid(), Signal::TERM).unwrap();
    }

    pub(crate) async fn kill(&mut self) {
        self.child.kill().await.unwrap();
    }

    pub(crate) async fn exited(&mut self) -> ExitStatus {
        let status = timeout(PATIENCE, self.child.wait()).await;
        status.expect("the sender exits").unwrap()
    }

    pub(crate) fn usage(&self) -> Usage {
        let read = |file| fs::read_to_string(format!("/proc/{}/{file}", self.pid())).unwrap();
        let status = read("status");
        let (_, peak) = status.split_once("VmHWM:").unwrap();
        let peak_kib: u64 = peak.split_whitespace().next().unwrap().parse().unwrap();
        let stat = read("stat");
        let (_, fields) = stat.rsplit_once(") ").unwrap();
        let user_and_system = fields.split(' ').skip(11).take(2);
        let ticks: u32 = user_and_system.map(|it| it.parse::<u32>().unwrap()).sum();
        Usage {
            peak_mib: peak_kib / 1024,
            processor: TICK * ticks,
        }
    }

    fn pid(&self) -> Pid {
        let id = self.child.id().expect("the sender runs");
        Pid::from_raw(id.cast_signed()).unwrap()
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("The sender's log:\n{}", self.log());
        }
    }
}
