//! Checks connections out of the user's pool.
//!
//! 1. The checkout runs in the caller's own task, and only that caller gets the connection. So the
//!    pool's hooks see the caller's task-locals, and the pool's queue keeps its order.
//! 2. A connection attempt continues after its caller has left, and the connection goes to the
//!    pool. Otherwise, callers with a short timeout would cancel every slow attempt.
//! 3. A stalled checkout is cancelled, which frees its slot in the pool. One connection attempt at
//!    a time gets an extended timeout, because the pool may be about to try a second host.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedMutexGuard, Semaphore};
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, Sleep, sleep};

use crate::Error;
use crate::operation::{Connecting, PoolWatch};

use super::{Link, RESPONDS, RESPONSE_TIMEOUT, Source, Usage};

/// The size that is assumed for a pool of unknown size. It is twice the default size of the pools
/// of `sqlx` and `bb8`.
const ASSUMED_POOL_SIZE: usize = 20;
/// How long a connection attempt, or the pool's health check, may make no progress. It is five
/// times a slow attempt. A stalled attempt keeps its pool slot for this long, and a busy pool must
/// still recover within 10 s.
const STALL_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The extended timeout of a connection attempt, if the pool has no shorter timeout. It is just
/// above the common `connect_timeout` of 10 s. A longer `Database::time_limit` replaces it.
const EXTENDED_TIMEOUT: Duration = Duration::from_secs(12);
/// How often an attempt with the extended timeout checks whether another attempt has succeeded.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A pool, and the state that its checkouts share.
pub(crate) struct Borrower {
    pub(super) pool: Arc<dyn Source>,
    /// Limits the checkouts that continue without their callers to the size of the pool.
    background_permits: Arc<Semaphore>,
    /// Held by the one connection attempt that has the extended timeout.
    extension_lock: Arc<tokio::sync::Mutex<()>>,
    /// The time limits of the pool's current users. The longest one is the extended timeout.
    limits: Mutex<Vec<Weak<Duration>>>,
    last_connected: Mutex<Option<Connected>>,
    pub(super) idle_check_lock: Arc<tokio::sync::Mutex<()>>,
    pub(crate) watch: PoolWatch,
}

/// The time at which a connection attempt succeeded, with or without the extended timeout.
#[derive(Clone, Copy)]
enum Connected {
    Quick(Instant),
    Extended(Instant),
}

impl Borrower {
    pub(crate) fn new(pool: Arc<dyn Source>) -> Arc<Self> {
        let pool_size = pool.size().unwrap_or(ASSUMED_POOL_SIZE);
        Arc::new(Self {
            pool,
            background_permits: Arc::new(Semaphore::new(
                pool_size.clamp(1, Semaphore::MAX_PERMITS),
            )),
            extension_lock: Arc::default(),
            limits: Mutex::default(),
            last_connected: Mutex::default(),
            idle_check_lock: Arc::default(),
            watch: PoolWatch::default(),
        })
    }

    pub(crate) fn pool(&self) -> &dyn Source {
        &*self.pool
    }

    /// Raises the extended timeout to at least `limit`, until the result is dropped.
    pub(crate) fn raise_extended_timeout(&self, limit: Duration) -> Option<Arc<Duration>> {
        let limit = (limit > EXTENDED_TIMEOUT).then(|| Arc::new(limit))?;
        let mut limits = self.limits.lock();
        limits.retain(|each| each.strong_count() > 0);
        limits.push(Arc::downgrade(&limit));
        Some(limit)
    }

    /// Waits for a connection. The caller limits the time.
    pub(crate) async fn lend(self: &Arc<Self>) -> Result<Box<dyn Link>, Error> {
        self.lend_with(|| {
            let pool = Arc::clone(&self.pool);
            Box::pin(async move { pool.lend().await })
        })
        .await
    }

    /// Waits for a connection of any type. `check_out` must check it out of the same pool.
    pub(crate) async fn lend_with<T: Send + 'static>(
        self: &Arc<Self>,
        check_out: impl Fn() -> BoxFuture<'static, Result<T, Error>>,
    ) -> Result<T, Error> {
        loop {
            let mut guard = CheckoutGuard(Some(Checkout::new(Arc::clone(self), check_out())));
            if let Some(lent) = poll_fn(|cx| guard.poll(cx)).await {
                return lent;
            }
        }
    }

    fn extended_timeout(&self) -> Duration {
        let longest = self.limits.lock().iter().filter_map(Weak::upgrade).max();
        longest.map_or(EXTENDED_TIMEOUT, |limit| *limit)
    }
}

/// A checkout whose caller is waiting. On drop, a connection attempt continues in its own task.
struct CheckoutGuard<T: Send + 'static>(Option<Checkout<T>>);

impl<T: Send + 'static> CheckoutGuard<T> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T, Error>>> {
        // Taken out, so that the checkout does not continue if a hook of the pool panics.
        let Some(mut checkout) = self.0.take() else {
            unreachable!("a future is not polled after completion");
        };
        let polled = checkout.poll(cx);
        if polled.is_pending() {
            self.0 = Some(checkout);
        }
        polled
    }
}

impl<T: Send + 'static> Drop for CheckoutGuard<T> {
    fn drop(&mut self) {
        let (Some(mut checkout), Ok(runtime)) = (self.0.take(), Handle::try_current()) else {
            return;
        };
        match checkout.stage {
            Stage::New | Stage::Queued => return,
            Stage::Unknown => checkout.stage = Stage::HasSlot { may_connect: true },
            Stage::HasSlot { .. } => {}
        }
        if let Ok(permit) = Arc::clone(&checkout.borrower.background_permits).try_acquire_owned() {
            runtime.spawn(async move {
                // Dropping the connection returns it to the pool.
                drop(poll_fn(|cx| checkout.poll(cx)).await);
                drop(permit);
            });
        }
    }
}

/// One attempt to get a connection from the pool.
///
/// No pool reports whether a checkout is still queued. But the future is woken when it gets a slot,
/// and then at each step of connecting. So a stall is timed from the last wake-up.
struct Checkout<T> {
    borrower: Arc<Borrower>,
    future: BoxFuture<'static, Result<T, Error>>,
    wakes: Arc<Wakes>,
    stage: Stage,
    /// The time of the last wake-up.
    progress: Instant,
    stall_timer: Pin<Box<Sleep>>,
    /// True if this checkout has made the pool grow.
    has_grown_pool: bool,
    /// True if this checkout has stalled for longer than [`STALL_TIMEOUT`], and may keep waiting.
    is_extended: bool,
    extended_timeout: Duration,
    extension_lock: Option<OwnedMutexGuard<()>>,
    connecting: Option<Connecting>,
}

#[derive(Clone, Copy)]
enum Stage {
    New,
    /// Waits for a slot in the pool, for as long as its caller does.
    Queued,
    /// The pool is a custom type, so a stall cannot be distinguished from a wait for a slot.
    Unknown,
    /// Waits for the server. `may_connect` is false if the pool had an idle connection to check.
    HasSlot {
        may_connect: bool,
    },
}

impl<T: 'static> Checkout<T> {
    fn new(borrower: Arc<Borrower>, future: BoxFuture<'static, Result<T, Error>>) -> Self {
        Self {
            extended_timeout: borrower.extended_timeout(),
            borrower,
            // A yield forced by tokio's cooperative budget would look like progress.
            future: Box::pin(unconstrained(future)),
            wakes: Arc::new(Wakes {
                is_woken: AtomicBool::new(true),
                task: AtomicWaker::new(),
            }),
            stage: Stage::New,
            progress: Instant::now(),
            stall_timer: Box::pin(sleep(STALL_TIMEOUT)),
            has_grown_pool: false,
            is_extended: false,
            extension_lock: None,
            connecting: None,
        }
    }

    /// Returns `None` if the checkout has stalled.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T, Error>>> {
        self.wakes.task.register(cx.waker());
        // Ordering: pairs with the store in `wake`.
        if self.wakes.is_woken.swap(false, Ordering::Acquire)
            && let Poll::Ready(lent) = self.advance()
        {
            return Poll::Ready(Some(lent));
        }
        let Stage::HasSlot { may_connect } = self.stage else {
            return Poll::Pending;
        };
        while self.stall_timer.as_mut().poll(cx).is_ready() {
            if !(may_connect && self.may_keep_waiting()) {
                // The pool's health check may have hung on a dead connection.
                self.borrower.check_idle(RESPONDS);
                return Poll::Ready(None);
            }
            self.stall_timer.set(sleep(RECHECK_INTERVAL));
        }
        Poll::Pending
    }

    /// Polls the pool's future, and compares the use of the pool before and after.
    fn advance(&mut self) -> Poll<Result<T, Error>> {
        let waker = Waker::from(Arc::clone(&self.wakes));
        let before = self.borrower.pool.usage();
        let polled = self.future.as_mut().poll(&mut Context::from_waker(&waker));
        let usage = before.zip(self.borrower.pool.usage());

        self.progress = Instant::now();
        self.has_grown_pool |= usage.is_some_and(|(before, after)| after.size > before.size);
        match polled {
            Poll::Pending => {
                self.stage = self.stage.next(usage);
                self.stall_timer.set(sleep(STALL_TIMEOUT));
                if matches!(self.stage, Stage::HasSlot { .. }) && self.connecting.is_none() {
                    self.connecting = Some(self.borrower.watch.connecting());
                }
            }
            Poll::Ready(Ok(_)) if self.is_extended => {
                *self.borrower.last_connected.lock() = Some(Connected::Extended(self.progress));
            }
            Poll::Ready(Ok(_)) if self.has_grown_pool => {
                *self.borrower.last_connected.lock() = Some(Connected::Quick(self.progress));
            }
            Poll::Ready(_) => {}
        }
        polled
    }

    /// Returns true if a stalled connection attempt may keep waiting.
    fn may_keep_waiting(&mut self) -> bool {
        if self.progress.elapsed() >= self.extended_timeout {
            return false;
        }
        let last_connected = *self.borrower.last_connected.lock();
        match last_connected {
            // Another attempt has connected quickly meanwhile, so this one is lost.
            Some(Connected::Quick(ended)) if ended > self.progress => return false,
            // An attempt with the extended timeout has just succeeded, so this one gets it too.
            // Otherwise the pool would refill by one slow connection at a time.
            Some(Connected::Extended(ended)) if ended.elapsed() < RESPONSE_TIMEOUT => {
                self.is_extended = true;
            }
            _ if self.is_extended => {}
            _ => {
                self.extension_lock = Arc::clone(&self.borrower.extension_lock)
                    .try_lock_owned()
                    .ok();
                self.is_extended = self.extension_lock.is_some();
            }
        }
        self.is_extended
    }
}

impl Stage {
    /// Returns the stage after a poll, from the use of the pool before and after that poll.
    const fn next(self, usage: Option<(Usage, Usage)>) -> Self {
        match (self, usage) {
            (Self::HasSlot { .. }, _) => self,
            (_, None) => Self::Unknown,
            (Self::New, Some((before, after))) if after.free >= before.free => Self::Queued,
            (_, Some((before, _))) => Self::HasSlot {
                may_connect: before.idle == 0,
            },
        }
    }
}

/// Distinguishes wake-ups of the pool's future from other wake-ups of the caller's task.
struct Wakes {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        // Ordering: pairs with the swap in `Checkout::poll`.
        self.is_woken.store(true, Ordering::Release);
        self.task.wake();
    }
}
