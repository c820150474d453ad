//! Metrics of a quorum lease.

use crate::telemetry::{Counter, Labels};

#[derive(Debug)]
pub(super) struct QuorumMetrics {
    elected: Counter,
    renewed: Counter,
    taken: Counter,
    failed: Counter,
    cancelled: Counter,
    pub(super) errors: Counter,
}

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AttemptOutcome {
    Elected,
    Renewed,
    Taken,
    Failed,
    Cancelled,
}

impl QuorumMetrics {
    pub(super) fn new(labels: &Labels) -> Self {
        let counter_for = |outcome| {
            labels.counter_by(
                "mainstay_lease_attempts_total",
                "Attempts to get or renew a lease, by outcome.",
                &[("outcome", outcome)],
            )
        };
        Self {
            elected: counter_for("elected"),
            renewed: counter_for("renewed"),
            taken: counter_for("taken"),
            failed: counter_for("failed"),
            cancelled: counter_for("cancelled"),
            errors: labels.counter(
                "mainstay_lease_transport_errors_total",
                "Calls to acceptors that failed.",
            ),
        }
    }

    /// Starts an attempt, which is counted when it ends.
    pub(super) const fn begin(&self) -> RunningAttempt<'_> {
        RunningAttempt {
            metrics: self,
            outcome: AttemptOutcome::Cancelled,
        }
    }
}

/// A running attempt. If it is dropped without an outcome, it counts as cancelled.
#[derive(Debug)]
pub(super) struct RunningAttempt<'a> {
    metrics: &'a QuorumMetrics,
    outcome: AttemptOutcome,
}

impl RunningAttempt<'_> {
    pub(super) fn end(mut self, outcome: AttemptOutcome) {
        self.outcome = outcome;
    }
}

impl Drop for RunningAttempt<'_> {
    fn drop(&mut self) {
        let counter = match self.outcome {
            AttemptOutcome::Elected => &self.metrics.elected,
            AttemptOutcome::Renewed => &self.metrics.renewed,
            AttemptOutcome::Taken => &self.metrics.taken,
            AttemptOutcome::Failed => &self.metrics.failed,
            AttemptOutcome::Cancelled => &self.metrics.cancelled,
        };
        counter.increment(1);
    }
}
