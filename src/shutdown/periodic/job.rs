//! The loop that the leader runs.

use std::convert::Infallible;
use std::fmt;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::time::{sleep, timeout};
use tower::BoxError;

use crate::coordination::{FencingToken, Panic, Term};
use crate::error::ConfigError;
use crate::idempotency::{Claim, Hasher, Store};
use crate::shutdown::stop::race;
use crate::telemetry::{Cause, Gauge, Labels, event, warning};
use crate::time::{self, Rounded};
use crate::value::Name;

use super::records;
use super::schedule::{Period, Schedule, since_epoch};

/// The longest sleep between two readings of the clock, which may jump.
const CLOCK_POLL: Duration = Duration::from_secs(10);
/// The retention, in periods. A leader whose clock is further behind runs old periods again.
const PERIODS_KEPT: u32 = 100;
const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// The task of a leader that completes a job once in each period.
///
/// **Use it** for work that must complete in each period, and that may start again after a failure.
/// The [guide](crate::guide::scheduled_jobs) describes failures, alerts and time zones.
///
/// ```
/// use mainstay::coordination::{FencingToken, LeaderElection};
/// use mainstay::idempotency::MemoryStore;
/// use mainstay::shutdown::{PeriodicJob, Schedule, Shutdown, ShutdownConfig};
/// use std::time::{Duration, SystemTime};
/// # use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
/// # static REPORTS: AtomicU32 = AtomicU32::new(0);
///
/// async fn send_report(_hour: SystemTime, _token: FencingToken) -> std::io::Result<()> {
///     REPORTS.fetch_add(1, Relaxed);
///     Ok(())
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), tower::BoxError> {
/// let hour = Duration::from_secs(3600);
/// let election = LeaderElection::in_process("report")?;
/// let report = PeriodicJob::new("report", Schedule::every(hour), MemoryStore::default())?;
/// Shutdown::on(tokio::time::sleep(3 * hour), ShutdownConfig::default())?
///     .leader(&election, move |term| report.clone().run(term, send_report))
///     .run()
///     .await?;
/// assert_eq!(REPORTS.load(Relaxed), 3);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[must_use = "the job runs only while `run` is awaited"]
pub struct PeriodicJob<T> {
    schedule: Schedule,
    store: T,
    clock: Arc<dyn Fn() -> SystemTime + Send + Sync>,
    created_at: SystemTime,
    labels: Labels,
    due: Arc<Gauge>,
}

impl<T: Store> PeriodicJob<T> {
    /// Records the job's completed periods in `store`. Jobs with the same name and the same periods
    /// share their records, so they must also share their election.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn new(name: impl Into<Name>, schedule: Schedule, store: T) -> Result<Self, ConfigError> {
        schedule.validate()?;
        let labels = Labels::new("job", name.into());
        let text = "The Unix time at which the job's last complete period ends.";
        Ok(Self {
            schedule,
            store,
            clock: Arc::new(time::wall_clock),
            created_at: time::wall_clock(),
            due: Arc::new(labels.gauge("mainstay_job_due_timestamp_seconds", text)),
            labels,
        })
    }

    /// Sets the clock that decides the current period, for a local time zone or a test. It may
    /// jump. Default: the system's clock, which also advances with tokio's paused clock.
    ///
    /// With `chrono` and `chrono-tz`, the clock of Berlin is
    /// `|| Utc::now().with_timezone(&Berlin).naive_local().and_utc().into()`. A nightly job then
    /// also runs once on the nights when the clocks change. The period's start is a local time too.
    pub fn clock(mut self, now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        self.created_at = now();
        self.clock = Arc::new(now);
        self
    }

    /// Runs `job` in each period that is not complete, while `term` is valid. `job` gets the start
    /// of its period, and the term's fencing token.
    ///
    /// **A job that is new to the store waits for its next period.** A run that fails, panics or
    /// times out is logged, and starts again after a pause.
    ///
    /// This method never returns, even after the term, because a leader's task that returns stops
    /// campaigning. So use it with `Shutdown::leader` or `lead`, and not in a loop with `campaign`.
    ///
    /// # Cancel safety
    /// Dropping this future drops the run, as the end of the term does. The next leader starts it
    /// again.
    pub async fn run<E: Into<BoxError>>(
        self,
        term: Term,
        mut job: impl AsyncFnMut(SystemTime, FencingToken) -> Result<(), E>,
    ) -> Infallible {
        let periods = async {
            self.skip_period_if_new().await;
            loop {
                let period = self.current_period();
                if self.complete(period, term.token(), &mut job).await {
                    self.wait_for_end(period).await;
                }
            }
        };
        let _: Result<Infallible, _> = term.run(periods).await;
        pending().await
    }

    /// Records the period in which a new job was deployed as complete. One permanent record
    /// distinguishes a new job from a job that has missed a run.
    async fn skip_period_if_new(&self) {
        let known = records::claim(self.key(), CENTURY);
        if !records::contains(&self.store, &self.labels, &known).await {
            let period = self.schedule.period_at(self.created_at);
            records::insert(&self.store, &self.labels, &self.record_of(period)).await;
            records::insert(&self.store, &self.labels, &known).await;
            let message = "a new job skips the period in which it was deployed";
            event(&self.labels, message, format_args!("{period}"));
        }
    }

    /// Runs `job` until `period` is complete. Returns false if the period ends first.
    async fn complete<E: Into<BoxError>>(
        &self,
        period: Period,
        token: FencingToken,
        job: &mut impl AsyncFnMut(SystemTime, FencingToken) -> Result<(), E>,
    ) -> bool {
        let record = self.record_of(period);
        let mut failures = 0;
        while !records::contains(&self.store, &self.labels, &record).await {
            if self.current_period() != period {
                let message = "a period ended without a complete run";
                warning(&self.labels, message, format_args!("{period}"));
                return false;
            }
            let run = async { job(period.start_time(), token).await.map_err(Into::into) };
            let Err(error) = self.supervise(period, run).await else {
                records::insert(&self.store, &self.labels, &record).await;
                event(&self.labels, "a run completed", format_args!("{period}"));
                break;
            };
            let detail = format!("{period}: {}", Cause::Error(&*error));
            warning(&self.labels, "a run failed", format_args!("{detail}"));
            let pause = self.schedule.pause(failures);
            sleep(pause.min(period.remaining((self.clock)()))).await;
            failures = failures.saturating_add(1);
        }
        true
    }

    /// Awaits `run`, and turns its timeout and its panic into errors.
    async fn supervise(
        &self,
        period: Period,
        run: impl Future<Output = Result<(), BoxError>>,
    ) -> Result<(), BoxError> {
        let limit = Rounded(self.schedule.timeout);
        let overdue = async {
            sleep(self.schedule.period).await;
            let message = "a run takes longer than its period";
            let detail = format!("{period}; `timeout` is {limit}");
            warning(&self.labels, message, format_args!("{detail}"));
            pending().await
        };
        // A panic that ended the leader's task would shut down each replica in turn.
        match Panic::catch(pin!(timeout(self.schedule.timeout, race(run, overdue)))).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(format!("the run timed out; `timeout` is {limit}").into()),
            Err(_) => Err("the job panicked".into()),
        }
    }

    /// Publishes the end of a complete period, and waits for it.
    async fn wait_for_end(&self, period: Period) {
        let remaining = || period.remaining((self.clock)());
        // An alert compares it with UTC, and `clock` may be in another zone.
        let due = since_epoch(time::wall_clock()).saturating_add(remaining());
        self.due.set(due.as_secs_f64().round());
        while self.current_period() == period {
            sleep(remaining().min(CLOCK_POLL)).await;
        }
    }

    fn current_period(&self) -> Period {
        self.schedule.period_at((self.clock)())
    }

    fn record_of(&self, period: Period) -> Claim {
        let key = self.key().part(&period.start.to_be_bytes());
        records::claim(key, self.schedule.period.saturating_mul(PERIODS_KEPT))
    }

    /// A job with other periods is a new job, so a new schedule does not run at once.
    fn key(&self) -> Hasher {
        Hasher::new("periodic job")
            .part(self.labels.name_ref().as_bytes())
            .part(&self.schedule.period.as_secs().to_be_bytes())
            .part(&self.schedule.offset.as_secs().to_be_bytes())
    }
}

impl<T> fmt::Debug for PeriodicJob<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeriodicJob")
            .field("name", self.labels.name_ref())
            .field("schedule", &self.schedule)
            .finish_non_exhaustive()
    }
}
