//! Carries out the decisions for one saga, while this runner holds its lease.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use mainstay::{Deadline, Rng};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{Instrument as _, Span};

use crate::error::text;
use crate::log::{Record, SagaLog};
use crate::policy::{Attempt, Outcome, Write};
use crate::progress::hash;
use crate::saga::Step;
use crate::slots::Slot;
use crate::worker::{Phase, Worker, jitter};
use crate::{Error, StepContext, telemetry};

/// The first pause before an operation of the log is retried.
const PAUSE: Duration = Duration::from_millis(100);

/// The time between the retries of all sagas in an outage of the log. A quiet runner then sends
/// a failing log no more operations than a healthy one (`tests/saga/outages.rs`).
const RETRY_SPACING: Duration = Duration::from_millis(125);
/// A saga with more claims than this is a suspect: it may be the one that crashes its runners.
const SUSPECT_CLAIMS: u32 = 3;

impl<L: SagaLog> Worker<L> {
    /// Runs attempts until the saga ends, waits or is lost. Returns its record if this runner has
    /// saved the last one. The lease began no earlier than `since`.
    pub(crate) async fn execute(
        self: Arc<Self>,
        record: Record,
        since: Instant,
        _slot: Slot,
    ) -> Option<Record> {
        let mut phase = self.phase.subscribe();
        tokio::select! {
            biased;
            _ = phase.wait_for(|phase| *phase == Phase::Stopped) => None,
            record = self.attempts(record, since) => record,
        }
    }

    /// Runs an operation of the log up to three times, so that a lost reply does not make the saga
    /// wait for its lease to expire. In an outage of the log, it runs once.
    pub(crate) async fn call_with_retries<T, F>(
        &self,
        operation: &'static str,
        call: impl Fn() -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, L::Error>>,
    {
        for _ in 0..2 {
            if self.is_in_outage(operation) {
                break;
            }
            if let Ok(value) = self.call(operation, call()).await {
                return Ok(value);
            }
            sleep(jitter(PAUSE)).await;
        }
        self.call(operation, call()).await
    }

    async fn attempts(&self, mut record: Record, mut since: Instant) -> Option<Record> {
        loop {
            let mut write = match self.policy.begin(record) {
                Ok(mut attempt) => {
                    let mut _turn = None;
                    if attempt.record.claims > SUSPECT_CLAIMS {
                        let (turn, renewed) =
                            self.wait_for_suspect_lock(&mut attempt.record).await?;
                        (_turn, since) = (Some(turn), renewed);
                    }
                    let began = Instant::now();
                    let outcome = tokio::select! {
                        biased;
                        () = self.keep_lease(&attempt.record, since) => return None,
                        outcome = self.attempt(&attempt) => outcome,
                    };
                    let random = Rng::thread().bits();
                    self.policy.end(attempt, outcome, began.elapsed(), random)
                }
                Err(stuck) => *stuck,
            };
            if !self.is_working() {
                write.release();
            }
            since = self.save(&write).await?;
            self.saved(&write);
            let is_held = write.is_held();
            record = write.accepted();
            if !is_held {
                return Some(record);
            }
        }
    }

    /// Waits until no other suspect runs. Returns the lock's guard, and the start of the new lease.
    ///
    /// The claim does not count during the wait, so a crash counts only for the running suspect.
    /// After one lease without the lock, the saga is due again, and its slot goes to other work.
    async fn wait_for_suspect_lock(
        &self,
        record: &mut Record,
    ) -> Option<(OwnedMutexGuard<()>, Instant)> {
        let (claims, mut phase) = (record.claims, self.phase.subscribe());
        self.set_claims(record, claims.saturating_sub(1)).await?;
        let turn = tokio::select! {
            biased;
            _ = phase.wait_for(|phase| *phase != Phase::Working) => None,
            turn = timeout(self.policy.config.lease, suspects().lock_owned()) => turn.ok(),
        };
        let Some(turn) = turn else {
            let release = self.log.renew(record, Duration::ZERO);
            self.call("renew", release).await.ok();
            return None;
        };
        Some((turn, self.set_claims(record, claims).await?))
    }

    async fn set_claims(&self, record: &mut Record, claims: u32) -> Option<Instant> {
        record.claims = claims;
        let write = Write::new(record.clone(), self.policy.config.lease);
        let since = self.save(&write).await?;
        *record = write.accepted();
        Some(since)
    }

    async fn attempt(&self, attempt: &Attempt) -> Outcome {
        let Some(step) = self.steps.get(attempt.step) else {
            unreachable!("the policy has checked the steps");
        };
        let span = telemetry::span(attempt, &step.name);
        let outcome = self.call_step(attempt, step, span.clone()).await;
        telemetry::attempted(&span, &outcome);
        if matches!(outcome, Outcome::Ran(_)) {
            self.given_up
                .lock()
                .take_if(|last| last.cause.step == step.name);
        }
        outcome
    }

    /// Calls the step or its undo in a task of its own, so that a panic ends only the attempt.
    async fn call_step(&self, attempt: &Attempt, step: &Step, span: Span) -> Outcome {
        let (record, config) = (&attempt.record, &self.policy.config);
        let action = match (&attempt.progress.undoing, &step.undo) {
            (None, _) => Arc::clone(&step.run),
            (Some(_), Some(undo)) => Arc::clone(undo),
            (Some(_), None) => unreachable!("the policy undoes only steps with an undo"),
        };
        let context = StepContext {
            id: record.id.clone(),
            key: hash(&[&record.name, &record.id, &step.name]),
        };
        let state = attempt.progress.state.clone();
        let (limit, max_bytes) = (config.step_timeout, config.max_state_bytes);
        let call = async move { action(context, state, max_bytes).await };
        // Dropping the set ends the task.
        let mut task = JoinSet::new();
        let call = Deadline::within(limit).scope(call);
        match attempt.progress.trace() {
            Some(trace) => task.spawn(trace.in_span(span, call)),
            None => task.spawn(call.instrument(span)),
        };
        match timeout(limit, task.join_next()).await {
            Ok(Some(Ok(outcome))) => outcome,
            Ok(Some(Err(panic))) => Outcome::Unknown(text(&panic)),
            Ok(None) | Err(_) => Outcome::Unknown(format!("no result within {limit:?}")),
        }
    }

    /// Renews the lease, and returns when another runner may have the saga.
    async fn keep_lease(&self, record: &Record, mut since: Instant) {
        let lease = self.policy.config.lease;
        let renew = async |since: Instant| {
            sleep(lease.div_f64(3.0).saturating_sub(since.elapsed())).await;
            self.retry_write("renew", || self.log.renew(record, lease))
                .await
        };
        while let Some(left) = lease.checked_sub(since.elapsed()) {
            match timeout(left, renew(since)).await {
                Ok(Some(renewed)) => since = renewed,
                Ok(None) | Err(_) => return,
            }
        }
    }

    /// Saves a record. Gives up after one lease, because the saga is then due again anyway.
    async fn save(&self, write: &Write) -> Option<Instant> {
        let saved = self.retry_write("save", || self.log.save(&write.record, write.due_in));
        timeout(self.policy.config.lease, saved).await.ok()?
    }

    /// Retries a write until the log accepts or rejects it. Returns the time at which the accepted
    /// attempt was sent, or `None` after a rejection.
    async fn retry_write<F>(
        &self,
        operation: &'static str,
        write: impl Fn() -> F,
    ) -> Option<Instant>
    where
        F: Future<Output = Result<bool, L::Error>>,
    {
        let (mut pause, longest) = (PAUSE, self.policy.config.lease.div_f64(10.0));
        loop {
            let sent = Instant::now();
            if let Ok(is_accepted) = self.call(operation, write()).await {
                return is_accepted.then_some(sent);
            }
            sleep(jitter(pause)).await;
            pause = pause.saturating_mul(2).min(longest);
            self.throttle_retries(operation).await;
        }
    }

    /// In an outage of the log, lets the retries of all sagas pass one at a time.
    async fn throttle_retries(&self, operation: &str) {
        if self.is_in_outage(operation) {
            let _turn = self.retry_lock.lock().await;
            if self.is_in_outage(operation) {
                sleep(RETRY_SPACING).await;
            }
        }
    }
}

/// Returns the lock that a running suspect holds. Runners of all names share it, because a crash
/// ends them all. A single-threaded runtime has its own, so tests with paused clocks do not
/// interact.
fn suspects() -> Arc<Mutex<()>> {
    static OF_PROCESS: LazyLock<Arc<Mutex<()>>> = LazyLock::new(Arc::default);
    thread_local!(static OF_THREAD: Arc<Mutex<()>> = Arc::default());
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::CurrentThread => OF_THREAD.with(Arc::clone),
        _ => Arc::clone(&OF_PROCESS),
    }
}
