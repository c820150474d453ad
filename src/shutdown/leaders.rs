//! The tasks that run while this node leads.

use std::pin::pin;
use std::time::Duration;

use tower::BoxError;

use crate::coordination::{CampaignError, LeaderElection, Panic, Term};
use crate::value::Name;

use super::error::SecondJob;
use super::stop::race;
use super::tasks::Role;
use super::tasks::sealed::Sealed as _;
use super::{Shutdown, Stop, TaskOutput};

impl Shutdown {
    /// Starts a worker that runs `job` while this node leads, as
    /// [`lead`](LeaderElection::lead) does. At its stop, the job is dropped,
    /// the election ends, and the lease is released. The same happens if the job fails or panics.
    ///
    /// **A job that returns gives up the lease,** and the next node then runs its own. So let the
    /// job loop.
    ///
    /// An election has one job. With a second job for an election of the same name,
    /// [`run`](Self::run) fails without waiting for a signal. Run both in one job with
    /// `tokio::join!`, or give each an election with its own name.
    ///
    /// **A node that drains its requests can still take the lock for a moment,** because workers
    /// stop last. Its job then starts, and is dropped when the servers have ended.
    ///
    /// # Finishing the current item
    /// To let the leader finish its current item before it releases the lease, add a
    /// [`worker`](Self::worker) instead. The item must end within the shutdown's limit. This
    /// example needs the crate `futures`.
    ///
    /// ```
    /// use futures::FutureExt;
    /// use mainstay::coordination::{CampaignError, LeaderElection};
    /// use mainstay::shutdown::Stop;
    /// use std::time::Duration;
    /// # use mainstay::shutdown::{Shutdown, ShutdownConfig};
    /// # use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
    /// # static FINISHED: AtomicU32 = AtomicU32::new(0);
    /// # async fn process_item() {
    /// #     tokio::time::sleep(Duration::from_secs(8)).await;
    /// #     FINISHED.fetch_add(1, SeqCst);
    /// # }
    ///
    /// async fn work(election: LeaderElection, stop: Stop) -> Result<(), CampaignError> {
    ///     loop {
    ///         let guard = tokio::select! {
    ///             biased;
    ///             () = stop.clone() => break,
    ///             guard = election.campaign() => guard?,
    ///         };
    ///         let items = async {
    ///             while stop.clone().now_or_never().is_none() {
    ///                 process_item().await;
    ///             }
    ///         };
    ///         match guard.run(items).await {
    ///             Ok(()) => break,
    ///             Err(lost) => eprintln!("an item was interrupted: {lost}"), // campaign again
    ///         }
    ///     }
    ///     election.shutdown(Duration::MAX).await;
    ///     Ok(())
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), tower::BoxError> {
    /// # let election = LeaderElection::in_process("items")?;
    /// # let signal = tokio::time::sleep(Duration::from_secs(1));
    /// # let shutdown = Shutdown::on(signal, ShutdownConfig::default())?;
    /// shutdown.worker("items", |stop| work(election, stop)).run().await?;
    /// # assert_eq!(FINISHED.load(SeqCst), 1);
    /// # Ok(())
    /// # }
    /// ```
    pub fn leader<F>(
        mut self,
        election: &LeaderElection,
        mut job: impl FnMut(Term) -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output: TaskOutput + Send> + Send + 'static,
    {
        if !self.add_election(election.name()) {
            return self;
        }
        let election = election.for_worker();
        let dropped_jobs = self.dropped_jobs.clone();
        self.worker(election.name().clone(), |stop| async move {
            let name = election.name().clone();
            let job_stop = stop.clone();
            let job = move |term: Term| {
                let number = term.token().number();
                dropped_jobs.watch(name.clone(), number, job_stop.clone(), job(term))
            };
            lead(&election, &stop, async {}, job).await
        })
    }

    /// Starts a [scheduled job](crate::guide::scheduled_jobs), which calls `run` while this node
    /// leads. `run` gets the time at which its period was due, and the term's fencing token.
    ///
    /// Once the shutdown has begun, the job starts no run. The current run has until the
    /// [limit](super::ShutdownConfig::limit), and the workers wait for it as for a
    /// [`server`](Self::server). Then the job ends its election, so give each job its own.
    ///
    /// **Each run calls a clone of `run`,** as axum does with a handler. So an `async move` closure
    /// can borrow what it owns, and state that a run changes needs an `Arc<Mutex<_>>`.
    #[cfg(feature = "schedule")]
    pub fn job<F, E>(
        mut self,
        election: &LeaderElection,
        job: crate::schedule::PeriodicJob<impl crate::idempotency::Store>,
        run: impl FnOnce(std::time::SystemTime, crate::coordination::FencingToken) -> F
        + Clone
        + Send
        + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        if !self.add_election(election.name()) {
            return self;
        }
        let election = election.for_worker();
        let stop = self.begun.1.clone();
        self.server(election.name().clone(), |_| async move {
            let current_run = crate::schedule::CurrentRun::default();
            let work = {
                let job = &job;
                let current_run = &current_run;
                let is_stopping = || stop.is_requested();
                move |term: Term| {
                    let run = run.clone();
                    let run_once = move |due| run.clone()(due, term.token());
                    job.work(current_run, is_stopping, run_once)
                }
            };
            lead(&election, &stop, current_run.ended(), work).await
        })
    }

    /// Returns false if the election has a job already. [`run`](Self::run) then fails.
    fn add_election(&mut self, name: &Name) -> bool {
        if self.elections.contains(name) {
            let failure = async { Err::<(), _>(SecondJob) };
            self.tasks.spawn(name.clone(), Role::Worker, failure);
            return false;
        }
        self.elections.push(name.clone());
        true
    }
}

/// Runs `job` in each term. After `stop`, it awaits `finish`, drops the job and ends the election.
async fn lead<F: Future<Output: TaskOutput>>(
    election: &LeaderElection,
    stop: &Stop,
    finish: impl Future<Output = ()>,
    job: impl FnMut(Term) -> F,
) -> Result<(), BoxError> {
    let stopped = async {
        stop.clone().await;
        finish.await;
        Ok(())
    };
    let leading = async {
        match election.lead(job).await {
            // Another worker saw the stop first, and has ended the election.
            Err(CampaignError::Stopped) if stop.is_requested() => Ok(()),
            led => led.into_result(),
        }
    };
    let led = Panic::catch(pin!(race(stopped, leading))).await;
    // Other handles may still use the election after the job has ended.
    if matches!(led, Ok(Ok(()))) {
        stop.clone().await;
    }
    election.shutdown(Duration::MAX).await;
    led.unwrap_or_else(|panic| panic.resume())
}
