//! The report of a shutdown that left work unfinished.

use std::error::Error as StdError;
use std::fmt;

use tower::BoxError;

use crate::telemetry::Cause;
use crate::value::Name;

/// A shutdown had to abort work, or one of its tasks failed. The source is the first failure.
pub struct ShutdownError {
    pub(super) failed: Vec<(Name, BoxError)>,
    pub(super) cut: Vec<Name>,
    pub(super) cut_handlers: Vec<(Name, u32)>,
}

impl ShutdownError {
    /// Returns the tasks that failed or panicked, with their errors.
    pub fn failed(&self) -> &[(Name, BoxError)] {
        &self.failed
    }

    /// Returns the servers, workers and leaders that were aborted because they had not ended in
    /// time.
    pub fn cut(&self) -> &[Name] {
        &self.cut
    }

    /// Returns each stack or layer whose requests with an idempotency key had not ended in time,
    /// with the number of those requests. Their outcome is unknown.
    pub fn cut_handlers(&self) -> &[(Name, u32)] {
        &self.cut_handlers
    }

    pub(super) fn is_empty(&self) -> bool {
        self.failed.is_empty() && self.cut.is_empty() && self.cut_handlers.is_empty()
    }
}

/// Shows the failures without secrets, because a `main` that returns this error prints it.
impl fmt::Debug for ShutdownError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failed = self.failed.iter();
        let failed = failed.map(|(name, error)| (name, Cause::Error(&**error).to_string()));
        f.debug_struct("ShutdownError")
            .field("failed", &failed.collect::<Vec<_>>())
            .field("cut", &self.cut)
            .field("cut_handlers", &self.cut_handlers)
            .finish()
    }
}

impl fmt::Display for ShutdownError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failed = self.failed.iter().map(|(name, error)| {
            // The errors of the user's tasks are left out, because they can contain secrets.
            match error.downcast_ref::<SecondJob>() {
                Some(second_job) => format!("{name} failed ({second_job})"),
                None => format!("{name} failed"),
            }
        });
        let cut = self.cut.iter().map(|name| format!("{name} was cut"));
        let handlers = self.cut_handlers.iter();
        let handlers =
            handlers.map(|(name, count)| format!("keyed handlers of {name} were cut: {count}"));
        let all: Vec<_> = failed.chain(cut).chain(handlers).collect();
        write!(f, "the shutdown was not clean: {}", all.join(", "))
    }
}

impl StdError for ShutdownError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        let (_, error) = self.failed.first()?;
        Some(&**error)
    }
}

/// The failure of a second job for the same election, which could never run beside the first.
#[derive(Debug)]
pub(super) struct SecondJob;

impl fmt::Display for SecondJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "an election of this name has a job already; combine the jobs with `tokio::join!`, or \
             give each job an election with its own name",
        )
    }
}

impl StdError for SecondJob {}
