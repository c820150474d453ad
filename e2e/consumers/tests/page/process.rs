//! Child processes that end with their test.

use std::fs;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use tempfile::NamedTempFile;
use tokio::time::{Instant, sleep};

/// The limit of each wait. The longest, for all deliveries of a message, takes 105 s.
const PATIENCE: Duration = Duration::from_secs(240);

/// Returns a command whose process ends with this thread, even if the test is killed.
pub fn command(program: &str) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", program]);
    command
}

pub struct Process {
    child: Child,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

impl Process {
    pub fn start(command: &mut Command) -> Self {
        let stdout = NamedTempFile::new().unwrap();
        let stderr = NamedTempFile::new().unwrap();
        let child = command
            .stdin(Stdio::null())
            .stdout(stdout.reopen().unwrap())
            .stderr(stderr.reopen().unwrap())
            .spawn()
            .expect("util-linux's setpriv must be installed");
        Self {
            child,
            stdout,
            stderr,
        }
    }

    /// Returns the rest of each line of output that starts with `prefix`.
    pub fn lines(&self, prefix: &str) -> Vec<String> {
        let output = fs::read_to_string(&self.stdout).unwrap();
        let lines = output.lines().filter_map(|line| line.strip_prefix(prefix));
        lines.map(str::to_owned).collect()
    }

    pub fn errors(&self) -> String {
        fs::read_to_string(&self.stderr).unwrap()
    }

    /// Waits for the condition, and fails if the process ends first.
    pub async fn run_until(&mut self, condition: impl AsyncFn(&Self) -> bool) {
        wait_until(async || {
            assert_eq!(
                self.child.try_wait().unwrap(),
                None,
                "the process has ended"
            );
            condition(self).await
        })
        .await;
    }

    /// Sends SIGTERM, and expects a successful exit.
    pub async fn terminate(&mut self) {
        let kill = format!("kill -TERM {}", self.child.id());
        Command::new("sh").args(["-c", &kill]).status().unwrap();
        assert!(self.exit_status().await.success());
    }

    pub async fn exit_status(&mut self) -> ExitStatus {
        wait_until(async || self.child.try_wait().unwrap().is_some()).await;
        self.child.wait().unwrap()
    }

    pub fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("{}\n{}", self.lines("").join("\n"), self.errors());
        }
    }
}

pub async fn wait_until(mut condition: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !condition().await {
        assert!(start.elapsed() < PATIENCE, "the wait has timed out");
        sleep(Duration::from_millis(100)).await;
    }
}
