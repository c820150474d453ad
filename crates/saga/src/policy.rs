//! The decisions of a saga. They have no clock and do no I/O, so that a simulator can run them.
//!
//! # Invariants
//! - S1: an attempt begins only from a record that the log has accepted. So the log lists each
//!   step that may have an effect.
//! - S2: a step leaves that list only if its undo has succeeded, or if no attempt has an effect.
//! - S3: a saga starts to undo at most once, and never if a `then` step may have an effect.
//! - S4: a runner stops when the log rejects its record.

use std::time::Duration;

use crate::log::{HANDED_OVER, Record, Status, UNDO};
use crate::progress::{Progress, State};
use crate::{Cause, SagaConfig};

/// A saga is stuck after this many takeovers of one attempt, which may be crashing its process.
const TAKEOVERS_MAX: u32 = 10;
/// A half-done saga is reported once it has failed for this many milliseconds, including its next
/// delay. The status page needs another 22 s for two runs of its check, so it shows the saga within
/// a minute.
const REPORT_AFTER: u64 = 20_000;

/// The steps of a saga, and the settings of its runner.
#[derive(Debug)]
pub(crate) struct Policy {
    pub(crate) steps: Vec<String>,
    /// The number of steps that have an undo. They come first.
    pub(crate) undoable: usize,
    pub(crate) config: SagaConfig,
}

/// The next call of a step or of its undo.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) record: Record,
    pub(crate) progress: Progress,
    /// The index of the step.
    pub(crate) step: usize,
}

/// The result of an attempt.
#[derive(Debug)]
pub(crate) enum Outcome {
    Ran(State),
    Undone,
    Declined(String),
    DeclinedForGood(String),
    Unknown(String),
    /// The state could not be read before the call, or cannot be stored after it.
    BadState(String),
}

/// The arguments of the next `save`.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) record: Record,
    pub(crate) due_in: Duration,
    pub(crate) failure: Option<Failure>,
}

/// The consequence of a failed attempt, if the saga is not stuck.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    Retried,
    /// An undo or a step without an undo is retried, and has failed for at least [`REPORT_AFTER`].
    KeepsFailing {
        is_first_report: bool,
    },
    GivenUp(Cause),
}

pub(crate) enum Next {
    Continue,
    /// Continues with the undo of the step that has failed.
    GiveUp,
    Retry(String),
    Stuck(String),
    End(Status),
}

impl Policy {
    /// Returns the next attempt of a record that this runner holds, or makes the saga stuck.
    pub(crate) fn begin(&self, record: Record) -> Result<Attempt, Box<Write>> {
        let read = match record.claims {
            ..=TAKEOVERS_MAX => self.read(&record),
            _ => Err(format!(
                "{TAKEOVERS_MAX} runners stopped or lost their lease during this attempt"
            )),
        };
        match read {
            Ok(mut progress) => {
                progress.unsure |= record.claims > 1;
                if progress.failures > 0 {
                    add_time(&mut progress, record.overdue);
                }
                Ok(Attempt {
                    step: progress.step(),
                    record,
                    progress,
                })
            }
            Err(reason) => {
                // The data stays as it is. With one claim, the next one counts as a takeover.
                let stuck = Record {
                    status: Status::Stuck,
                    claims: 1,
                    reason,
                    ..record
                };
                Err(Box::new(Write::new(stuck, Duration::ZERO)))
            }
        }
    }

    /// Returns the record after an attempt that took the time `took`. `random` is for jitter.
    pub(crate) fn end(
        &self,
        attempt: Attempt,
        outcome: Outcome,
        took: Duration,
        random: u64,
    ) -> Write {
        let (mut record, mut progress) = (attempt.record, attempt.progress);
        // `begin` has added this time since the last report.
        let overdue = millis(record.overdue);
        let was_reported = progress.failing_millis.saturating_sub(overdue) >= REPORT_AFTER;
        add_time(&mut progress, took);
        let next = self.decide(&mut progress, attempt.step, outcome);
        let mut due_in = Duration::ZERO;
        if matches!(next, Next::Retry(_)) {
            due_in = self.delay(progress.failures, random);
            progress.failures = progress.failures.saturating_add(1);
            add_time(&mut progress, due_in);
        } else {
            (progress.failures, progress.failing_millis) = (0, 0);
        }
        let is_half_done = progress.undoing.is_some() || attempt.step >= self.undoable;
        let failure = match next {
            Next::Retry(_) if is_half_done && progress.failing_millis >= REPORT_AFTER => {
                Some(Failure::KeepsFailing {
                    is_first_report: !was_reported,
                })
            }
            Next::Retry(_) => Some(Failure::Retried),
            Next::GiveUp => progress.undoing.clone().map(Failure::GivenUp),
            _ => None,
        };
        (record.status, record.claims, record.reason) = match next {
            Next::Continue | Next::GiveUp => {
                due_in = self.config.lease;
                (Status::Running, 1, String::new())
            }
            // An empty reason stands for a step that has not failed.
            Next::Retry(reason) if reason.is_empty() => {
                (Status::Running, 0, "an error without a text".to_owned())
            }
            Next::Retry(reason) => (Status::Running, 0, reason),
            Next::Stuck(reason) => (Status::Stuck, 0, reason),
            Next::End(status) => (status, 0, String::new()),
        };
        record.step = progress.steps.last().cloned().unwrap_or_default();
        record.data = progress.write();
        Write {
            record,
            due_in,
            failure,
        }
    }

    pub(crate) fn read(&self, record: &Record) -> Result<Progress, String> {
        let progress = Progress::read(&record.data)?;
        let most = match progress.undoing {
            Some(_) => self.undoable,
            None => self.steps.len(),
        };
        if !(1..=most).contains(&progress.steps.len()) || !self.steps.starts_with(&progress.steps) {
            let reason = "the stored steps are not those of this version; restore its steps";
            return Err(reason.to_owned());
        }
        Ok(progress)
    }

    pub(crate) fn decide(&self, progress: &mut Progress, step: usize, outcome: Outcome) -> Next {
        let goes_forward = progress.undoing.is_none();
        let may_undo = goes_forward && step <= self.undoable;
        let has_undo = step < self.undoable;
        match outcome {
            Outcome::Ran(state) => {
                set_state(progress, state, has_undo);
                let Some(next) = self.steps.get(progress.steps.len()) else {
                    return Next::End(Status::Done);
                };
                progress.steps.push(next.clone());
                Next::Continue
            }
            Outcome::Undone => step_back(progress),
            Outcome::BadState(reason) => {
                progress.unsure = true;
                Next::Stuck(reason)
            }
            Outcome::DeclinedForGood(reason) if may_undo => {
                progress.unsure = false;
                start_undo(progress, reason)
            }
            Outcome::Declined(reason) if may_undo && (has_undo || !progress.unsure) => {
                start_undo(progress, reason)
            }
            Outcome::Declined(reason) if may_undo => Next::Stuck(format!(
                "declined after an attempt with an unknown outcome; \
                 ask the participant whether the step has happened: {reason}"
            )),
            Outcome::Declined(reason)
            | Outcome::DeclinedForGood(reason)
            | Outcome::Unknown(reason) => {
                progress.unsure = true;
                let failing = Duration::from_millis(progress.failing_millis);
                match (goes_forward, has_undo) {
                    (true, true) if failing >= self.config.give_up => {
                        start_undo(progress, reason);
                        Next::GiveUp
                    }
                    (true, false) if failing >= self.config.stuck_after => Next::Stuck(reason),
                    (true, _) => Next::Retry(reason),
                    (false, _) if failing >= self.config.stuck_after => {
                        Next::Stuck(format!("{UNDO}fails: {reason}"))
                    }
                    (false, _) => Next::Retry(format!("{UNDO}fails: {reason}")),
                }
            }
        }
    }

    fn delay(&self, failures: u32, random: u64) -> Duration {
        let doubled = self.config.base_delay;
        let doubled = doubled.saturating_mul(2_u32.saturating_pow(failures));
        let thousandths = u32::try_from(random % 500).unwrap_or_default();
        let full = doubled.min(self.config.max_delay);
        full.saturating_sub(full.mul_f64(f64::from(thousandths) / 1000.0))
    }
}

impl Write {
    pub(crate) const fn new(record: Record, due_in: Duration) -> Self {
        Self {
            record,
            due_in,
            failure: None,
        }
    }

    /// Returns true if this runner still holds the saga after the log has accepted this write.
    pub(crate) fn is_held(&self) -> bool {
        self.record.status == Status::Running && self.record.claims > 0
    }

    /// Leaves the next step to any runner.
    pub(crate) fn release(&mut self) {
        if self.is_held() {
            (self.record.claims, self.due_in) = (0, Duration::ZERO);
            HANDED_OVER.clone_into(&mut self.record.reason);
        }
    }

    /// Returns the record as the log stores it after accepting this write.
    pub(crate) fn accepted(self) -> Record {
        Record {
            revision: self.record.revision.saturating_add(1),
            overdue: Duration::ZERO,
            ..self.record
        }
    }
}

/// Stores the result of the last step. Keeps the previous step's result for that step's undo.
fn set_state(progress: &mut Progress, state: State, has_undo: bool) {
    let old = std::mem::replace(&mut progress.state, state);
    progress.unsure = false;
    if !has_undo {
        progress.forget_results();
    } else if let [.., before, _] = progress.steps.as_slice()
        && old.get() != progress.state.get()
    {
        progress.earlier.insert(before.clone(), old);
    }
}

/// Starts to undo the saga. The last step is undone too if it may have an effect.
pub(crate) fn start_undo(progress: &mut Progress, reason: String) -> Next {
    let step = progress.steps.last().cloned().unwrap_or_default();
    progress.undoing = Some(Cause { step, reason });
    if progress.unsure {
        Next::Continue
    } else {
        step_back(progress)
    }
}

pub(crate) fn step_back(progress: &mut Progress) -> Next {
    progress.steps.pop();
    progress.unsure = false;
    let Some(step) = progress.steps.last() else {
        return Next::End(Status::Undone);
    };
    if let Some(result) = progress.earlier.remove(step) {
        progress.state = result;
    }
    Next::Continue
}

fn add_time(progress: &mut Progress, time: Duration) {
    progress.failing_millis = progress.failing_millis.saturating_add(millis(time));
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
