//! The metrics and the log lines of a job.

use std::time::{Duration, SystemTime};

use tower::BoxError;

use crate::telemetry::{Cause, Counter, Gauge, Labels, event, warning};
use crate::time::{self, Rounded};
use crate::value::Name;

use super::period::Period;

pub(super) struct Telemetry {
    pub(super) labels: Labels,
    due: Gauge,
    missed: Counter,
}

impl Telemetry {
    pub(super) fn new(name: Name) -> Self {
        let labels = Labels::new("job", name);
        let due = "The Unix time at which the job's last complete period ends.";
        let missed = "Periods that the job gave up without a complete run.";
        Self {
            due: labels.gauge("mainstay_job_due_timestamp_seconds", due),
            missed: labels.counter("mainstay_job_missed_periods_total", missed),
            labels,
        }
    }

    /// `now` is the time on the job's clock.
    pub(super) fn period_is_complete(&self, period: Period, now: SystemTime) {
        let due = period.end_in_utc(now, time::wall_clock());
        self.due.set(due.as_secs_f64().round());
    }

    pub(super) fn periods_were_missed(&self, first: Period, count: usize) {
        self.missed.increment(count as u64);
        let message = "a period ended without a complete run";
        let detail = format_args!("{first}; consecutive missed periods: {count}");
        warning(&self.labels, message, detail);
    }

    /// A first start looks like a store that has lost its data, so both count as a missed period.
    pub(super) fn new_job_skips(&self, period: Period) {
        self.missed.increment(1);
        let message = "the job has no records, and skips a period";
        let detail = format_args!("{period}; the job is new, or its records are lost");
        warning(&self.labels, message, detail);
    }

    /// Earlier periods matter only to a job with a window.
    pub(super) fn new_job_begins(&self, period: Period, window: Duration) {
        let log = if window.is_zero() { event } else { warning };
        let message = "the job has no records, and runs no earlier periods";
        let detail = format_args!("it begins with {period}");
        log(&self.labels, message, detail);
    }

    pub(super) fn run_completed(&self, period: Period) {
        event(&self.labels, "a run completed", format_args!("{period}"));
    }

    pub(super) fn run_failed(&self, period: Period, error: &BoxError) {
        let detail = format_args!("{period}: {}", Cause::Error(&**error));
        warning(&self.labels, "a run failed", detail);
    }

    pub(super) fn run_is_slow(&self, period: Period, timeout: Duration) {
        let detail = format_args!("{period}; `timeout` is {}", Rounded(timeout));
        warning(&self.labels, "a run takes longer than its period", detail);
    }
}
