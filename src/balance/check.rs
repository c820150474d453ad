//! Active checks: their settings, and the task that runs them.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::mem::DropGuard;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::task::{JoinError, JoinSet};
use tokio::time::{sleep, timeout};
use tower::BoxError;

use crate::error::ConfigError;
use crate::telemetry::{Causes, Paths, warning, without_url_secrets};
use crate::time;

use super::check_results::CheckResult;
use super::pool::{Pool, Shared};
use super::task::BoxFuture;

type CheckFn<S> = Arc<dyn Fn(S) -> BoxFuture<Result<bool, BoxError>> + Send + Sync>;

/// Asks each endpoint regularly whether it is ready. Pass it to `active_check` of a balancer.
///
/// ```
/// use mainstay::balance::{ActiveCheck, Balance, BalanceConfig, Endpoint};
/// use tower::{BoxError, ServiceExt, service_fn, util::BoxCloneSyncService};
///
/// type Replica = BoxCloneSyncService<&'static str, bool, BoxError>;
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), BoxError> {
/// let replica = |name| {
///     Endpoint::new(name, Replica::new(service_fn(move |_| async move { Ok(name == "a") })))
/// };
/// let pool = Balance::new("stock", ["a", "b"].map(replica), BalanceConfig::default())?
///     .active_check(ActiveCheck::new(|replica: Replica| replica.oneshot("ready?")))?;
///
/// tokio::time::sleep(std::time::Duration::from_secs(1)).await;
/// assert_eq!(pool.handle().snapshot()[1].check_error(), Some("not ready"));
/// # Ok(())
/// # }
/// ```
///
/// | Event | Effect |
/// |---|---|
/// | the endpoint is not ready | it gets no calls and no probes; its calls in flight can finish |
/// | the ready endpoints keep failing, are full, or take three times as long for ten consecutive calls | those that are not ready get calls for 25 s, or until one fails there |
/// | [`threshold`](Self::threshold) consecutive errors, timeouts or panics | it gets no calls, except one at a time as a test, if the chosen endpoint is busy or has just failed |
/// | a call that began after the first of those errors succeeds | the errors are ignored, with a warning, until the checks pass again |
/// | a call fails instead | it gets no calls. It gets a probe only when the chosen endpoint is failing or overloaded |
/// | no call has succeeded since the balancer was idle, or over half of the endpoints are excluded by their checks | other calls wait for those tests, for at most twice the usual latency or 5 s, and once in 25 s. If one succeeds, all tested endpoints get calls |
/// | `threshold` consecutive passes | it returns with a slow start |
/// | no result yet | it gets calls, and does not count when the balancer decides whether all checks fail. Its first result counts at once |
/// | its calls fail and eject it | each probe waits until a check has passed |
/// | all endpoints fail their checks | the checks are ignored, with a warning |
/// | the runtime of the checks ends | their results are discarded; the next call restarts the checks |
#[must_use]
pub struct ActiveCheck<S> {
    check_fn: CheckFn<S>,
    interval: Duration,
    timeout: Duration,
    threshold: u32,
}

impl<S> ActiveCheck<S> {
    /// Creates a check from a closure. It gets a clone of an endpoint's service or URL, and returns
    /// whether the endpoint is ready.
    pub fn new<F, E>(check: impl Fn(S) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<bool, E>> + Send + 'static,
        E: Into<BoxError>,
    {
        let check_fn = move |endpoint| -> BoxFuture<_> {
            let result = check(endpoint);
            Box::pin(async { result.await.map_err(Into::into) })
        };
        Self {
            check_fn: Arc::new(check_fn),
            interval: Duration::from_secs(1),
            timeout: Duration::from_secs(2),
            threshold: 2,
        }
    }

    crate::settings::setters! {
        /// The time between two checks of an endpoint. They never overlap. Default: 1 s. Range:
        /// 10 ms to 1 h.
        pub const fn interval(interval: Duration);

        /// The longest wait for one check. Default: 2 s. Range: 10 ms to 1 h.
        pub const fn timeout(timeout: Duration);

        /// The number of consecutive errors that exclude an endpoint, and of consecutive passes
        /// that bring it back. The first result and "not ready" take effect at once. Default: 2.
        /// Range: at least 1.
        pub const fn threshold(results: u32);
    }

    fn validate(&self) -> Result<(), ConfigError> {
        for (field, value) in [("interval", self.interval), ("timeout", self.timeout)] {
            if !(Duration::from_millis(10)..=Duration::from_hours(1)).contains(&value) {
                return Err(ConfigError::duration(field, value, "from 10ms to 1h"));
            }
        }
        if self.threshold == 0 {
            return Err(ConfigError::new("threshold", 0, "at least 1"));
        }
        Ok(())
    }
}

impl<S: Clone + Send + 'static> ActiveCheck<S> {
    /// Installs this check in a pool, and starts it.
    pub(super) fn start(self, pool: &Arc<Pool<S>>) -> Result<(), ConfigError> {
        self.validate()?;
        if pool.checks.is_defined() {
            return Err(ConfigError::new("active_check", "set twice", "set once"));
        }
        let (check, weak) = (Arc::new(self), Arc::downgrade(pool));
        let shared = Arc::clone(&pool.shared);
        pool.checks.define(move || {
            Box::pin(Arc::clone(&check).run(Weak::clone(&weak), Arc::clone(&shared)))
        });
        pool.checks.start();
        Ok(())
    }

    async fn run(self: Arc<Self>, pool: Weak<Pool<S>>, shared: Arc<Shared>) {
        let set_running = |is_on| shared.change(|policy, now| policy.set_active_checks(is_on, now));
        set_running(true);
        // Once this task ends, nothing would update the results of the checks.
        let _running = DropGuard::new(false, set_running);
        // Each check has its own task, so that a hang or a panic does not delay the other checks.
        let (mut tasks, mut targets) = (JoinSet::new(), HashMap::new());
        while let Some(endpoints) = pool.upgrade().map(|pool| pool.endpoints()) {
            while let Some(ended) = tasks.try_join_next_with_id() {
                let task = ended
                    .as_ref()
                    .map_or_else(JoinError::id, |(task, ())| *task);
                if let (Some(target), Err(_)) = (targets.remove(&task), ended) {
                    self.record(&shared, target, CheckResult::Error("a panic".into()));
                }
            }
            let busy: HashSet<u32> = targets.values().map(|(id, _)| *id).collect();
            for (index, (id, endpoint)) in endpoints.into_iter().enumerate() {
                if !busy.contains(&id) {
                    let check =
                        Arc::clone(&self).check_once(endpoint, (id, index), Arc::clone(&shared));
                    targets.insert(tasks.spawn(check).id(), (id, index));
                }
            }
            sleep(self.interval).await;
        }
    }

    async fn check_once(self: Arc<Self>, endpoint: S, target: (u32, usize), shared: Arc<Shared>) {
        let check_result = match timeout(self.timeout, (self.check_fn)(endpoint)).await {
            Ok(Ok(true)) => CheckResult::Ready,
            Ok(Ok(false)) => CheckResult::NotReady,
            Ok(Err(error)) => {
                let text = Causes(&*error).to_string().replace(char::is_control, " ");
                CheckResult::Error(without_url_secrets(&text, Paths::Keep).into())
            }
            Err(_) => CheckResult::Error("timed out".into()),
        };
        self.record(&shared, target, check_result);
    }

    fn record(&self, shared: &Shared, (id, hint): (u32, usize), check_result: CheckResult) {
        let now = time::now();
        let mut state = shared.state.lock();
        let Some(index) = state.policy.find(id, hint) else {
            return;
        };
        let was_ignored = state.policy.ignores_checks;
        state
            .policy
            .record_check(index, check_result, self.threshold, now);
        let is_ignored = state.policy.ignores_checks;
        state.stats.each.get(index).inspect(|it| it.keep_alive());
        shared.unlock_and_log_changes(state);
        if is_ignored && !was_ignored {
            warning(
                shared.calls.labels(),
                "all checks fail",
                format_args!("they are ignored; the status page has their errors"),
            );
        }
    }
}

impl<S> fmt::Debug for ActiveCheck<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActiveCheck")
            .field("interval", &self.interval)
            .field("timeout", &self.timeout)
            .field("threshold", &self.threshold)
            .finish_non_exhaustive()
    }
}
