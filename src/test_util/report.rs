//! The report of a suite that checks an implementation of a trait.

use std::error::Error as StdError;
use std::fmt;

/// The cases of a suite that an implementation failed.
#[derive(Clone, Debug)]
pub struct Report {
    failures: Vec<Failure>,
    cases: usize,
}

/// A failed case, and its first step with an unexpected response.
#[derive(Clone, Debug)]
pub struct Failure {
    case: &'static str,
    step: Step,
}

/// A step with an unexpected response.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub(crate) what: String,
    pub(crate) expected: String,
    pub(crate) found: String,
}

impl Report {
    pub(crate) const fn empty() -> Self {
        Self {
            failures: Vec::new(),
            cases: 0,
        }
    }

    pub(crate) fn record(&mut self, case: &'static str, result: Result<(), Step>) {
        self.cases = self.cases.saturating_add(1);
        if let Err(step) = result {
            self.failures.push(Failure { case, step });
        }
    }

    /// Returns the failed cases, at least one.
    pub fn failures(&self) -> &[Failure] {
        &self.failures
    }

    /// Returns `Ok` if no case failed.
    pub(crate) fn into_result(self) -> Result<(), Self> {
        if self.failures.is_empty() {
            return Ok(());
        }
        Err(self)
    }
}

impl Failure {
    /// Returns the name of the case, which states the required behaviour.
    pub fn case(&self) -> &'static str {
        self.case
    }

    /// Returns the operation that was performed.
    pub fn step(&self) -> &str {
        &self.step.what
    }

    /// Returns the expected response.
    pub fn expected(&self) -> &str {
        &self.step.expected
    }

    /// Returns the actual response.
    pub fn found(&self) -> &str {
        &self.step.found
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Step {
            what,
            expected,
            found,
        } = &self.step;
        write!(
            f,
            "{}: {what}: expected {expected}, found {found}",
            self.case
        )
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} cases failed", self.failures.len(), self.cases)?;
        for failure in &self.failures {
            write!(f, "\n{failure}")?;
        }
        Ok(())
    }
}

impl StdError for Report {}
