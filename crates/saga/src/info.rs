//! A saga as an operator sees it.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::Cause;
use crate::log::{Record, Status};
use crate::progress::{Progress, State, hash};

/// A saga at one moment, from [`Runner::inspect`](crate::Runner::inspect) or
/// [`Runner::list`](crate::Runner::list). Its serialized form includes the state; `Debug` does not.
#[derive(Clone, Serialize)]
pub struct SagaInfo {
    id: String,
    version: u32,
    revision: Revision,
    status: Status,
    step: String,
    key: String,
    reason: String,
    undoing: Option<Cause>,
    state: Option<State>,
}

/// Identifies one moment of a saga. Every attempt and every action of an operator changes it.
///
/// It is serialized as a text, because JavaScript would round the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Revision(pub(crate) i64);

impl SagaInfo {
    pub(crate) fn new(record: Record) -> Self {
        let progress = Progress::read(&record.data).ok();
        let (undoing, state) = progress.map(|read| (read.undoing, read.state)).unzip();
        Self {
            key: hash(&[&record.name, &record.id, &record.step]),
            id: record.id,
            version: record.version,
            revision: Revision(record.revision),
            status: record.status,
            step: record.step,
            reason: record.reason,
            undoing: undoing.flatten(),
            state,
        }
    }

    /// Returns the id. It is also the cursor of [`Runner::list`](crate::Runner::list).
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the version of the [`Saga`](crate::Saga).
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Returns the revision, for an action that must apply only to the saga as it is now.
    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the status.
    pub const fn status(&self) -> Status {
        self.status
    }

    /// Returns the name of the step that runs or is undone next.
    pub fn step(&self) -> &str {
        &self.step
    }

    /// Returns the [key](crate::StepContext::key) under which the participant has that step.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the reason why the saga waits or is stuck, or an empty text.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Returns the cause if the saga is being undone or was undone.
    pub const fn undoing(&self) -> Option<&Cause> {
        self.undoing.as_ref()
    }

    /// Returns the state as JSON, or `None` if the stored progress cannot be read.
    pub fn state_json(&self) -> Option<&str> {
        self.state.as_ref().map(|state| state.get())
    }
}

/// Manual impl: the state must not appear in logs.
impl fmt::Debug for SagaInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SagaInfo")
            .field("id", &self.id)
            .field("version", &self.version)
            .field("revision", &self.revision)
            .field("status", &self.status)
            .field("step", &self.step)
            .field("reason", &self.reason)
            .field("undoing", &self.undoing)
            .finish_non_exhaustive()
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Revision {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        text.parse().map(Self)
    }
}

impl Serialize for Revision {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Revision {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(de::Error::custom)
    }
}
