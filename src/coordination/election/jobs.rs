//! Reports a job that waits or cannot run, because another job of this process holds its election.

use std::future::pending;
use std::time::Duration;

use tokio::sync::watch;

use crate::coordination::FencingToken;
use crate::sync::Toggle;
use crate::telemetry::{Labels, Recurring, warning};
use crate::time::{self, Instant};

use super::wait::{Either, pause, race};

/// Jobs that return within this time take turns. A longer job probably loops.
const LONGEST_TURN: Duration = Duration::from_mins(1);

const SKIPPED: &str = "`try_campaign` and `lead_once` return `None` beside the leading job";

/// The origin of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobKind {
    /// A job of `lead`, which may loop or return.
    Lead,
    /// A job of `lead` on an `in_process` election. Its tasks compete, so they are meant to wait.
    Standby,
    /// A job of `Shutdown::leader`, which is expected to loop.
    Worker,
}

/// The jobs of one election.
#[derive(Debug)]
pub(super) struct Jobs {
    /// Notifies only if [`Queue::is_blocked`] changes.
    queue: watch::Sender<Queue>,
    labels: Labels,
    has_warned: Toggle,
    waits: Recurring,
}

#[derive(Clone, Copy, Debug, Default)]
struct Queue {
    /// The number of [`JobKind::Lead`] jobs that wait for a term.
    waiting_leads: usize,
    waiting_workers: usize,
    /// True if `try_campaign` has returned `None` beside the waiting workers.
    has_skipped: bool,
    /// True if another node led while the workers waited. A skipped job could not have run then.
    has_followed: bool,
    leading: Option<LeadingJob>,
}

#[derive(Clone, Copy, Debug)]
struct LeadingJob {
    kind: JobKind,
    token: FencingToken,
    since: Instant,
}

impl Queue {
    const fn is_blocked(&self) -> bool {
        self.leading.is_some() && (self.waiting_leads > 0 || self.waiting_workers > 0)
    }

    fn count_waiting(&mut self, kind: JobKind, change: isize) {
        let count = match kind {
            JobKind::Lead => &mut self.waiting_leads,
            JobKind::Worker => &mut self.waiting_workers,
            JobKind::Standby => return,
        };
        *count = count.saturating_add_signed(change);
        if self.waiting_workers == 0 {
            self.has_skipped = false;
            self.has_followed = false;
        }
    }

    fn end_term(&mut self, token: FencingToken) {
        self.leading.take_if(|job| job.token == token);
    }
}

impl Jobs {
    pub(super) fn new(labels: Labels) -> Self {
        Self {
            queue: watch::Sender::new(Queue::default()),
            labels,
            has_warned: Toggle::new(false),
            waits: Recurring::default(),
        }
    }

    /// Counts a job until the result is dropped.
    pub(super) fn add(&self, kind: JobKind) -> QueuedJob<'_> {
        self.change(|queue| queue.count_waiting(kind, 1));
        QueuedJob {
            jobs: self,
            kind,
            token: None,
        }
    }

    /// Records the end of a term. Its job may not be polled for a long time.
    pub(super) fn end_term(&self, token: FencingToken) {
        self.change(|queue| queue.end_term(token));
    }

    /// Records that a campaign has found another leader.
    pub(super) fn other_node_leads(&self) {
        self.change(|queue| queue.has_followed = queue.waiting_workers > 0);
    }

    /// Logs that a campaign waits for the term `token` of its own election.
    pub(super) fn report_wait(&self, token: FencingToken) {
        let explain =
            || format!("term {token} has the lease; an election and its clones are one lock");
        self.waits.report(
            &self.labels,
            "a campaign waits for the lock, which its own election holds",
            "queued",
            &explain,
        );
    }

    /// Warns if jobs wait too long behind the job of the current term. Never returns.
    ///
    /// The driver polls this future, so all waiting jobs share one timer.
    pub(super) async fn watch_term<T>(&self) -> T {
        let mut queue = self.queue.subscribe();
        while !self.has_warned.is_on() {
            // The channel stays open, because `self` has the sender.
            drop(queue.wait_for(Queue::is_blocked).await);
            if let Either::Right(()) = race(queue.changed(), pause(LONGEST_TURN)).await {
                self.warn("the leading job has kept other jobs waiting for a minute");
            }
        }
        pending().await
    }

    /// Warns if a looping job is the reason why `try_campaign` returns `None`.
    pub(super) fn report_skipped_campaign(&self) {
        let leading = self.queue.borrow().leading;
        let Some(job) = leading else {
            // A follower does not warn, so wait until the worker leads.
            self.change(|queue| queue.has_skipped = queue.waiting_workers > 0);
            return;
        };
        let has_led = time::now().saturating_duration_since(job.since);
        if job.kind == JobKind::Worker || has_led >= LONGEST_TURN {
            self.warn(SKIPPED);
        }
    }

    fn change(&self, change: impl FnOnce(&mut Queue)) {
        self.queue.send_if_modified(|queue| {
            let was_blocked = queue.is_blocked();
            change(queue);
            queue.is_blocked() != was_blocked
        });
    }

    fn warn(&self, cause: &str) {
        if self.has_warned.turn_on_first() {
            warning(
                &self.labels,
                "a job cannot run, because another job in this process holds its election",
                format_args!(
                    "{cause}; an election and its clones are one lock, so combine the jobs \
                     with `tokio::join!`, or give each job an election with its own name"
                ),
            );
        }
    }
}

/// A job that waits for its election, or leads.
#[derive(Debug)]
pub(super) struct QueuedJob<'a> {
    jobs: &'a Jobs,
    kind: JobKind,
    /// The token of the job's term, once it leads.
    token: Option<FencingToken>,
}

impl QueuedJob<'_> {
    pub(super) fn begin_term(&mut self, token: FencingToken) {
        self.token = Some(token);
        let job = LeadingJob {
            kind: self.kind,
            token,
            since: time::now(),
        };
        let before = *self.jobs.queue.borrow();
        self.jobs.change(|queue| {
            queue.count_waiting(self.kind, -1);
            queue.leading = Some(job);
        });
        if before.has_skipped && !before.has_followed && self.kind == JobKind::Worker {
            self.jobs.warn(SKIPPED);
        }
    }
}

impl Drop for QueuedJob<'_> {
    fn drop(&mut self) {
        self.jobs.change(|queue| match self.token {
            Some(token) => queue.end_term(token),
            None => queue.count_waiting(self.kind, -1),
        });
    }
}
