//! The queue in which operations wait for a connection of the pool.
//!
//! Operations do not wait in the pool itself. A pool logs in for its oldest waiter, and throws the
//! login away when that waiter gives up. Under steady load, no slow login would ever end.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::Error;
use crate::operation::PoolWatch;
use crate::telemetry;

use super::waiters::{Asked, Rank, Ticket, Waiters};
use super::{Link, SILENCE, Source};

/// The size that is assumed for a pool of unknown size. It is twice the default size of the pools
/// of `sqlx` and `bb8`.
const PLACES: usize = 20;
/// How long a login, or the pool's test of a connection, may make no progress. It is five times a
/// slow login. A login that has vanished keeps its place for this long, and with 5 s a busy pool
/// took over 10 s to recover.
const LOGIN: Duration = Duration::from_millis(2_500);
/// How long a request waits for a place in a full pool. It is above the limits of the callers, and
/// matters only if the pool had a free place after all.
const QUEUED: Duration = Duration::from_secs(60);
/// How long an idle connection may take to respond in a sweep. It runs no statement.
const SWEEP: Duration = Duration::from_secs(2);

type Borrow<T> = Box<dyn Fn() -> BoxFuture<'static, Result<T, Error>> + Send + Sync>;

/// Borrows connections in tasks of its own, and gives each one to an operation that still waits.
pub(crate) struct Queue<T = Box<dyn Link>> {
    pool: Arc<dyn Source>,
    borrow: Borrow<T>,
    waiters: Mutex<Waiters<Waiter<T>>>,
    /// One request at a time holds this, and gets more than [`LOGIN`]. So a server with only slower
    /// logins is still reached.
    patient: tokio::sync::Mutex<()>,
    sweeping: Arc<tokio::sync::Mutex<()>>,
    pub(crate) watch: PoolWatch,
}

struct Waiter<T> {
    sender: oneshot::Sender<Result<T, Error>>,
    /// The longest time for the patient request.
    patience: Duration,
}

impl Queue {
    pub(crate) fn new(pool: Arc<dyn Source>) -> Arc<Self> {
        let source = Arc::clone(&pool);
        Self::with_borrow(pool, move || {
            let source = Arc::clone(&source);
            Box::pin(async move { source.lend().await })
        })
    }
}

impl<T: Send + 'static> Queue<T> {
    /// Creates a queue whose connections come from `borrow`, which must use the same pool.
    pub(crate) fn with_borrow(
        pool: Arc<dyn Source>,
        borrow: impl Fn() -> BoxFuture<'static, Result<T, Error>> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            pool,
            borrow: Box::new(borrow),
            waiters: Mutex::new(Waiters::new()),
            patient: tokio::sync::Mutex::default(),
            sweeping: Arc::default(),
            watch: PoolWatch::default(),
        })
    }

    pub(crate) fn pool(&self) -> &dyn Source {
        &*self.pool
    }

    /// Waits for a connection. If this future is dropped, a login continues, and its connection
    /// joins the pool. `patience` is the time limit of the caller.
    pub(crate) async fn lend(self: &Arc<Self>, rank: Rank, patience: Duration) -> Result<T, Error> {
        let (sender, receiver) = oneshot::channel();
        let patience = patience.max(SILENCE);
        let ticket = self.waiters().enter(rank, Waiter { sender, patience });
        let _place = Place {
            queue: self,
            ticket,
        };
        self.ask();
        match receiver.await {
            Ok(lent) => lent,
            Err(_) => unreachable!("a waiter is removed only to be served, or by its own future"),
        }
    }

    /// Records that an operation was given up after it had got its connection.
    pub(crate) fn given_up(&self) {
        self.waiters().given_up();
    }

    /// Tests all idle connections in the background, and closes the silent ones. Call it when one
    /// connection is silent: otherwise each of the others would fail one more operation.
    pub(crate) fn sweep(&self) {
        let Ok(sweeping) = Arc::clone(&self.sweeping).try_lock_owned() else {
            return;
        };
        let pool = Arc::clone(&self.pool);
        tokio::spawn(async move {
            let idle = pool.usage().map_or(0, |usage| usage.idle);
            join_all((0..idle).map(|_| test_idle(&*pool))).await;
            drop(sweeping);
        });
    }

    /// Begins the requests to the pool that the waiters need.
    fn ask(self: &Arc<Self>) {
        let places = self.pool.size().unwrap_or(PLACES);
        while let Some((asked, patience)) = self.next_request(places) {
            let request = Request(Arc::clone(self));
            tokio::spawn(request.run(asked, patience));
        }
    }

    fn next_request(&self, places: usize) -> Option<(Asked, Duration)> {
        let mut waiters = self.waiters();
        let (asked, waiter) = waiters.ask(places)?;
        Some((asked, waiter.patience))
    }

    /// Borrows a connection, or returns `None` if the pool has gone silent.
    ///
    /// No pool reports whether a request still waits for a place. But a waiting request is woken
    /// when it gets one, and then with each step of a login. So the time counts from the last wake.
    async fn borrow_unless_silent(&self, patience: Duration) -> Option<Result<T, Error>> {
        let patient = self.patient.try_lock();
        let limit = if patient.is_ok() { patience } else { LOGIN };
        let (first_limit, mut connecting) = match self.pool.usage() {
            Some(usage) if usage.is_full => (QUEUED.max(patience), None),
            Some(_) => (limit, Some(self.watch.connecting())),
            None => (patience, None),
        };
        let mut request = (self.borrow)();
        let mut silence = pin!(sleep(first_limit));
        let mut is_woken = false;
        poll_fn(|cx| {
            if let Poll::Ready(lent) = request.as_mut().poll(cx) {
                return Poll::Ready(Some(lent));
            }
            if is_woken && !silence.is_elapsed() {
                silence.set(sleep(limit));
                connecting.get_or_insert_with(|| self.watch.connecting());
            }
            is_woken = true;
            silence.as_mut().poll(cx).map(|()| None)
        })
        .await
    }

    fn serve(&self, asked: Asked, lent: Result<T, Error>) {
        let waiter = match lent {
            Ok(_) => self.waiters().next(),
            Err(_) => self.waiters().next_to_fail(asked),
        };
        // A connection that no waiter takes returns to the pool.
        if let Some(waiter) = waiter {
            waiter.sender.send(lent).ok();
        }
    }
}

impl<T> Queue<T> {
    fn waiters(&self) -> MutexGuard<'_, Waiters<Waiter<T>>> {
        self.waiters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The place of a waiter. Dropping it leaves the queue.
struct Place<'a, T> {
    queue: &'a Queue<T>,
    ticket: Ticket,
}

impl<T> Drop for Place<'_, T> {
    fn drop(&mut self) {
        self.queue.waiters().leave(self.ticket);
    }
}

/// A request to the pool. It counts as under way until it is dropped.
struct Request<T>(Arc<Queue<T>>);

impl<T: Send + 'static> Request<T> {
    async fn run(self, asked: Asked, patience: Duration) {
        let queue = Arc::clone(&self.0);
        match queue.borrow_unless_silent(patience).await {
            Some(lent) => queue.serve(asked, lent),
            // The pool may have tested a dead connection.
            None => queue.sweep(),
        }
        drop(self);
        queue.ask();
    }
}

impl<T> Drop for Request<T> {
    fn drop(&mut self) {
        self.0.waiters().answered();
    }
}

async fn test_idle(pool: &dyn Source) {
    // A pool that tests the connection itself closes it if this future is dropped.
    let Ok(Ok(mut link)) = timeout(SWEEP, pool.lend()).await else {
        return;
    };
    let responded = timeout(SWEEP, link.batch("SELECT 1")).await;
    if !matches!(responded, Ok(Ok(()))) {
        telemetry::closed();
        link.close();
    }
}
