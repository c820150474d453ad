//! A checked-out connection, and the checks before it returns to the pool.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tokio_postgres::error::SqlState;

use crate::Error;
use crate::driver::Borrower;

use super::cancelled::{CancelledStatements, WATCH_CONNECTION};
use super::driver::{Lent, ReplicaDriver};
use super::status::{QUERY, Status};

/// How long a cancelled statement may take to end by itself.
const GRACE: Duration = Duration::from_millis(100);

/// The pool of one server.
pub(super) struct Lender<P> {
    pub(super) borrower: Arc<Borrower>,
    cancelled: Arc<CancelledStatements>,
    pool: P,
}

impl<P: ReplicaDriver> Lender<P> {
    pub(super) fn new(pool: P) -> Self {
        let source = pool.clone().erase().0;
        Self {
            cancelled: Arc::new(CancelledStatements::new(Arc::clone(&source))),
            borrower: Borrower::new(source),
            pool,
        }
    }

    pub(super) async fn lend(&self) -> Result<Loan<P::Client>, Error> {
        let lent = self.borrower.lend_with(|| {
            let pool = self.pool.clone();
            Box::pin(async move { pool.borrow_client().await })
        });
        Ok(Loan {
            lent: Some(lent.await?),
            state: State::Idle,
            disconnect_check: DisconnectCheck::Unsupported,
            slot: None,
            cancelled: Arc::clone(&self.cancelled),
        })
    }
}

/// A borrowed connection that returns to its pool only after a successful status check.
pub(super) struct Loan<C: 'static> {
    /// `None` only while this is dropped.
    lent: Option<Box<dyn Lent<C>>>,
    state: State,
    disconnect_check: DisconnectCheck,
    /// The permit of a read on the primary. It is held as long as the read's statement runs.
    pub(super) slot: Option<OwnedSemaphorePermit>,
    cancelled: Arc<CancelledStatements>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Idle,
    /// A statement of a closure may be running.
    InUse,
    MustClose,
}

/// The session's check for a closed connection: `client_connection_check_interval`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DisconnectCheck {
    On,
    Off,
    Unsupported,
}

impl<C> Loan<C> {
    /// Checks the server. After an error, the connection will be closed.
    pub(super) async fn status(&mut self) -> Result<Status, Error> {
        if self.state == State::Idle {
            self.state = State::MustClose;
        }
        let text = self.lent().text(QUERY).await;
        self.state = State::MustClose;
        let text = match text {
            Err(error) if error.is(&SqlState::IN_FAILED_SQL_TRANSACTION) => String::new(),
            text => text?,
        };
        let (interval, status) = text.split_once(' ').ok_or(Error::OpenTransaction)?;
        let status = Status::parse(status).ok_or(Error::OpenTransaction)?;
        self.disconnect_check = match interval {
            "none" => DisconnectCheck::Unsupported,
            "0" => DisconnectCheck::Off,
            _ => DisconnectCheck::On,
        };
        self.state = State::Idle;
        Ok(status)
    }

    /// Returns the connection for a closure. A status check must have succeeded first.
    pub(super) async fn client(&mut self) -> &mut C {
        self.state = State::InUse;
        if self.disconnect_check == DisconnectCheck::Off {
            // If the connection is broken, the closure gets that error.
            let interval = self.lent().text(WATCH_CONNECTION).await;
            if interval.is_ok_and(|interval| interval != "0") {
                self.disconnect_check = DisconnectCheck::On;
            }
        }
        self.lent().connection()
    }

    /// Closes the connection, so that the pool opens a new one, perhaps to another server.
    pub(super) fn close(mut self) {
        self.state = State::MustClose;
    }

    /// Waits for the statement of a cancelled closure, or closes the connection to end it. Until
    /// then, the connection keeps its pool slot. Otherwise each cancelled call would add a running
    /// statement to the server.
    async fn finish_cancelled(mut self) {
        let (cancelled, is_watched) = (
            Arc::clone(&self.cancelled),
            self.disconnect_check == DisconnectCheck::On,
        );
        let mut check = pin!(self.status());
        if timeout(GRACE, &mut check).await.is_err() {
            select(check, Box::pin(cancelled.until_closing(is_watched))).await;
        }
    }

    fn lent(&mut self) -> &mut dyn Lent<C> {
        match self.lent.as_deref_mut() {
            Some(lent) => lent,
            None => unreachable!("the connection is taken only when this is dropped"),
        }
    }
}

impl<C> Drop for Loan<C> {
    fn drop(&mut self) {
        let Some(lent) = self.lent.take() else {
            return;
        };
        match (self.state, Handle::try_current()) {
            (State::Idle, _) => {}
            (State::InUse, Ok(runtime)) => {
                let loan = Self {
                    lent: Some(lent),
                    state: State::MustClose,
                    disconnect_check: self.disconnect_check,
                    slot: self.slot.take(),
                    cancelled: Arc::clone(&self.cancelled),
                };
                runtime.spawn(loan.finish_cancelled());
            }
            (State::InUse | State::MustClose, _) => lent.discard(),
        }
    }
}
