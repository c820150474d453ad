//! The errors of steps and of the runner.

use std::error::Error as StdError;
use std::time::Duration;
use std::{fmt, iter};

use mainstay::telemetry::without_secrets;
use serde::{Deserialize, Serialize};

use crate::policy::Outcome;

pub(crate) type BoxError = Box<dyn StdError + Send + Sync>;

/// The error of a step or an undo.
///
/// `?` converts any error into it. The outcome of the attempt is then unknown, and it is retried.
/// The text of the error is stored and logged, up to 1,000 characters.
#[derive(Debug)]
pub struct StepError(pub(crate) Outcome);

impl StepError {
    /// Declines the step, so that the saga is undone. Return it only if **this attempt** has no
    /// effect, now or later. If an earlier attempt had an unknown outcome, the step's own undo
    /// runs too.
    pub fn declined(reason: impl fmt::Display) -> Self {
        Self(Outcome::Declined(shorten(&reason.to_string())))
    }

    /// Declines the step. Return it only if **no attempt** with this key has an effect, now or
    /// later. A participant can promise that after its barrier has closed the key.
    pub fn declined_for_good(reason: impl fmt::Display) -> Self {
        Self(Outcome::DeclinedForGood(shorten(&reason.to_string())))
    }
}

impl<E: Into<BoxError>> From<E> for StepError {
    fn from(error: E) -> Self {
        Self(Outcome::Unknown(text(&*error.into())))
    }
}

/// The reason why a saga was undone or is stuck.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    pub(crate) step: String,
    pub(crate) reason: String,
}

impl Cause {
    /// Returns the name of the step.
    pub fn step(&self) -> &str {
        &self.step
    }

    /// Returns the reason of the decline, or the text of the last error.
    pub fn reason(&self) -> &str {
        &self.reason
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.step, self.reason)
    }
}

/// The error of a [`Runner`](crate::Runner).
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// The log failed. The operation may still have taken effect, and it is safe to retry.
    Log(BoxError),
    /// The id is not 1 to 255 printable ASCII characters. This has its first 300 characters.
    InvalidId(String),
    /// The state is too large, or cannot be written or read as JSON.
    State(String),
    /// A saga with this id was started with another input. That saga runs or has run.
    OtherInput,
    /// The log has no saga with this id. It never started, or its retention has ended.
    NotFound,
    /// Sagas are stuck. Only [`Runner::check`](crate::Runner::check) returns this.
    Stuck {
        /// The number of stuck sagas.
        count: u64,
        /// The id of the oldest.
        id: String,
        /// The cause of the oldest.
        cause: Cause,
    },
    /// A saga has waited for a runner for this time. Only [`Runner::check`](crate::Runner::check)
    /// returns this.
    Overdue(Duration),
    /// This runner has given up a saga, and the step has not succeeded since. Only
    /// [`Runner::check`](crate::Runner::check) returns this.
    #[non_exhaustive]
    GivenUp {
        /// The id of the last such saga.
        id: String,
        /// The step and its last error.
        cause: Cause,
    },
    /// An undo or a [`then`](crate::Saga::then) step keeps failing, so its saga is half done. It is
    /// still retried. Only [`Runner::check`](crate::Runner::check) returns this.
    #[non_exhaustive]
    Failing {
        /// The id of one such saga.
        id: String,
        /// The step and its last error.
        cause: Cause,
    },
    /// The call of an operator does not apply to this saga or this log. This has the reason.
    NotAllowed(String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(_) => f.write_str("the log of the sagas failed"),
            Self::InvalidId(id) => {
                write!(
                    f,
                    "the id is {id:?}; use 1 to 255 printable ASCII characters"
                )
            }
            Self::State(reason) | Self::NotAllowed(reason) => f.write_str(reason),
            Self::OtherInput => f.write_str("a saga with this id was started with another input"),
            Self::NotFound => f.write_str("there is no saga with this id"),
            Self::Stuck { count, id, cause } => {
                let id = shown(id);
                write!(f, "stuck sagas: {count}; the oldest is {id}, at {cause}")
            }
            Self::GivenUp { id, cause } => {
                let id = shown(id);
                write!(f, "sagas are given up; the last is {id}, at {cause}")
            }
            Self::Failing { id, cause } => {
                let id = shown(id);
                write!(f, "half-done sagas keep failing; one is {id}, at {cause}")
            }
            Self::Overdue(time) => write!(
                f,
                "a saga has been due for {} s; start a runner of its version, or more runners",
                time.as_secs()
            ),
        }
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self {
            Self::Log(source) => Some(&**source),
            _ => None,
        }
    }
}

/// Returns an id in a form that the status page does not remove as a secret.
fn shown(id: &str) -> String {
    if without_secrets(id) == id {
        id.to_owned()
    } else {
        format!("saga \"{id}\"")
    }
}

/// Returns the text of an error and of its causes.
pub(crate) fn text(error: &(dyn StdError + 'static)) -> String {
    let causes = iter::successors(Some(error), |error| (*error).source());
    let mut texts: Vec<_> = causes.take(20).map(ToString::to_string).collect();
    // A `CallError` has the text of its source.
    texts.dedup();
    shorten(&texts.join(": "))
}

pub(crate) fn shorten(text: &str) -> String {
    text.chars().take(1000).collect()
}
