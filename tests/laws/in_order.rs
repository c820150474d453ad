//! Polls concurrent calls in a fixed order.
//!
//! With a task for each call, two runs of one seed would differ. For example, the calls that share
//! a cache's fetch wait on a `watch` channel, which wakes them in random order.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::future::LocalBoxFuture;
use tokio::task::coop::unconstrained;

/// Runs all `futures` to their end. Of those that were woken, the first in the list is polled
/// first. The others are not polled, so a call that loses its waker still hangs.
pub(crate) async fn join_in_order(futures: Vec<LocalBoxFuture<'_, ()>>) {
    let task = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
    let with_signal = |future| (future, Signal::woken(task.clone()));
    let mut running: Vec<_> = futures.into_iter().map(with_signal).collect();
    let all = poll_fn(|_| {
        running.retain_mut(|(future, signal)| {
            if !signal.is_woken.swap(false, Ordering::Relaxed) {
                return true;
            }
            let waker = Waker::from(Arc::clone(signal));
            let cx = &mut Context::from_waker(&waker);
            future.as_mut().poll(cx).is_pending()
        });
        if running.is_empty() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    });
    // Otherwise all futures would share the budget of one task.
    unconstrained(all).await;
}

/// The waker of one future.
struct Signal {
    is_woken: AtomicBool,
    task: Waker,
}

impl Signal {
    fn woken(task: Waker) -> Arc<Self> {
        let is_woken = AtomicBool::new(true);
        Arc::new(Self { is_woken, task })
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Relaxed);
        self.task.wake_by_ref();
    }
}
