//! A borrowed connection, and its transaction.

use std::pin::pin;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};
use tokio_postgres::error::SqlState;

use crate::driver::{ACCEPTS_WRITES, HAS_STATEMENTS, Link, Parameter, Request, Row};
use crate::server::Server;
use crate::{Error, telemetry};

/// The timeout of the health check after a failed or cancelled operation.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// Commits a transaction.
const END: &str = "END";
/// Suppresses the server's warning about a rollback outside a transaction. The driver would log
/// that warning.
const SUPPRESS_WARNINGS: &str = "SET LOCAL client_min_messages = error";

/// A borrowed connection that returns to the pool only if it works.
///
/// The first statement begins a transaction with the settings of the [`Server`]. After an error, a
/// timeout or a cancelled operation, the server may still be busy or may have become a standby. The
/// transaction is then rolled back, and the connection is checked in the background.
pub(crate) struct Connection<'a> {
    /// `None` only while this is dropped.
    link: Option<Box<dyn Link>>,
    server: &'a Server,
    /// True from the first statement until the response to the commit.
    is_open: bool,
    /// True if a statement has returned an error.
    has_failed: bool,
    /// True if the server no longer has a statement that the driver has prepared.
    has_lost_statements: bool,
    last_sent: Instant,
}

impl<'a> Connection<'a> {
    pub(crate) fn new(link: Box<dyn Link>, server: &'a Server) -> Self {
        Self {
            link: Some(link),
            server,
            is_open: false,
            has_failed: false,
            has_lost_statements: false,
            last_sent: Instant::now(),
        }
    }

    /// Runs a statement, and leaves the transaction open.
    pub(crate) async fn query(
        &mut self,
        sql: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, Error> {
        self.send(sql, parameters, None).await
    }

    /// Runs a statement and commits, in one round trip. The server commits even if this future is
    /// dropped.
    pub(crate) async fn query_and_commit(
        &mut self,
        sql: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, Error> {
        let rows = self.send(sql, parameters, Some(END)).await?;
        self.is_open = false;
        Ok(rows)
    }

    /// Polls the server for `condition` in one round trip. Returns false only if it certainly does
    /// not hold. The connection must have no open transaction. See [`poller`](crate::poller).
    pub(crate) async fn poll_condition(&mut self, condition: &str) -> Result<bool, Error> {
        let poll = self.server.poller.begin(condition, self.server.limit());
        self.is_open = true;
        let digits = self.link().last_text(&poll.sql).await;
        // A failed poll ends its own implicit transaction, so it needs no rollback.
        let digits = digits.map_err(found_transaction)?;
        self.is_open = false;
        Ok(poll.end(&digits.unwrap_or_default()))
    }

    /// Runs statements without parameters, and leaves the transaction open.
    pub(crate) async fn batch(&mut self, sql: &str) -> Result<(), Error> {
        if let Some(begin) = self.begin() {
            let begun = self.link().batch(begin).await;
            begun.map_err(|error| self.failed(error))?;
        }
        let result = self.link().batch(sql).await;
        result.inspect_err(|_| self.has_failed = true)
    }

    pub(crate) async fn commit(&mut self) -> Result<(), Error> {
        if self.is_open {
            self.link().batch(END).await?;
            self.is_open = false;
        }
        Ok(())
    }

    async fn send(
        &mut self,
        sql: &str,
        parameters: &[Parameter<'_>],
        after: Option<&str>,
    ) -> Result<Vec<Row>, Error> {
        let request = Request {
            before: self.begin(),
            sql,
            parameters,
            is_prepared: self.server.is_prepared,
            after,
        };
        let rows = self.link().query(request).await;
        rows.map_err(|error| self.failed(error))
    }

    /// Records the error of a request that may have begun the transaction.
    fn failed(&mut self, error: Error) -> Error {
        self.has_failed = true;
        self.has_lost_statements |= error.is(&SqlState::INVALID_SQL_STATEMENT_NAME);
        found_transaction(error)
    }

    /// Returns the commands that begin the transaction, unless it has begun.
    fn begin(&mut self) -> Option<&'a str> {
        let was_open = std::mem::replace(&mut self.is_open, true);
        (!was_open).then_some(self.server.begin())
    }

    /// Returns the driver's connection, and records that a statement is sent now.
    fn link(&mut self) -> &mut dyn Link {
        self.last_sent = Instant::now();
        match self.link.as_deref_mut() {
            Some(link) => link,
            None => unreachable!("the link is taken only when this is dropped"),
        }
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        let Some(link) = self.link.take().filter(|_| self.is_open) else {
            return;
        };
        let is_closed = link.is_closed();
        let unchecked = UncheckedConnection(Some(link));
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        if self.has_lost_statements {
            // The driver would keep using the lost statements, so the connection is closed.
            telemetry::closed();
            self.server.borrower.check_idle(HAS_STATEMENTS);
        } else if !is_closed {
            let left = self.server.limit().saturating_sub(self.last_sent.elapsed());
            runtime.spawn(unchecked.check(self.server.clone(), left, self.has_failed));
        }
    }
}

/// Logs a warning and returns `OpenTransaction` if `BEGIN` failed because the connection came from
/// the pool with an open transaction. That transaction is then rolled back.
fn found_transaction(error: Error) -> Error {
    let fate = if error.is(&SqlState::ACTIVE_SQL_TRANSACTION) {
        "is rolled back"
    } else if error.is(&SqlState::IN_FAILED_SQL_TRANSACTION) {
        "has failed and is rolled back"
    } else {
        return error;
    };
    telemetry::found_transaction(fate);
    Error::OpenTransaction
}

/// A connection that may be in a transaction. Dropping it closes it.
struct UncheckedConnection(Option<Box<dyn Link>>);

impl UncheckedConnection {
    /// Returns the connection to the pool if it responds and accepts writes.
    ///
    /// The connection keeps its pool slot until the server has ended the statement, which takes at
    /// most `left`. If it were closed earlier, the statement would continue, and the pool would
    /// open an additional connection.
    async fn check(mut self, server: Server, left: Duration, has_failed: bool) {
        let Some(link) = self.0.as_deref_mut() else {
            return;
        };
        let works = {
            let mut works = pin!(accepts_writes(link, has_failed));
            let mut response = timeout(CHECK_TIMEOUT, &mut works).await;
            if response.is_err() {
                server.report_unresponsive();
                response = timeout(left, works).await;
            }
            response.inspect_err(|_| server.report_unresponsive())
        };
        match works {
            Ok(Ok(())) => return drop(self.0.take()),
            Ok(Err(error)) if error.is(&SqlState::RAISE_EXCEPTION) => {
                server.borrower.check_idle(ACCEPTS_WRITES);
            }
            Ok(Err(_)) | Err(_) => {}
        }
        telemetry::closed();
    }
}

impl Drop for UncheckedConnection {
    fn drop(&mut self) {
        if let Some(link) = self.0.take() {
            link.close();
        }
    }
}

/// Ends the transaction, and fails on a server that accepts no writes. It takes one round trip,
/// because an overload causes many of these checks.
async fn accepts_writes(link: &mut dyn Link, has_failed: bool) -> Result<(), Error> {
    let roll_back = format!("ROLLBACK; {ACCEPTS_WRITES}");
    // A failed transaction accepts nothing before its rollback.
    let first = if has_failed {
        roll_back.clone()
    } else {
        format!("{SUPPRESS_WARNINGS}; {roll_back}")
    };
    if link.batch(&first).await.is_ok() {
        return Ok(());
    }
    // The cancelled statement may still fail. `sqlx` then returns that error first, so try again.
    link.batch(&roll_back).await
}
