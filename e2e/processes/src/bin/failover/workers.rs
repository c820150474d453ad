//! The worker processes, the faults of the leader, and the report.

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tower::BoxError;

use crate::resource::{Resource, landed_stale};
use crate::wire::TTL;

/// The longest wait for a new leader. The first one also waits for the quarantine of the acceptors.
const FAILOVER_MAX: Duration = Duration::from_secs(10);

/// The worker processes. They are killed when this is dropped.
pub(crate) struct Workers {
    children: Vec<Child>,
    /// The arguments of each worker.
    arguments: Vec<Vec<String>>,
}

impl Workers {
    pub(crate) fn start(arguments: Vec<Vec<String>>) -> Result<Self, BoxError> {
        let mut workers = Self {
            children: Vec::new(),
            arguments,
        };
        for id in 0..workers.arguments.len() {
            let child = workers.spawn(id)?;
            workers.children.push(child);
        }
        Ok(workers)
    }

    fn spawn(&self, id: usize) -> Result<Child, BoxError> {
        let program = std::env::current_exe()?;
        Ok(Command::new(program).args(&self.arguments[id]).spawn()?)
    }

    pub(crate) fn signal(&self, id: u32, signal: &str) -> Result<(), BoxError> {
        let process = self.children[id as usize].id();
        // Uses the shell's built-in `kill`, which is always available.
        let status = Command::new("sh")
            .args(["-c", &format!("kill -{signal} {process}")])
            .status()?;
        status
            .success()
            .then_some(())
            .ok_or_else(|| format!("`kill -{signal}` failed").into())
    }

    pub(crate) fn restart(&mut self, id: u32) -> Result<(), BoxError> {
        let id = id as usize;
        self.children[id].wait()?;
        self.children[id] = self.spawn(id)?;
        Ok(())
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        for child in &mut self.children {
            // A paused process can be killed too.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// A temporary folder, which is removed on drop.
pub(crate) struct Folder(pub(crate) PathBuf);

impl Folder {
    pub(crate) fn new() -> Result<Self, BoxError> {
        let name = format!("leader-worker-{}", std::process::id());
        let folder = Self(std::env::temp_dir().join(name));
        std::fs::create_dir_all(&folder.0)?;
        Ok(folder)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Applies each fault to the leader, and ends it after another worker has started to lead.
///
/// `apply` gets the fault and the leader. The last argument is false when the fault ends. Returns
/// the time without any writes for each fault.
pub(crate) async fn survive<F: Copy + Debug>(
    resource: &Resource,
    faults: impl IntoIterator<Item = F>,
    mut apply: impl AsyncFnMut(F, u32, bool) -> Result<(), BoxError>,
) -> Result<Vec<Duration>, BoxError> {
    let mut failovers = Vec::new();
    let mut last = None;
    for fault in faults {
        let (token, leader, _) = resource.next(last, FAILOVER_MAX).await?;
        sleep(TTL).await;
        let begin = Instant::now();
        apply(fault, leader, true).await?;
        let (next, node, at) = resource.next(Some(token), FAILOVER_MAX).await?;
        let failover = at.saturating_duration_since(begin);
        println!("  {fault:?}: worker {node} leads in term {next} after {failover:.0?}");
        failovers.push(failover);
        sleep(TTL / 2).await;
        apply(fault, leader, false).await?;
        // Waits for late writes to arrive, and for the acceptor to serve again.
        sleep(2 * TTL).await;
        // If there is a newer leader by now, it stays the leader.
        let log = resource.log();
        let latest = log.terms.last().map(|term| term.0);
        last = latest.filter(|latest| *latest <= token);
    }
    Ok(failovers)
}

/// Prints the terms and the failovers.
///
/// # Errors
/// If the resource accepted a stale write, or if no stale write was attempted.
pub(crate) fn report(
    resource: &Resource,
    folder: &Path,
    failovers: &[Duration],
    is_json: bool,
) -> Result<(), BoxError> {
    let (terms, stale) = {
        let log = resource.log();
        let start = log.terms.first().map(|term| term.2);
        for (token, node, at) in &log.terms {
            let since = start.map(|start| at.saturating_duration_since(start));
            let since = since.unwrap_or_default().as_secs_f64();
            println!("{since:6.2} s: worker {node} leads in term {token}");
        }
        (log.terms.len(), log.stale)
    };
    let landed = landed_stale(&std::fs::read(folder.join("ledger.txt"))?.into())?;
    println!("{terms} terms; {stale} stale writes were rejected, {landed} were accepted");
    let failover_ms: Vec<_> = failovers.iter().map(Duration::as_millis).collect();
    if is_json {
        println!(
            r#"{{"terms": {terms}, "failover_ms": {failover_ms:?}, "stale_attempts": {stale}, "stale_landed": {landed}}}"#
        );
    }
    if landed > 0 || stale == 0 {
        return Err("the gate accepted a stale write, or no stale write was attempted".into());
    }
    Ok(())
}
