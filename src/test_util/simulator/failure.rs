//! The description of a failed run.

use std::collections::VecDeque;
use std::error::Error;
use std::fmt;
use std::time::Duration;

use super::options::Options;

/// A run in which a check failed. The same options and the same cluster reproduce it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub(super) what: String,
    pub(super) at: Duration,
    pub(super) options: Box<Options>,
    pub(super) trace: Vec<String>,
}

impl Failure {
    /// Returns the message of the failed check.
    pub fn what(&self) -> &str {
        &self.what
    }

    /// Returns the true time of the failure since the start of the run.
    pub const fn at(&self) -> Duration {
        self.at
    }

    /// Returns the options that reproduce the run.
    pub const fn options(&self) -> &Options {
        &self.options
    }

    /// Returns the kinds of fault that were enabled, by the names of their options.
    pub fn faults(&self) -> Vec<&'static str> {
        self.options.faults()
    }

    /// Returns the last events before the failure, one per line.
    pub fn trace(&self) -> &[String] {
        &self.trace
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            what, at, options, ..
        } = self;
        writeln!(f, "{what}, after {at:?} with seed {}", options.seed())?;
        writeln!(f, "faults: {:?}", self.faults())?;
        write!(f, "{options:?}")?;
        for line in &self.trace {
            write!(f, "\n  {line}")?;
        }
        Ok(())
    }
}

impl Error for Failure {}

/// Keeps the last `max` lines. Disabled if `max` is zero.
#[derive(Debug, Default)]
pub(super) struct Trace {
    max: usize,
    lines: VecDeque<String>,
}

impl Trace {
    pub(super) const fn of(max: usize) -> Self {
        Self {
            max,
            lines: VecDeque::new(),
        }
    }

    pub(super) fn log(&mut self, now: u64, line: impl FnOnce() -> String) {
        if self.max == 0 {
            return;
        }
        if self.lines.len() >= self.max {
            self.lines.pop_front();
        }
        let at = Duration::from_nanos(now);
        self.lines.push_back(format!("{at:>12.6?}  {}", line()));
    }

    pub(super) fn lines(self) -> Vec<String> {
        self.lines.into()
    }
}
