//! The methods with which an operator finds and resolves sagas.

use std::time::Duration;

use futures_util::future::try_join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::command::{self, Command};
use crate::error::shorten;
use crate::log::{Record, SagaLog, Status};
use crate::policy::Write;
use crate::progress::{State, encode};
use crate::runner::check_id;
use crate::worker::Worker;
use crate::{Cause, Error, Revision, Runner, SagaInfo, telemetry};

/// The number of sagas that `retry_all` reads and writes at once.
const PAGE: u32 = 64;
/// The reason that `retry_all` stores. It puts a saga in no lane, so it delays no staged sagas.
const RETRIED: &str = "retried with all stuck sagas";

/// The outcome that an operator has brought about by hand, for [`Runner::settle`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Settled<T> {
    /// All steps have their effect. This has the last state.
    Done(T),
    /// No step has an effect. This has the reason.
    Undone(String),
}

/// The calls for operators work on any replica, also without [`run`](Self::run). The page of the
/// crate has a [runbook](crate#stuck-sagas).
///
/// A call that takes a [`Revision`] applies to a saga that is stuck or waits for its next attempt.
/// It returns false and does nothing if the saga has changed since. So it is safe to call it again,
/// also after [`Error::Log`].
impl<T: Serialize + DeserializeOwned + 'static, L: SagaLog> Runner<T, L> {
    /// Returns a saga of any version as it is now.
    ///
    /// # Errors
    /// Returns [`Error::InvalidId`], [`Error::NotFound`] or [`Error::Log`].
    pub async fn inspect(&self, id: &str) -> Result<SagaInfo, Error> {
        self.record(id).await.map(SagaInfo::new)
    }

    /// Returns up to `limit` sagas of all versions that have this status, in the order of their
    /// ids. For the next page, pass the last id as `after`.
    ///
    /// # Errors
    /// Returns [`Error::InvalidId`] or [`Error::Log`].
    pub async fn list(
        &self,
        status: Status,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Vec<SagaInfo>, Error> {
        after.map(check_id).transpose()?;
        let page = self.page(status, after.unwrap_or_default(), limit).await?;
        Ok(page.into_iter().map(SagaInfo::new).collect())
    }

    /// Returns the ids and causes of up to `limit` stuck sagas of all versions, the oldest first.
    ///
    /// # Errors
    /// Returns [`Error::Log`].
    pub async fn stuck(&self, limit: u32) -> Result<Vec<(String, Cause)>, Error> {
        let worker = &self.worker;
        let stuck = worker.call("stuck", worker.log.stuck(&worker.name, limit));
        let describe = |record: Record| {
            let (step, reason) = (record.step, record.reason);
            (record.id, Cause { step, reason })
        };
        Ok(stuck.await?.into_iter().map(describe).collect())
    }

    /// Tries the step or the undo of a stuck saga again, with a new time for its retries. Returns
    /// false if the saga is not stuck.
    ///
    /// **Retry only while the participants keep their keys.** After that, a resent step runs again,
    /// so look its key up instead.
    ///
    /// # Errors
    /// As [`inspect`](Self::inspect).
    pub async fn retry(&self, id: &str) -> Result<bool, Error> {
        self.retry_record(self.record(id).await?, "").await
    }

    /// [Retries](Self::retry) each stuck saga of all versions once, and returns their number.
    ///
    /// # Errors
    /// Returns [`Error::Log`]. Some sagas may have been retried.
    pub async fn retry_all(&self) -> Result<usize, Error> {
        let (mut after, mut retried) = (String::new(), 0_usize);
        loop {
            let page = self.page(Status::Stuck, &after, PAGE).await?;
            let Some(last) = page.last() else {
                return Ok(retried);
            };
            after.clone_from(&last.id);
            let writes = page
                .into_iter()
                .map(|record| self.retry_record(record, RETRIED));
            let accepted = try_join_all(writes).await?.into_iter().filter(|is| *is);
            retried = retried.saturating_add(accepted.count());
        }
    }

    /// Asserts that the present step **has happened**, and returned `state`. The saga continues
    /// with the next step. If the saga is being undone, the step's undo runs with this state.
    ///
    /// # Errors
    /// As [`confirm_no_effect`](Self::confirm_no_effect), and [`Error::State`].
    pub async fn confirm_happened(
        &self,
        id: &str,
        revision: Revision,
        state: T,
    ) -> Result<bool, Error> {
        let command = Command::Happened(self.encode(&state)?);
        self.apply_command(id, revision, command).await
    }

    /// Asserts that the present step **has no effect, now or later**: it never happened, or you
    /// have undone it. The earlier steps are undone. After a [`then`](crate::Saga::then) step has
    /// succeeded, that is impossible, and the step is tried again.
    ///
    /// # Errors
    /// As [`inspect`](Self::inspect). Returns [`Error::NotAllowed`] if the saga has ended, is in
    /// an attempt, has another version than this runner, or cannot be read.
    pub async fn confirm_no_effect(&self, id: &str, revision: Revision) -> Result<bool, Error> {
        self.apply_command(id, revision, Command::NoEffect).await
    }

    /// Undoes the present step and the earlier ones. It asserts nothing.
    ///
    /// # Errors
    /// As [`confirm_no_effect`](Self::confirm_no_effect). Also returns [`Error::NotAllowed`] at a
    /// [`then`](crate::Saga::then) step, which may have happened.
    pub async fn undo(&self, id: &str, revision: Revision) -> Result<bool, Error> {
        self.apply_command(id, revision, Command::Undo).await
    }

    /// Asserts that you have **settled the whole saga by hand**, and ends it without another call.
    /// The saga may have any version, and need not be readable. Its runner may have died in an
    /// attempt, if the lease has ended.
    ///
    /// # Errors
    /// As [`inspect`](Self::inspect), and [`Error::State`]. Returns [`Error::NotAllowed`] if the
    /// saga has ended, or is in an attempt of a runner that holds its lease.
    pub async fn settle(
        &self,
        id: &str,
        revision: Revision,
        outcome: Settled<T>,
    ) -> Result<bool, Error> {
        let command = match outcome {
            Settled::Done(state) => Command::SettleDone(self.encode(&state)?),
            Settled::Undone(reason) => Command::SettleUndone(shorten(&reason)),
        };
        self.apply_command(id, revision, command).await
    }

    async fn record(&self, id: &str) -> Result<Record, Error> {
        check_id(id)?;
        let worker = &self.worker;
        let found = worker.call_with_retries("get", || worker.log.get(&worker.name, id));
        found.await?.ok_or(Error::NotFound)
    }

    async fn page(&self, status: Status, after: &str, limit: u32) -> Result<Vec<Record>, Error> {
        let worker = &self.worker;
        let page = worker.log.list(&worker.name, status, after, limit);
        worker.call("list", page).await
    }

    fn encode(&self, state: &T) -> Result<State, Error> {
        encode(state, self.worker.policy.config.max_state_bytes).map_err(Error::State)
    }

    /// Retries a stuck saga. It waits with `reason`, unless it has a reason of its own.
    async fn retry_record(&self, record: Record, reason: &str) -> Result<bool, Error> {
        let Some(mut write) = command::retry(record) else {
            return Ok(false);
        };
        if write.record.reason.is_empty() {
            reason.clone_into(&mut write.record.reason);
        }
        self.replace("retry", write).await
    }

    async fn apply_command(
        &self,
        id: &str,
        revision: Revision,
        command: Command,
    ) -> Result<bool, Error> {
        let (mut record, name) = (self.record(id).await?, command.name());
        if record.revision != revision.0 {
            return Ok(false);
        }
        let is_in_attempt = record.status == Status::Running && record.claims > 0;
        if is_in_attempt && matches!(command, Command::SettleDone(_) | Command::SettleUndone(_)) {
            record = self.take_abandoned(&record).await?.unwrap_or(record);
        }
        let write = self
            .worker
            .policy
            .apply_command(record, self.worker.version, command);
        self.replace(name, write.map_err(Error::NotAllowed)?).await
    }

    /// Returns the saga with its claim count reset, if its lease has expired. Only a claim can show
    /// that, because only the log's clock counts. The claim has a lease of zero, so it delays no
    /// runner.
    async fn take_abandoned(&self, seen: &Record) -> Result<Option<Record>, Error> {
        let Worker { log, name, .. } = &*self.worker;
        let ids = std::slice::from_ref(&seen.id);
        let claim = log.claim_ids(name, seen.version, Duration::ZERO, 1, ids);
        let Some(mut claimed) = self.worker.call("claim", claim).await?.pop() else {
            return Ok(None);
        };
        if claimed.revision == seen.revision.saturating_add(2) {
            claimed.claims = 0;
            return Ok(Some(claimed));
        }
        // The saga has changed. The claim must not count as a takeover.
        claimed.claims = claimed.claims.saturating_sub(1);
        let release = log.save(&claimed, Duration::ZERO);
        self.worker.call("save", release).await?;
        Ok(None)
    }

    /// Sends the write only once. After a lost reply, a retry would be rejected, and return false.
    async fn replace(&self, command: &str, write: Write) -> Result<bool, Error> {
        let replace = self.worker.log.replace(&write.record);
        let is_accepted = self.worker.call("replace", replace).await?;
        if is_accepted {
            telemetry::command_applied(command, &write.record);
            self.worker.saved(&write);
            self.worker.due.notify_one();
            self.worker.stuck.notify_one();
        }
        Ok(is_accepted)
    }
}
