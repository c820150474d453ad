//! A dedicated connection outside the pool, called the reserve. It lets leases be renewed while
//! other work uses the whole pool.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::Error;
use crate::server::within;

use super::{Borrower, Link, RESPONSE_TIMEOUT, Request, Row};

/// How long an operation waits for the reserve before it also asks the pool.
const RESERVE_WAIT: Duration = Duration::from_millis(20);
/// How long an empty reserve waits for the pool before it opens a connection itself.
const POOL_WAIT: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Slot {
    link: Option<Box<dyn Link>>,
    /// Waits for a pool connection to replace `link`, if `link` was opened without the pool's
    /// hooks.
    successor: JoinSet<Box<dyn Link>>,
}

/// Keeps the first connection that it gets from the pool, until that connection breaks. The
/// connection belongs to no caller, so it serves only work of the whole process.
pub(crate) struct Reserve {
    pool: Arc<Borrower>,
    slot: Arc<Mutex<Slot>>,
}

impl Reserve {
    pub(crate) fn new(pool: Arc<Borrower>) -> Arc<Self> {
        Arc::new(Self {
            pool,
            slot: Arc::default(),
        })
    }

    /// Lends the reserve, or a connection of the pool if the reserve is in use.
    pub(crate) async fn lend(&self) -> Result<Box<dyn Link>, Error> {
        // Another lease may be using the reserve, and waiting for a lock.
        let pooled = async {
            sleep(RESERVE_WAIT).await;
            self.pool.lend().await
        };
        let slot = tokio::select! {
            biased;
            slot = Arc::clone(&self.slot).lock_owned() => slot,
            lent = pooled => return lent,
        };
        self.lend_from(slot).await
    }

    async fn lend_from(&self, mut slot: OwnedMutexGuard<Slot>) -> Result<Box<dyn Link>, Error> {
        if let Some(Ok(successor)) = slot.successor.try_join_next() {
            slot.link = Some(successor);
        }
        if slot.link.as_ref().is_some_and(|link| !link.is_closed()) {
            return Ok(Box::new(Reserved(slot)));
        }
        // In a task, so that the next attempt finds the connection if this future is dropped.
        // Otherwise, a slow server would never be reached within the short limits of a lease.
        let filled = tokio::spawn(fill(slot, Arc::clone(&self.pool))).await;
        filled.map_err(|ended| Error::Pool(ended.into()))?
    }

    /// Lends a connection of the pool, or the reserve if the pool is slow.
    #[cfg(feature = "saga")]
    pub(crate) async fn lend_after_pool(&self) -> Result<Box<dyn Link>, Error> {
        let reserved = async {
            // Longer than most connection attempts, so that a cold pool does not cause an extra
            // one.
            sleep(POOL_WAIT.saturating_mul(2)).await;
            let slot = Arc::clone(&self.slot).lock_owned().await;
            self.lend_from(slot).await
        };
        tokio::select! {
            biased;
            lent = self.pool.lend() => lent,
            lent = reserved => lent,
        }
    }
}

async fn fill(
    mut slot: OwnedMutexGuard<Slot>,
    pool: Arc<Borrower>,
) -> Result<Box<dyn Link>, Error> {
    let is_full = pool.pool().usage().is_some_and(|usage| usage.free == 0);
    let pooled = pool.lend();
    let lent = match pool.pool().open() {
        None => within(RESPONSE_TIMEOUT, pooled).await?,
        Some(open) => match timeout(POOL_WAIT, pooled).await {
            Ok(Ok(lent)) => lent,
            // The pool has failed to connect, and a second attempt would only double the work.
            Ok(Err(error)) if !is_full => return Err(error),
            Ok(Err(_)) | Err(_) => {
                let opened = within(RESPONSE_TIMEOUT, open).await?;
                if slot.successor.is_empty() {
                    slot.successor.spawn(successor(Arc::clone(&pool)));
                }
                opened
            }
        },
    };
    Ok(match lent.detach() {
        Ok(detached) => {
            slot.link = Some(detached);
            Box::new(Reserved(slot))
        }
        Err(pooled) => pooled,
    })
}

/// Takes a connection out of the pool, however long that takes.
async fn successor(pool: Arc<Borrower>) -> Box<dyn Link> {
    loop {
        let lent = pool.lend().await;
        if let Ok(Ok(detached)) = lent.map(Link::detach) {
            return detached;
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// The connection of a [`Reserve`], while an operation uses it.
struct Reserved(OwnedMutexGuard<Slot>);

impl Reserved {
    fn link(&mut self) -> &mut dyn Link {
        match self.0.link.as_deref_mut() {
            Some(link) => link,
            None => unreachable!("only a filled slot is lent"),
        }
    }
}

impl Link for Reserved {
    fn batch<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<(), Error>> {
        self.link().batch(sql)
    }

    fn last_text<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<Option<String>, Error>> {
        self.link().last_text(sql)
    }

    fn query<'a>(&'a mut self, request: Request<'a>) -> BoxFuture<'a, Result<Vec<Row>, Error>> {
        self.link().query(request)
    }

    fn is_closed(&self) -> bool {
        self.0.link.as_ref().is_none_or(|link| link.is_closed())
    }

    fn close(mut self: Box<Self>) {
        self.0.link = None;
    }

    fn detach(self: Box<Self>) -> Result<Box<dyn Link>, Box<dyn Link>> {
        Err(self)
    }
}
