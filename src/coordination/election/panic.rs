//! Catches the panic of a leader's task, so that the lease can be released before the panic
//! continues. The panic may end the process.

use std::any::Any;
use std::future::{Future, poll_fn};
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::task::Poll;

use crate::sync::Lock;

/// A panic that was caught. The lock only keeps the futures that hold it `Sync`.
pub(crate) struct Panic(Lock<Box<dyn Any + Send>>);

impl Panic {
    /// Runs `future` until it ends or panics.
    pub(crate) async fn catch<F: Future>(mut future: Pin<&mut F>) -> Result<F::Output, Self> {
        poll_fn(|cx| {
            let polled = catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(cx)));
            match polled {
                Ok(poll) => poll.map(Ok),
                Err(payload) => Poll::Ready(Err(Self(Lock::new(payload)))),
            }
        })
        .await
    }

    pub(crate) fn resume(self) -> ! {
        let payload = mem::replace(&mut *self.0.lock(), Box::new(()));
        resume_unwind(payload)
    }
}
