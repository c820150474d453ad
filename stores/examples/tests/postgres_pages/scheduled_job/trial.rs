//! Runs three nodes through one fault, and records their reports.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::coordination::LeaderElection;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};
use tower::BoxError;

pub(super) const SECOND: Duration = Duration::from_secs(1);

tokio::task_local! {
    pub(super) static NODE: Node;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    ClocksDiffer,
    OneNodeCutOff,
    AllCutOffWhenDue,
    DownWhenDue,
    LeaderCutOffInJob,
    RestartInJob,
    RestartAfterJob,
    CrashInJob,
    JobFailsOnce,
    /// The link fails just before the job ends, so its record is lost.
    CutOffBeforeRecord,
}

impl Fault {
    /// The faults after which a report completes exactly once.
    pub(super) const HARMLESS: [Self; 10] = [
        Self::None,
        Self::ClocksDiffer,
        Self::OneNodeCutOff,
        Self::AllCutOffWhenDue,
        Self::DownWhenDue,
        Self::LeaderCutOffInJob,
        Self::RestartInJob,
        Self::RestartAfterJob,
        Self::CrashInJob,
        Self::JobFailsOnce,
    ];

    /// Returns true if the fault comes while the first report runs. That report outlasts a lease.
    const fn interrupts(self) -> bool {
        matches!(
            self,
            Self::LeaderCutOffInJob | Self::RestartInJob | Self::CrashInJob
        )
    }
}

/// The reports of all nodes.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// The node of each report that has started.
    starts: Vec<usize>,
    running: u32,
    /// The hour of each report that has completed.
    pub(super) completed: Vec<u32>,
    pub(super) have_overlapped: bool,
}

#[derive(Clone)]
pub(super) struct Node {
    number: usize,
    fault: Fault,
    /// The start of hour 1. Hour 0 has its record.
    due: Instant,
    reports: Arc<Mutex<Reports>>,
}

impl Node {
    pub(super) fn current_hour(&self) -> u32 {
        let behind = match self.fault {
            Fault::ClocksDiffer => 2 * SECOND * u32::try_from(self.number).unwrap(),
            _ => Duration::ZERO,
        };
        let since = Instant::now().checked_duration_since(self.due + behind);
        since.map_or(0, |since| {
            1 + u32::try_from(since.as_secs() / 3600).unwrap()
        })
    }

    pub(super) async fn send_report(self, hour: u32) -> Result<(), BoxError> {
        let is_first = {
            let mut reports = self.reports.lock().unwrap();
            reports.have_overlapped |= reports.running > 0;
            reports.running += 1;
            reports.starts.push(self.number);
            reports.starts.len() == 1
        };
        let _running = Running(&self.reports);
        let is_long = is_first && self.fault.interrupts();
        sleep(if is_long { 12 * SECOND } else { 2 * SECOND }).await;
        if is_first && self.fault == Fault::JobFailsOnce {
            return Err("the mail server is down".into());
        }
        self.reports.lock().unwrap().completed.push(hour);
        Ok(())
    }
}

struct Running<'a>(&'a Mutex<Reports>);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.lock().unwrap().running -= 1;
    }
}

/// A node that runs.
pub(super) struct Process {
    signal: oneshot::Sender<()>,
    task: JoinHandle<()>,
    /// Connects or disconnects the node.
    link: Box<dyn Fn(bool)>,
}

impl Process {
    pub(super) fn start<F: Future<Output = ()> + Send + 'static>(
        node: Node,
        election: &LeaderElection,
        job: impl Fn() -> F + Send + 'static,
        link: impl Fn(bool) + 'static,
    ) -> Self {
        let (signal, signalled) = oneshot::channel();
        let shutdown = Shutdown::on(signalled, ShutdownConfig::default()).unwrap();
        let shutdown = shutdown.leader(election, move |_term| NODE.scope(node.clone(), job()));
        Self {
            signal,
            task: tokio::spawn(async { shutdown.run().await.unwrap() }),
            link: Box::new(link),
        }
    }
}

/// The three nodes of a service.
pub(super) struct Trial<B> {
    nodes: [Node; 3],
    processes: Vec<Process>,
    boot: B,
}

impl<B: AsyncFn([Node; 3]) -> Vec<Process>> Trial<B> {
    /// Starts the nodes with `boot`. Hour 1 begins after `lead_in`.
    pub(super) async fn start(fault: Fault, lead_in: Duration, boot: B) -> Self {
        let (due, reports) = (Instant::now() + lead_in, Arc::default());
        let nodes = [0, 1, 2].map(|number| Node {
            number,
            fault,
            due,
            reports: Arc::clone(&reports),
        });
        Self {
            processes: boot(nodes.clone()).await,
            nodes,
            boot,
        }
    }

    /// Returns when the fault is over.
    pub(super) async fn cause_fault(&mut self) {
        let Node { fault, due, .. } = self.nodes[0];
        sleep_until(due - 3 * SECOND).await;
        match fault {
            Fault::None | Fault::ClocksDiffer | Fault::JobFailsOnce => {}
            Fault::OneNodeCutOff => self.cut_off(&[2]).await,
            Fault::AllCutOffWhenDue => self.cut_off(&[0, 1, 2]).await,
            Fault::LeaderCutOffInJob | Fault::CutOffBeforeRecord => {
                let leader = self.until(|reports| reports.starts.first().copied()).await;
                self.cut_off(&[leader]).await;
            }
            Fault::DownWhenDue => self.restart().await,
            Fault::RestartInJob | Fault::RestartAfterJob | Fault::CrashInJob => {
                self.until(|reports| reports.starts.first().copied()).await;
                sleep(6 * SECOND).await;
                if fault == Fault::CrashInJob {
                    self.crash();
                }
                self.restart().await;
            }
        }
    }

    /// Waits for `count` reports, and then for `rest`, in which no further one must complete.
    pub(super) async fn finish(mut self, count: usize, rest: Duration) -> Reports {
        self.until(|reports| (reports.completed.len() >= count).then_some(()))
            .await;
        sleep(rest).await;
        self.stop().await;
        std::mem::take(&mut self.nodes[0].reports.lock().unwrap())
    }

    async fn cut_off(&self, nodes: &[usize]) {
        let links = || nodes.iter().map(|node| &self.processes[*node].link);
        links().for_each(|link| link(false));
        sleep(15 * SECOND).await;
        links().for_each(|link| link(true));
    }

    /// Ends the nodes without a release of their lease.
    fn crash(&mut self) {
        for process in self.processes.drain(..) {
            (process.link)(false);
            process.task.abort();
        }
    }

    async fn restart(&mut self) {
        self.stop().await;
        sleep(8 * SECOND).await;
        self.processes = (self.boot)(self.nodes.clone()).await;
    }

    async fn stop(&mut self) {
        let mut stopping = Vec::new();
        for process in self.processes.drain(..) {
            process.signal.send(()).unwrap();
            stopping.push((process.task, process.link));
        }
        for (task, _link) in &mut stopping {
            task.await.unwrap();
        }
    }

    async fn until<T>(&self, find: impl Fn(&Reports) -> Option<T>) -> T {
        let node = &self.nodes[0];
        loop {
            if let Some(found) = find(&node.reports.lock().unwrap()) {
                return found;
            }
            let is_late = Instant::now() > node.due + 120 * SECOND;
            assert!(!is_late, "{:?}: {:?}", node.fault, node.reports);
            sleep(SECOND / 20).await;
        }
    }
}
