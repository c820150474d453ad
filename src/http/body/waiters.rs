//! The tasks that wait for one body.

use std::sync::Arc;
use std::task::{Wake, Waker};

use crate::sync::{self, Lock};

/// The wakers of all readers of one body.
///
/// Once a reader has waited, the live body is polled with this type as its waker. A wake-up
/// therefore reaches every reader, no matter which reader polled last.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    wakers: Lock<Vec<(u64, Waker)>>,
}

impl Waiters {
    /// Registers `waker` for `reader`, in place of its earlier waker.
    pub(super) fn register(&self, reader: u64, waker: &Waker) {
        let known = |(id, known): &(u64, Waker)| *id == reader && known.will_wake(waker);
        if self.wakers.lock().iter().any(known) {
            return;
        }
        // Wakers are cloned and dropped without the lock, because both can run code of the
        // executor.
        let mut waker = Some(waker.clone());
        let mut wakers = self.wakers.lock();
        if let Some((_, known)) = wakers.iter_mut().find(|(id, _)| *id == reader) {
            waker = waker.map(|new| std::mem::replace(known, new));
        } else {
            wakers.extend(waker.take().map(|new| (reader, new)));
        }
        drop(wakers);
        drop(waker);
    }

    /// Removes the waker of `reader`.
    pub(super) fn forget(&self, reader: u64) {
        let mut wakers = self.wakers.lock();
        let index = wakers.iter().position(|(id, _)| *id == reader);
        let removed = index.map(|index| wakers.swap_remove(index));
        drop(wakers);
        drop(removed);
    }

    /// Takes all wakers in one step, because two readers that wake each other at the same time must
    /// not miss a wake-up. Calls them after releasing the lock.
    pub(super) fn wake_all(&self, except: Option<u64>) {
        let woken = {
            let mut wakers = self.wakers.lock();
            let own = wakers.iter().position(|(id, _)| Some(*id) == except);
            if let Some(index) = own {
                wakers.swap(0, index);
            }
            wakers.split_off(own.map_or(0, |_| 1))
        };
        for (_, waker) in woken {
            sync::wake(|| waker.wake());
        }
    }
}

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        self.wake_all(None);
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.wake_all(None);
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use super::*;

    struct Panics;

    impl Wake for Panics {
        fn wake(self: Arc<Self>) {
            panic!("this waker always panics");
        }
    }

    #[derive(Default)]
    struct Woken(Lock<bool>);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            *self.0.lock() = true;
        }
    }

    #[test]
    fn panicking_waker_does_not_block_other_wakers() {
        let waiters = Waiters::default();
        let woken = Arc::new(Woken::default());
        waiters.register(0, &Waker::from(Arc::new(Panics)));
        waiters.register(1, &Waker::from(Arc::clone(&woken)));
        waiters.wake_all(None);
        assert!(*woken.0.lock());
    }
}
