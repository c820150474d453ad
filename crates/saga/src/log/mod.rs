//! The contract of a log. You need this module only to write a log for another database.

mod conformance;
pub(crate) mod memory;

use std::fmt;
use std::time::Duration;

use futures_util::future::try_join_all;
use mainstay::ConfigError;
use serde::{Deserialize, Serialize};

use crate::error::BoxError;

pub use conformance::check;

/// The reason of a saga that a runner has released at its shutdown, and the beginning of the reason
/// of an undo that waits. Logs have them in their indexes, so they must never change.
pub(crate) const HANDED_OVER: &str = "handed over";
pub(crate) const UNDO: &str = "the undo ";

/// Stores one [`Record`] for each saga, with the time at which it is due.
///
/// Each operation is atomic, and durable when it returns. Only the log's own clock counts. An
/// operation that returned an error or was dropped may still take effect, also much later.
/// [`check`] tests an implementation.
///
/// **Keep rows out of the errors.** Their texts are logged, and
/// [`without_secrets`](mainstay::telemetry::without_secrets) does not remove personal data.
pub trait SagaLog: Send + Sync + 'static {
    /// The error of all operations.
    type Error: Into<BoxError> + Send;

    /// Stores the record unless its name and id exist. Returns the record that the log has now.
    fn create(
        &self,
        record: &Record,
        due_in: Duration,
    ) -> impl Future<Output = Result<Record, Self::Error>> + Send;

    /// Replaces the record, and gives it the revision `record.revision + 1`. Returns false and
    /// changes nothing unless the stored revision is that one or `record.revision`.
    ///
    /// So a call can be retried after a lost reply. A claim skips a revision, and therefore always
    /// rejects the former runner.
    fn save(
        &self,
        record: &Record,
        due_in: Duration,
    ) -> impl Future<Output = Result<bool, Self::Error>> + Send;

    /// Changes only the due time. Returns false unless the stored revision is `record.revision`.
    fn renew(
        &self,
        record: &Record,
        due_in: Duration,
    ) -> impl Future<Output = Result<bool, Self::Error>> + Send;

    /// Takes up to `limit` running records of this name and version that are due, the oldest
    /// first. Adds 2 to their revisions and 1 to their claims, and makes them due after `lease`.
    fn claim(
        &self,
        name: &str,
        version: u32,
        lease: Duration,
        limit: u32,
    ) -> impl Future<Output = Result<Vec<Record>, Self::Error>> + Send;

    /// Returns a record.
    fn get(
        &self,
        name: &str,
        id: &str,
    ) -> impl Future<Output = Result<Option<Record>, Self::Error>> + Send;

    /// Returns up to `limit` stuck records of all versions, the oldest first, with empty data.
    fn stuck(
        &self,
        name: &str,
        limit: u32,
    ) -> impl Future<Output = Result<Vec<Record>, Self::Error>> + Send;

    /// Measures the sagas of all versions that wait for an operator or a runner.
    fn backlog(&self, name: &str) -> impl Future<Output = Result<Backlog, Self::Error>> + Send;

    /// Removes up to `limit` done or undone records that were saved at least `retention` ago.
    /// Returns their number.
    fn clean_up(
        &self,
        name: &str,
        retention: Duration,
        limit: u32,
    ) -> impl Future<Output = Result<usize, Self::Error>> + Send;

    /// Does the same as [`claim`](Self::claim), among the records of one [lane](Record::lane).
    fn claim_lane(
        &self,
        name: &str,
        version: u32,
        lease: Duration,
        limit: u32,
        lane: Lane,
    ) -> impl Future<Output = Result<Vec<Record>, Self::Error>> + Send;

    /// Does the same as [`claim`](Self::claim), among these distinct ids and in their order.
    fn claim_ids(
        &self,
        name: &str,
        version: u32,
        lease: Duration,
        limit: u32,
        ids: &[String],
    ) -> impl Future<Output = Result<Vec<Record>, Self::Error>> + Send;

    /// Returns the records with these distinct ids, in any order. A running one needs no data.
    ///
    /// The default calls [`get`](Self::get) for each id.
    fn get_many(
        &self,
        name: &str,
        ids: &[String],
    ) -> impl Future<Output = Result<Vec<Record>, Self::Error>> + Send {
        async move {
            let found = try_join_all(ids.iter().map(|id| self.get(name, id))).await?;
            Ok(found.into_iter().flatten().collect())
        }
    }

    /// Replaces the record for an operator, makes it due, and adds 2 to its revision. Returns
    /// false and changes nothing unless the stored revision is `record.revision`.
    fn replace(&self, record: &Record) -> impl Future<Output = Result<bool, Self::Error>> + Send;

    /// Returns up to `limit` records of all versions with this status and an id above `after`, in
    /// the order of their ids.
    fn list(
        &self,
        name: &str,
        status: Status,
        after: &str,
        limit: u32,
    ) -> impl Future<Output = Result<Vec<Record>, Self::Error>> + Send;
}

/// A saga in the log. Its name, id, version and fingerprint never change.
#[derive(Clone, PartialEq, Eq)]
pub struct Record {
    /// The name of the [`Saga`](crate::Saga).
    pub name: String,
    /// The id, which is unique for the name.
    pub id: String,
    /// The version of the [`Saga`](crate::Saga).
    pub version: u32,
    /// A hash of the input.
    pub fingerprint: String,
    /// Begins at a random number, so that a runner recognises the record that it has created.
    pub revision: i64,
    /// The status.
    pub status: Status,
    /// The number of runners that may have begun the present attempt.
    pub claims: u32,
    /// The name of the present step, for operators.
    pub step: String,
    /// The reason why the saga waits, such as the last error, or an empty text. It may contain any
    /// character.
    pub reason: String,
    /// The progress and the state. The log does not read them.
    pub data: Vec<u8>,
    /// The time for which the record was due when it was claimed. Zero from other operations.
    pub overdue: Duration,
}

impl Record {
    /// Returns the lane of a running record, from its claims and its reason. A step that waits for
    /// a retry has none.
    pub fn lane(&self) -> Option<Lane> {
        match (self.reason.as_str(), self.claims) {
            (HANDED_OVER, _) | ("", 1..) => Some(Lane::Takeover),
            ("", 0) => Some(Lane::New),
            (reason, _) if reason.starts_with(UNDO) => Some(Lane::Undo),
            (_, 1..) => Some(Lane::FailingTakeover),
            (_, 0) => None,
        }
    }
}

/// Sagas that a runner claims apart from the others, so that a backlog does not delay them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Lane {
    /// The runner has stopped, or has handed the saga over.
    Takeover,
    /// The runner has stopped during the retry of a step.
    FailingTakeover,
    /// An undo waits for its next attempt.
    Undo,
    /// A step waits for its first attempt, or an operator has retried it alone.
    New,
}

/// Manual impl: the state must not appear in logs.
impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Record")
            .field("id", &self.id)
            .field("revision", &self.revision)
            .field("status", &self.status)
            .field("claims", &self.claims)
            .field("step", &self.step)
            .finish_non_exhaustive()
    }
}

/// The status of a [`Record`]. A log must store each one, so a new one is a breaking change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// The saga runs or is being undone, or waits for its next attempt.
    Running,
    /// The saga waits for an operator.
    Stuck,
    /// All steps have succeeded.
    Done,
    /// No step has an effect.
    Undone,
}

/// The sagas of one name that wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The number of stuck sagas.
    pub stuck: u64,
    /// The longest time for which a running saga has been due, or zero.
    pub overdue: Duration,
}

/// Checks the name of a saga, a step or a participant.
///
/// # Errors
/// Returns an error unless the name has 1 to 63 ASCII letters, digits, `_`, `.` and `-`.
pub fn check_name(field: &'static str, name: &str) -> Result<(), ConfigError> {
    let is_invalid = |letter: char| !letter.is_ascii_alphanumeric() && !"_.-".contains(letter);
    if name.is_empty() || name.len() > 63 || name.contains(is_invalid) {
        let allowed = "1 to 63 ASCII letters, digits, `_`, `.` and `-`";
        return Err(ConfigError::new(field, name.escape_debug(), allowed));
    }
    Ok(())
}
