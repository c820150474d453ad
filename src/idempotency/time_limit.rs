//! Time limits that create their timer only if the future is pending.

use std::error::Error as StdError;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use pin_project::pin_project;

use crate::context::Deadline;
use crate::time::{self, Instant, Timer};

use super::rejection::RejectReason;

/// Returns true if the deadline has passed. Reads the clock only if there is a deadline.
pub(super) fn has_passed(deadline: Deadline) -> bool {
    deadline.instant().is_some_and(|ends| ends <= time::now())
}

/// Limits `work` to the caller's deadline, at which it is dropped. This is not an `async fn`, so
/// that the caller's future stores `work` only once.
pub(super) fn until_deadline<W: Future>(
    deadline: Deadline,
    work: W,
) -> TimeLimited<W, impl FnOnce() -> Option<Instant>> {
    TimeLimited::new(work, move || deadline.instant())
}

/// Converts the error of [`until_deadline`] to a rejection.
pub(super) fn deadline_exceeded(_: TimeUp) -> RejectReason {
    RejectReason::deadline_exceeded()
}

/// A future with a time limit. `ends` returns the instant of the timeout, or `None` for no limit.
/// It is called when the future is first pending.
#[pin_project]
pub(super) struct TimeLimited<F, L> {
    #[pin]
    future: F,
    ends: Option<L>,
    /// Boxed, because it is rarely needed and several times larger than the future that it limits.
    timer: Option<Pin<Box<Timer>>>,
}

impl<F, L: FnOnce() -> Option<Instant>> TimeLimited<F, L> {
    pub(super) const fn new(future: F, ends: L) -> Self {
        Self {
            future,
            ends: Some(ends),
            timer: None,
        }
    }
}

impl<F: Future, L: FnOnce() -> Option<Instant>> Future for TimeLimited<F, L> {
    type Output = Result<F::Output, TimeUp>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        if let Poll::Ready(output) = this.future.poll(cx) {
            return Poll::Ready(Ok(output));
        }
        if let Some(ends) = this.ends.take() {
            *this.timer = ends().map(|ends| Box::pin(Timer::armed(Some(ends))));
        }
        match this.timer {
            Some(timer) => timer.as_mut().poll_fired(cx).map(|()| Err(TimeUp)),
            None => Poll::Pending,
        }
    }
}

/// The error of a future that exceeded its time limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeUp;

impl fmt::Display for TimeUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the store did not respond in time")
    }
}

impl StdError for TimeUp {}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::future::{pending, ready};
    use std::time::Duration;

    use futures::FutureExt as _;

    use super::*;

    const MILLI: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn pending_future_ends_at_its_limit() {
        let ends = || time::after(time::now(), 2 * MILLI);
        let mut limited = Box::pin(TimeLimited::new(pending::<()>(), ends));
        let mut unlimited = Box::pin(TimeLimited::new(pending::<()>(), || None));
        assert!((&mut limited).now_or_never().is_none());
        assert!((&mut unlimited).now_or_never().is_none());
        tokio::time::advance(MILLI).await;
        assert!((&mut limited).now_or_never().is_none());
        tokio::time::advance(MILLI).await;
        assert_matches!((&mut limited).now_or_never(), Some(Err(TimeUp)));
        assert!((&mut unlimited).now_or_never().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn future_that_completes_in_time_is_not_cancelled() {
        let unused =
            || -> Option<Instant> { panic!("the limit is read only if the future is pending") };
        assert!(TimeLimited::new(ready(()), unused).await.is_ok());
        let at = time::now() + MILLI;
        let ended = TimeLimited::new(tokio::time::sleep_until(at), || Some(at)).await;
        assert!(ended.is_ok());
    }
}
