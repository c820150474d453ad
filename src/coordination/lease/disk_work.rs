//! Runs the blocking calls of a folder's lease, which can outlive a cancelled caller.

use std::fmt;
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::sync::Lock;

/// Runs one blocking call at a time. A call or its result can hold the folder's lock.
#[derive(Default)]
pub(super) struct DiskWork(Option<Call>);

struct Call {
    /// The work, until a thread starts it.
    queued: Arc<Lock<Option<BlockingFn>>>,
    task: JoinHandle<()>,
}

type BlockingFn = Box<dyn FnOnce() + Send>;

impl DiskWork {
    /// Runs `work` on a thread for blocking work. Without a tokio runtime, runs it on this thread.
    pub(super) async fn run<T: Send + 'static>(
        &mut self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.stop().await;
        let Ok(runtime) = Handle::try_current() else {
            return Some(work());
        };
        // The result is not the task's output, so that the stored handle keeps no lock.
        let result = Arc::new(Lock::new(None));
        let slot = Arc::clone(&result);
        let call = Call::spawn(&runtime, Box::new(move || *slot.lock() = Some(work())));
        // Store the call first, so that `stop` finds it if this future is dropped.
        let call = self.0.insert(call);
        drop((&mut call.task).await);
        self.0 = None;
        result.lock().take()
    }

    /// Ends the work of a cancelled [`run`](Self::run). Waits only if that work has started,
    /// because a busy pool may have no free thread for a long time.
    pub(super) async fn stop(&mut self) {
        if let Some(call) = &mut self.0 {
            let has_started = call.queued.lock().take().is_none();
            if has_started {
                drop((&mut call.task).await);
            }
            self.0 = None;
        }
    }
}

impl fmt::Debug for DiskWork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskWork").finish_non_exhaustive()
    }
}

impl Call {
    fn spawn(runtime: &Handle, work: BlockingFn) -> Self {
        let queued = Arc::new(Lock::new(Some(work)));
        let slot = Arc::clone(&queued);
        let task = runtime.spawn_blocking(move || {
            let work = slot.lock().take();
            if let Some(work) = work {
                work();
            }
        });
        Self { queued, task }
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use futures::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn stop_waits_until_started_work_has_dropped_its_result() {
        let (started, has_started) = oneshot::channel();
        let (unblock, blocked) = oneshot::channel::<()>();
        let lock = Arc::new(());
        let held = Arc::clone(&lock);
        let mut disk = DiskWork::default();
        let call = disk.run(move || {
            started.send(()).unwrap();
            blocked.blocking_recv().unwrap_err();
            held
        });
        assert!(call.now_or_never().is_none());
        has_started.await.unwrap();

        // The second stop must wait too, although the first one was cancelled.
        for _ in 0..2 {
            assert!(disk.stop().now_or_never().is_none());
        }
        drop(unblock);
        disk.stop().await;
        assert_eq!(Arc::strong_count(&lock), 1);
    }
}
