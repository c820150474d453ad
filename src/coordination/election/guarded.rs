//! Futures that end with their term.

use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use pin_project::pin_project;
use tokio::sync::futures::OwnedNotified;

use crate::time::{self, Timer};

use super::{LeadershipLost, Term};

/// A future that runs while a term is valid. Created by [`Term::run`].
///
/// Its output is the output of the inner future, or [`LeadershipLost`]. If the inner future
/// completes in the same poll in which the term ends, its output is returned.
///
/// # Panics
/// If it has to wait outside of a tokio runtime with time enabled.
///
/// # Cancel safety
/// Dropping it drops the inner future.
#[pin_project]
#[derive(Debug)]
#[must_use = "futures do nothing unless polled"]
pub struct Guarded<F> {
    #[pin]
    inner: Option<F>,
    /// Must be the last field, so that the term's work guard is dropped after the inner future.
    #[pin]
    lost: Lost,
}

impl<F> Guarded<F> {
    /// Returns the term that the future runs under.
    pub fn term(&self) -> &Term {
        &self.lost.work.term
    }

    /// Returns the inner future, or `None` after it was dropped.
    pub(in crate::coordination) const fn inner(&self) -> Option<&F> {
        self.inner.as_ref()
    }
}

impl<F: Future> Guarded<F> {
    /// Like `poll`, but keeps the inner future after it has ended. The future stays accessible, and
    /// counts as work of the term until this value is dropped.
    pub(in crate::coordination) fn poll_and_keep_inner(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<F::Output, LeadershipLost>> {
        let mut this = self.project();
        let inner = this.inner.as_pin_mut();
        let response = match inner.filter(|_| this.lost.work.term.is_valid()) {
            Some(inner) => inner.poll(cx).map(Some),
            None => Poll::Ready(None),
        };
        let response = match response {
            Poll::Ready(response) => response,
            Poll::Pending => {
                ready!(this.lost.as_mut().poll(cx));
                None
            }
        };
        let token = this.lost.work.term.token();
        Poll::Ready(response.ok_or(LeadershipLost::new(token)))
    }
}

impl<F: Future> Future for Guarded<F> {
    type Output = Result<F::Output, LeadershipLost>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let response = ready!(self.as_mut().poll_and_keep_inner(cx));
        let mut this = self.project();
        this.inner.set(None);
        this.lost.project().work.end();
        Poll::Ready(response)
    }
}

/// Holds a term. If `is_counted` is true, a resigning leader waits until this guard is dropped.
#[derive(Debug)]
pub(in crate::coordination) struct WorkGuard {
    term: Term,
    is_counted: bool,
}

impl WorkGuard {
    pub(super) const fn uncounted(term: Term) -> Self {
        Self {
            term,
            is_counted: false,
        }
    }

    pub(super) fn begin(term: Term) -> Self {
        term.shared.work.begin();
        Self {
            term,
            is_counted: true,
        }
    }

    /// Wraps `future`, so that it runs under the term and owns this guard.
    pub(in crate::coordination) fn run<F>(self, future: F) -> Guarded<F> {
        Guarded {
            inner: Some(future),
            lost: Lost::new(self),
        }
    }

    fn end(&mut self) {
        if mem::take(&mut self.is_counted) {
            self.term.shared.work.end();
        }
    }
}

impl Drop for WorkGuard {
    fn drop(&mut self) {
        self.end();
    }
}

/// Completes when a term ends. Created by [`Term::lost`].
///
/// # Panics
/// If it has to wait outside of a tokio runtime with time enabled.
#[pin_project]
#[derive(Debug)]
#[must_use = "futures do nothing unless polled"]
pub struct Lost {
    work: WorkGuard,
    /// Created at the first poll, because a call that is ready at once does not need it.
    #[pin]
    given_up: Option<OwnedNotified>,
    #[pin]
    timer: Timer,
}

impl Lost {
    pub(super) const fn new(work: WorkGuard) -> Self {
        Self {
            work,
            given_up: None,
            timer: Timer::unarmed(),
        }
    }
}

impl Future for Lost {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let mut this = self.project();
        let term = &this.work.term;
        if this.given_up.is_none() {
            this.given_up.set(Some(term.given_up()));
        }
        // Registers the task before the term is checked, so that its end is not missed.
        _ = this.given_up.as_pin_mut().map(|given_up| given_up.poll(cx));
        // The timer uses another clock, and a renewal may have moved the deadline. So the timer
        // only triggers the next check.
        while let Some(left) = term.time_left() {
            if !this.timer.is_armed() {
                let at = time::after(time::now(), left);
                this.timer.as_mut().arm(at);
            }
            ready!(this.timer.as_mut().poll_fired(cx));
            this.timer.as_mut().arm(None);
        }
        Poll::Ready(())
    }
}
