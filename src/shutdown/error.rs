//! The report of a shutdown that left work unfinished.

use std::error::Error as StdError;
use std::fmt;

use tower::BoxError;

use crate::telemetry::Cause;
use crate::value::Name;

/// A shutdown had to abort work or to give up on a key, or one of its tasks failed. The source is
/// the first failure.
pub struct ShutdownError {
    failed: Vec<(Name, BoxError)>,
    cut: Vec<Name>,
    cut_work: Vec<CutWork>,
    /// The sum for each entry of `cut_work`.
    cut_handlers: Vec<(Name, u32)>,
}

/// The requests of one stack or idempotency layer that had not ended in time.
#[derive(Debug)]
pub(super) struct CutWork {
    pub(super) name: Name,
    pub(super) handlers: u32,
    /// The keys that were being claimed or released, and have no running handler.
    pub(super) keys: u32,
}

impl ShutdownError {
    pub(super) fn new(
        failed: Vec<(Name, BoxError)>,
        cut: Vec<Name>,
        cut_work: Vec<CutWork>,
    ) -> Self {
        let sum = |it: &CutWork| (it.name.clone(), it.handlers.saturating_add(it.keys));
        Self {
            failed,
            cut,
            cut_handlers: cut_work.iter().map(sum).collect(),
            cut_work,
        }
    }

    /// Returns the tasks that failed or panicked, with their errors.
    pub fn failed(&self) -> &[(Name, BoxError)] {
        &self.failed
    }

    /// Returns the servers, workers and leaders that were aborted because they had not ended in
    /// time.
    pub fn cut(&self) -> &[Name] {
        &self.cut
    }

    /// Returns each stack or layer whose idempotency keys may stay claimed, with the number of
    /// those keys. Either the key's handler was cut, or the store has not accepted its result or
    /// its release. With `at_most_once`, a retry then gets `outcome_unknown`, even if nothing ran.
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
            .field("cut_work", &self.cut_work)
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
        let mut all: Vec<_> = failed.chain(cut).collect();
        for work in &self.cut_work {
            let name = &work.name;
            if let count @ 1.. = work.handlers {
                all.push(format!("keyed handlers of {name} were cut: {count}"));
            }
            if let count @ 1.. = work.keys {
                all.push(format!("keys of {name} were not released: {count}"));
            }
        }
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
