//! The loop that the leader runs.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use tower::BoxError;

use crate::coordination::{FencingToken, Panic, Term};
use crate::error::ConfigError;
use crate::idempotency::Store;
use crate::retry::{Jitter, RetryConfig, backoff_with_jitter};
use crate::telemetry::{Cause, Gauge, Labels, event, warning};
use crate::time::{self, Rounded};
use crate::value::{Name, Rng};

use super::Schedule;
use super::period::Period;
use super::records::Record;

/// The longest sleep between two readings of the clock, which may jump.
const CLOCK_POLL: Duration = Duration::from_secs(10);
/// A run is much larger than a call, so its retries are further apart.
const FIRST_PAUSE: Duration = Duration::from_secs(10);
/// A nightly job then starts within minutes of its dependency's recovery.
const PAUSE_MAX: Duration = Duration::from_mins(5);

/// The task of a leader that completes a job once in each period.
///
/// The [module](super) has an example and the rules. Clones share their store and their metric.
#[derive(Clone)]
#[must_use = "the job runs only while `run` is awaited"]
#[doc(alias("cron", "scheduler"))]
pub struct PeriodicJob<T> {
    schedule: Schedule,
    store: T,
    clock: Arc<dyn Fn() -> SystemTime + Send + Sync>,
    labels: Labels,
    due: Arc<Gauge>,
}

impl<T: Store> PeriodicJob<T> {
    /// Creates a job that records its complete periods in `store`. Jobs with the same name and the
    /// same periods share their records, so they must also share their election.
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
            due: Arc::new(labels.gauge("mainstay_job_due_timestamp_seconds", text)),
            labels,
        })
    }

    /// Sets the clock that decides the current period, for a local time zone or a test. It may
    /// jump. Default: the system's clock, which also advances with tokio's paused clock.
    ///
    /// With `chrono` and `chrono-tz`, the clock of Berlin is
    /// `|| Utc::now().with_timezone(&Berlin).naive_local().and_utc().into()`. A nightly job then
    /// also runs once on the nights when the clocks change. An hourly job would skip the hour that
    /// repeats, so leave it in UTC.
    ///
    /// The period's start is then a local time too. To skip a late start, compare it with this
    /// clock, and not with `elapsed`. Do the same in a test, because `elapsed` ignores tokio's
    /// paused clock.
    pub fn clock(mut self, now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        self.clock = Arc::new(now);
        self
    }

    /// Runs `job` whenever the current period has no record, and returns when `term` is over. `job`
    /// gets the start of its period, and the term's fencing token.
    ///
    /// `Shutdown::leader` and [`lead`](crate::coordination::LeaderElection::lead) call this again
    /// for each term. So does this loop:
    ///
    /// ```
    /// # use mainstay::coordination::{CampaignError, LeaderElection};
    /// # use mainstay::{idempotency::MemoryStore, schedule::PeriodicJob};
    /// # use std::time::SystemTime;
    /// # struct App;
    /// # impl App {
    /// #     async fn send_report(&self, _: SystemTime) -> std::io::Result<()> { Ok(()) }
    /// # }
    /// # async fn lead(election: LeaderElection, report: PeriodicJob<MemoryStore>, app: App)
    /// # -> Result<(), CampaignError> {
    /// loop {
    ///     let guard = election.campaign().await?;
    ///     let term = guard.term().clone();
    ///     report.clone().run(term, |start, _token| app.send_report(start)).await;
    /// }
    /// # }
    /// ```
    ///
    /// The future of `job` cannot borrow a value that the closure owns. So in a `move` closure,
    /// give each run a clone of your state, as the [module's example](super) does.
    ///
    /// # Cancel safety
    /// Dropping this future drops the run, as the end of the term does. The next leader starts it
    /// again.
    pub async fn run<F, E>(self, term: Term, mut job: impl FnMut(SystemTime, FencingToken) -> F)
    where
        F: Future<Output = Result<(), E>>,
        E: Into<BoxError>,
    {
        let periods = async {
            loop {
                let period = self.current_period();
                if self.complete(period, term.token(), &mut job).await {
                    self.wait_for_end(period).await;
                }
            }
        };
        let _lost = term.run(periods).await;
        // `lead` stops campaigning if its job returns, and checks the term only before each poll.
        // The term may have ended since that check, so let `lead` check again.
        yield_now().await;
    }

    /// Runs `job` until `period` is complete. Returns false if the period ends first.
    async fn complete<F, E>(
        &self,
        period: Period,
        token: FencingToken,
        job: &mut impl FnMut(SystemTime, FencingToken) -> F,
    ) -> bool
    where
        F: Future<Output = Result<(), E>>,
        E: Into<BoxError>,
    {
        let record = Record::new(&self.store, &self.labels, period);
        let mut failures = 0;
        while !record.exists().await {
            if self.current_period() != period {
                let message = "a period ended without a complete run";
                warning(&self.labels, message, format_args!("{period}"));
                return false;
            }
            let run = async { job(period.start_time(), token).await.map_err(Into::into) };
            let Err(error) = self.supervise(period, run).await else {
                record.insert().await;
                event(&self.labels, "a run completed", format_args!("{period}"));
                break;
            };
            let detail = format!("{period}: {}", Cause::Error(&*error));
            warning(&self.labels, "a run failed", format_args!("{detail}"));
            let remaining = period.remaining((self.clock)());
            sleep(self.pause(failures).min(remaining)).await;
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
        let run = pin!(timeout(self.schedule.timeout, run));
        // A panic that ended the leader's task would shut down each replica in turn.
        let mut run = pin!(Panic::catch(run));
        let ended = if let Ok(ended) = timeout(self.schedule.period, run.as_mut()).await {
            ended
        } else {
            let message = "a run takes longer than its period";
            let detail = format!("{period}; `timeout` is {limit}");
            warning(&self.labels, message, format_args!("{detail}"));
            run.await
        };
        match ended {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(format!("the run timed out; `timeout` is {limit}").into()),
            Err(_) => Err("the job panicked".into()),
        }
    }

    /// Returns the pause before retry number `retry`, counted from 0. It is at most a tenth of the
    /// period, so that a dependency that recovers late in the period still gets a run.
    fn pause(&self, retry: u32) -> Duration {
        let tenth = self.schedule.period.checked_div(10).unwrap_or_default();
        let config = RetryConfig::default()
            .base_delay(FIRST_PAUSE)
            .max_delay(tenth.min(PAUSE_MAX))
            .jitter(Jitter::Equal);
        backoff_with_jitter(&config, retry, false, Duration::ZERO, &Rng::thread())
    }

    /// Publishes the end of a complete period, and waits for it.
    async fn wait_for_end(&self, period: Period) {
        let due = period.end_in_utc((self.clock)(), time::wall_clock());
        self.due.set(due.as_secs_f64().round());
        while self.current_period() == period {
            sleep(period.remaining((self.clock)()).min(CLOCK_POLL)).await;
        }
    }

    fn current_period(&self) -> Period {
        Period::at(&self.schedule, (self.clock)())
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
