//! Checks of dependencies, and the timer that runs them.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tower::BoxError;

use crate::sync::Lock;
use crate::telemetry::{Scope, event};
use crate::time;
use crate::value::Rng;

use super::results::Results;
use super::text::Text;

/// A check of a dependency, for [`Health::check`](super::Health::check).
///
/// It runs at once and then every 10 s, never for a request. It fails if it returns an error,
/// panics or takes longer than 1 s. It changes the health only after two equal results of three.
///
/// The status page shows the text of the error, but no user, password or query of a URL in it.
pub struct Check {
    pub(super) is_essential: bool,
    run: Run,
}

type Run =
    Arc<dyn Fn() -> Pin<Box<dyn Future<Output = Result<(), BoxError>> + Send>> + Send + Sync>;

const INTERVAL: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(1);

impl Check {
    /// The instance is not ready while the check fails.
    ///
    /// Use it for a resource of this instance alone, such as a local file or a warm cache. If all
    /// instances share the dependency, all of them leave service together.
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
            run: Arc::new(run),
        }
    }
}

impl fmt::Debug for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Check")
            .field("is_essential", &self.is_essential)
            .finish_non_exhaustive()
    }
}

/// A check that runs, and its results.
#[derive(Debug)]
pub(super) struct Watched {
    pub(super) name: Text,
    pub(super) is_essential: bool,
    pub(super) results: Lock<Results>,
}

/// Runs a check on a timer until the future is dropped.
pub(super) async fn watch(check: Check, watched: Arc<Watched>) {
    let scope = Scope::new("check", watched.name.as_str().into());
    let (rng, mut runs) = (Rng::thread(), JoinSet::new());
    loop {
        let result = run(&check.run, &mut runs).await;
        let error = result.as_ref().err().cloned();
        if watched.results.lock().add(result, time::now()) {
            match error {
                None => event(&scope, "check passes", format_args!("")),
                Some(error) => event(&scope, "check fails", format_args!("{}", error.as_str())),
            }
        }
        sleep(rng.duration(INTERVAL.mul_f32(0.9)..=INTERVAL.mul_f32(1.1))).await;
    }
}

/// Runs a check once, in a task of its own: a panic ends only that task.
async fn run(check: &Run, runs: &mut JoinSet<Result<(), BoxError>>) -> Result<(), Text> {
    while runs.try_join_next().is_some() {}
    // Each further run would block one more thread.
    if !runs.is_empty() {
        return Err(Text::new("an earlier run still blocks its thread"));
    }
    let check = Arc::clone(check);
    runs.spawn(async move { check().await });
    match timeout(TIMEOUT, runs.join_next()).await {
        Ok(Some(Ok(result))) => result.map_err(|error| Text::new(&with_causes(&*error))),
        Ok(_) => Err(Text::new("the check panicked")),
        Err(_) => {
            runs.abort_all();
            Err(Text::new("no result within 1 s"))
        }
    }
}

/// The texts of an error and of its causes.
fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    let texts: Vec<_> = causes.map(ToString::to_string).collect();
    texts.join(": ")
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn check_does_not_run_while_an_earlier_run_blocks() {
        let check = Check::essential(|| ready(Ok::<_, BoxError>(())));
        let mut runs = JoinSet::new();
        assert_eq!(run(&check.run, &mut runs).await, Ok(()));
        runs.spawn(pending());
        let error = Text::new("an earlier run still blocks its thread");
        assert_eq!(run(&check.run, &mut runs).await, Err(error));
        assert_eq!(runs.len(), 1);
    }

    #[derive(Debug)]
    struct Unreachable(std::io::Error);

    impl fmt::Display for Unreachable {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("cannot reach the database")
        }
    }

    impl std::error::Error for Unreachable {
        fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
            Some(&self.0)
        }
    }

    #[test]
    fn error_has_the_texts_of_its_causes() {
        let error = Unreachable(std::io::Error::other("connection refused"));
        let text = "cannot reach the database: connection refused";
        assert_eq!(with_causes(&error), text);
    }
}
