//! Checks of dependencies, and the timer that runs them.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tower::BoxError;

use crate::error::ConfigError;
use crate::sync::Lock;
use crate::telemetry::{Labels, event};
use crate::time;
use crate::value::Rng;

use super::results::RecentResults;
use super::text::Text;

/// A check of a dependency, for [`Health::check`](super::Health::check).
///
/// It runs at once and then in each [period](Self::period), never for a request. It fails if it
/// returns an error, panics or passes its [time limit](Self::timeout).
///
/// The first pass counts at once. Until then, an essential check runs every second, so an instance
/// is ready soon after it is warm. Later, a result changes the health state only if two of the last
/// three results contradict that state.
///
/// The status page and the log show the text of the error, without passwords, tokens and the paths
/// and queries of URLs. The id in a text such as `the oldest is saga "…"` stays.
///
/// ```
/// use mainstay::status::Check;
/// use std::time::Duration;
///
/// let disk = Check::informative(async || tokio::fs::metadata(".").await)
///     .timeout(Duration::from_secs(3))?
///     .period(Duration::from_secs(30))?;
/// # Ok::<(), mainstay::ConfigError>(())
/// ```
pub struct Check {
    is_essential: bool,
    period: Duration,
    timeout: Duration,
    run: Run,
}

type Run =
    Arc<dyn Fn() -> Pin<Box<dyn Future<Output = Result<(), BoxError>> + Send>> + Send + Sync>;

const PERIOD: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(1);
const STARTING_PERIOD: Duration = Duration::from_secs(1);

impl Check {
    /// The instance is not ready while the check fails.
    ///
    /// Use it for a resource of this instance alone, such as a warm cache. If all instances share
    /// the dependency, all of them leave service together.
    ///
    /// Do not use it with `tokio::fs`, whose calls wait while all blocking threads are busy.
    pub fn essential<F, T, E>(check: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<T, E>> + Send + 'static,
        E: Into<BoxError>,
    {
        Self::new(true, check)
    }

    /// The status page shows if the check fails, and the instance stays ready.
    pub fn informative<F, T, E>(check: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<T, E>> + Send + 'static,
        E: Into<BoxError>,
    {
        Self::new(false, check)
    }

    /// Sets the time limit of one run of the check. Default: 1 s. Range: 1 ms to 1 day.
    ///
    /// # Errors
    /// If the limit is out of range.
    pub fn timeout(mut self, limit: Duration) -> Result<Self, ConfigError> {
        self.timeout = validate_duration("timeout", limit)?;
        Ok(self)
    }

    /// Sets the pause between two runs of the check. Each pause is up to a tenth shorter or longer,
    /// so that instances do not run their checks together. Default: 10 s. Range: 1 ms to 1 day.
    ///
    /// # Errors
    /// If the period is out of range.
    pub fn period(mut self, period: Duration) -> Result<Self, ConfigError> {
        self.period = validate_duration("period", period)?;
        Ok(self)
    }

    fn new<F, T, E>(is_essential: bool, check: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<T, E>> + Send + 'static,
        E: Into<BoxError>,
    {
        let run = move || {
            let result = check();
            Box::pin(async move { result.await.map(drop).map_err(Into::into) }) as _
        };
        Self {
            is_essential,
            period: PERIOD,
            timeout: TIMEOUT,
            run: Arc::new(run),
        }
    }
}

fn validate_duration(field: &'static str, value: Duration) -> Result<Duration, ConfigError> {
    let range = Duration::from_millis(1)..=Duration::from_hours(24);
    let error = || ConfigError::duration(field, value, "from 1 ms to 1 day");
    range.contains(&value).then_some(value).ok_or_else(error)
}

impl fmt::Debug for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Check")
            .field("is_essential", &self.is_essential)
            .field("period", &self.period)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}

/// A running check, and its results.
#[derive(Debug)]
pub(super) struct RunningCheck {
    pub(super) name: Text,
    pub(super) is_essential: bool,
    pub(super) results: Lock<RecentResults>,
}

impl RunningCheck {
    pub(super) fn new(name: &str, check: &Check) -> Self {
        Self {
            name: Text::new(name),
            is_essential: check.is_essential,
            results: Lock::new(RecentResults::new(
                check.period.saturating_add(check.timeout),
            )),
        }
    }
}

/// Runs a check on a timer until the future is dropped.
pub(super) async fn watch(check: Check, running: Arc<RunningCheck>) {
    let labels = Labels::new("check", running.name.as_str().into());
    let (rng, mut runs) = (Rng::thread(), JoinSet::new());
    loop {
        let result = run(&check, &mut runs).await;
        let error = result.as_ref().err().cloned();
        if running.results.lock().add(result, time::now()) {
            match error {
                None => event(
                    &labels,
                    "a health check passes",
                    format_args!("its last run succeeded"),
                ),
                Some(error) => event(
                    &labels,
                    "a health check fails",
                    format_args!("{}", error.as_str()),
                ),
            }
        }
        let is_starting = check.is_essential && !running.results.lock().has_passed();
        let period = if is_starting {
            check.period.min(STARTING_PERIOD)
        } else {
            check.period
        };
        sleep(rng.duration(period.mul_f32(0.9)..=period.mul_f32(1.1))).await;
    }
}

/// Runs a check once, in a task of its own: a panic ends only that task.
async fn run(check: &Check, runs: &mut JoinSet<Result<(), BoxError>>) -> Result<(), Text> {
    while runs.try_join_next().is_some() {}
    // The check's previous task has not ended, although it was aborted. Each further run would
    // block one more thread.
    if !runs.is_empty() {
        return Err(Text::new("an earlier run still blocks its thread"));
    }
    let run = Arc::clone(&check.run);
    runs.spawn(async move { run().await });
    match timeout(check.timeout, runs.join_next()).await {
        Ok(Some(Ok(result))) => result.map_err(|error| Text::of_error(&*error)),
        Ok(_) => Err(Text::new("the check panicked")),
        Err(_) => {
            runs.abort_all();
            let seconds = check.timeout.as_secs_f64();
            Err(Text::new(&format!("no result within {seconds} s")))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn check_does_not_run_while_an_earlier_run_blocks() {
        let check = Check::essential(|| ready(Ok::<_, BoxError>(())));
        let mut runs = JoinSet::new();
        assert_eq!(run(&check, &mut runs).await, Ok(()));
        runs.spawn(pending());
        let error = Text::new("an earlier run still blocks its thread");
        assert_eq!(run(&check, &mut runs).await, Err(error));
        assert_eq!(runs.len(), 1);
    }
}
