//! Polls a future step by step.

use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use super::CountingWaker;

/// A future that wakes itself in more consecutive polls than this is in a loop.
const SELF_WAKES_MAX: u32 = 64;
/// Longer than any timer of a test. The paused clock advances to this time if no other timer is
/// left.
const HANG_TIMEOUT: Duration = Duration::from_hours(100 * 365 * 24);

/// Polls a future one step at a time, and checks two rules for pending futures:
///
/// - It has stored its waker, or has already woken it.
/// - It does not wake itself in a loop.
///
/// Waiting between two polls requires a tokio runtime with a **paused clock**, which advances to
/// the next timer when no other work is left.
///
/// ```
/// use mainstay::test_util::Stepper;
/// use std::time::Duration;
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() {
/// let mut sleep = Stepper::new(tokio::time::sleep(Duration::from_secs(60)));
/// assert!(sleep.step().is_pending());
/// sleep.woken().await; // a minute later
/// assert!(sleep.step().is_ready());
/// # }
/// ```
#[derive(Debug)]
pub struct Stepper<F> {
    future: Pin<Box<F>>,
    waker: CountingWaker,
    wakes_before_poll: usize,
    self_wakes: u32,
}

impl<F: Future> Stepper<F> {
    /// Creates a stepper. Does not poll the future yet.
    pub fn new(future: F) -> Self {
        Self {
            future: Box::pin(future),
            waker: CountingWaker::new(),
            wakes_before_poll: 0,
            self_wakes: 0,
        }
    }

    /// Polls the future once.
    ///
    /// # Panics
    /// If the future is pending and no clone of its waker exists, or if it woke itself in each of
    /// the last 65 polls.
    #[track_caller]
    pub fn step(&mut self) -> Poll<F::Output> {
        self.wakes_before_poll = self.waker.wakes();
        let polled = self.waker.poll_once(self.future.as_mut());
        if polled.is_pending() {
            let woken = self.was_woken();
            assert!(
                woken || self.waker.is_kept(),
                "the future is pending, but no clone of its waker exists: nothing can wake it"
            );
            self.self_wakes = if woken {
                self.self_wakes.saturating_add(1)
            } else {
                0
            };
            assert!(
                self.self_wakes <= SELF_WAKES_MAX,
                "the future wakes itself in a loop: {} consecutive polls",
                self.self_wakes
            );
        }
        polled
    }

    /// Returns true if the future was woken since the last poll began.
    pub fn was_woken(&self) -> bool {
        self.waker.wakes() > self.wakes_before_poll
    }

    /// Waits until the future is woken.
    ///
    /// # Panics
    /// If no timer is left on the paused clock that could wake the future.
    pub async fn woken(&self) {
        let waited =
            tokio::time::timeout(HANG_TIMEOUT, self.waker.woken(self.wakes_before_poll)).await;
        assert!(
            waited.is_ok(),
            "the future hangs: no timer or task is left that could wake it"
        );
    }

    /// Polls the future after each wake-up until it is ready.
    ///
    /// # Panics
    /// Like [`step`](Self::step) and [`woken`](Self::woken).
    pub async fn finish(mut self) -> F::Output {
        loop {
            match self.step() {
                Poll::Ready(output) => return output,
                Poll::Pending => self.woken().await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, poll_fn};

    use tokio::task::yield_now;

    use super::*;

    #[test]
    #[should_panic(expected = "no clone of its waker")]
    fn pending_future_without_stored_waker_is_detected() {
        let _ = Stepper::new(pending::<()>()).step();
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "wakes itself in a loop")]
    async fn future_that_wakes_itself_in_a_loop_is_detected() {
        let spinning = poll_fn::<(), _>(|cx| {
            cx.waker().wake_by_ref();
            Poll::Pending
        });
        Stepper::new(spinning).finish().await;
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "the future hangs")]
    async fn hanging_future_is_detected() {
        let (_sender, receiver) = tokio::sync::oneshot::channel::<()>();
        let _ = Stepper::new(receiver).finish().await;
    }

    #[tokio::test(start_paused = true)]
    async fn yielding_between_timers_is_allowed() {
        let yielding = async {
            for _ in 0..3 {
                for _ in 0..SELF_WAKES_MAX {
                    yield_now().await;
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        Stepper::new(yielding).finish().await;
    }
}
