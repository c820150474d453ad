//! Messages that keep failing or were set aside: lists, retries and deletes them.

use std::time::SystemTime;

use tokio_postgres::types::Type;

use crate::driver::{Parameter, Row};
use crate::{Driver, Error};

use super::{Message, Outbox};

/// The number of messages that one statement retries.
const BATCH: i64 = 1000;

/// A message whose last attempt has failed, and that waits for the next one.
#[derive(Clone, Debug)]
pub struct Failing {
    id: String,
    message: Message,
    attempts: u32,
    error: String,
}

impl Failing {
    fn read(row: &Row, prefix: &str) -> Result<Self, Error> {
        Ok(Self {
            id: row.get("id")?,
            message: Message::read(row, prefix)?.0,
            attempts: row.get::<i32>("attempts")?.unsigned_abs(),
            error: String::from_utf8_lossy(row.get("error")?).into_owned(),
        })
    }

    /// Returns the id of the message.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the message.
    pub fn message(&self) -> &Message {
        &self.message
    }

    /// Returns the number of attempts.
    pub fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Returns the error of the last attempt.
    pub fn error(&self) -> &str {
        &self.error
    }
}

/// A message that was set aside after its last attempt.
#[derive(Clone, Debug)]
pub struct SetAside {
    failed: Failing,
    at: SystemTime,
}

impl SetAside {
    fn read(row: &Row, prefix: &str) -> Result<Self, Error> {
        Ok(Self {
            failed: Failing::read(row, prefix)?,
            at: row.get("settled_at")?,
        })
    }

    /// Returns the id of the message.
    pub fn id(&self) -> &str {
        self.failed.id()
    }

    /// Returns the message, or its readable parts if its row is not a valid message.
    pub fn message(&self) -> &Message {
        self.failed.message()
    }

    /// Returns the number of attempts.
    pub fn attempts(&self) -> u32 {
        self.failed.attempts()
    }

    /// Returns the error of the last attempt.
    pub fn error(&self) -> &str {
        self.failed.error()
    }

    /// Returns when the message was set aside, by the server's clock.
    pub fn at(&self) -> SystemTime {
        self.at
    }
}

impl<P: Driver> Outbox<P> {
    /// Returns up to `limit` waiting messages that have failed at least once, the oldest first.
    ///
    /// It may read all waiting messages, so use [`status`](Self::status) for a health check.
    ///
    /// # Errors
    /// Returns an error if the database does not respond in time.
    pub async fn failing(&self, limit: u32) -> Result<Vec<Failing>, Error> {
        let (server, statements) = (&self.queues.server, &self.queues.statements);
        let limit: [Parameter<'_>; 1] = [(&i64::from(limit), Type::INT8)];
        let rows = server
            .query("outbox_list", &statements.list_failing, &limit)
            .await?;
        let read = |row| Failing::read(row, &statements.prefix);
        rows.iter().map(read).collect()
    }

    /// Returns up to `limit` messages that were set aside, the oldest first.
    ///
    /// # Errors
    /// Returns an error if the database does not respond in time.
    pub async fn set_aside(&self, limit: u32) -> Result<Vec<SetAside>, Error> {
        let (server, statements) = (&self.queues.server, &self.queues.statements);
        let limit: [Parameter<'_>; 1] = [(&i64::from(limit), Type::INT8)];
        let rows = server
            .query("outbox_list", &statements.list, &limit)
            .await?;
        let read = |row| SetAside::read(row, &statements.prefix);
        rows.iter().map(read).collect()
    }

    /// Delivers messages that were set aside, with new attempts. Messages of their key that waited
    /// for them follow. Returns the number of messages that were found.
    ///
    /// Like [`delete`](Self::delete), it can unblock a key that another message has stopped.
    ///
    /// # Errors
    /// Returns an error if the database does not respond in time.
    pub async fn retry(&self, ids: &[impl AsRef<str>]) -> Result<u64, Error> {
        let ids = ids.iter().map(AsRef::as_ref).collect();
        self.retry_some(Some(ids)).await
    }

    /// Does the same as [`retry`](Self::retry) for all messages that were set aside.
    ///
    /// # Errors
    /// Returns an error if the database does not respond in time. Some messages may have been
    /// retried.
    pub async fn retry_all(&self) -> Result<u64, Error> {
        self.retry_some(None).await
    }

    /// Deletes messages that are [failing](Self::failing) or were set aside. Messages of their key
    /// that waited for them are delivered. Returns the number of deleted messages.
    ///
    /// It skips a message while a relay is delivering it. Call it again after that attempt.
    ///
    /// After a change of [`Poisoned`](super::Poisoned) from `SkipMessage` to `StopKey`, a key can
    /// have an old skipped message, and a newer one that stops it. Deleting the old message also
    /// unblocks that key, so retry or delete the newer one first.
    ///
    /// # Errors
    /// Returns an error if the database does not respond in time. Some messages may have been
    /// deleted.
    pub async fn delete(&self, ids: &[impl AsRef<str>]) -> Result<u64, Error> {
        let (server, statements) = (&self.queues.server, &self.queues.statements);
        let ids: Vec<_> = ids.iter().map(AsRef::as_ref).collect();
        let parameters: [Parameter<'_>; 1] = [(&ids, Type::TEXT_ARRAY)];
        let mut count = 0_usize;
        for delete in [&statements.delete, &statements.delete_failing] {
            // The second statement reads all waiting messages, so it runs only if it is needed.
            if count < ids.len() {
                let deleted = server.query("outbox_delete", delete, &parameters).await?;
                count = count.saturating_add(deleted.len());
                self.wake();
            }
        }
        Ok(count.try_into().unwrap_or(u64::MAX))
    }

    /// Goes through the messages once, so that it ends even if relays set them aside again.
    async fn retry_some(&self, ids: Option<Vec<&str>>) -> Result<u64, Error> {
        let (server, statements) = (&self.queues.server, &self.queues.statements);
        let (mut count, mut last) = (0_usize, 0_i64);
        loop {
            let parameters: [Parameter<'_>; 3] = [
                (&ids, Type::TEXT_ARRAY),
                (&last, Type::INT8),
                (&BATCH, Type::INT8),
            ];
            let retried = server.query("outbox_retry", &statements.retry, &parameters);
            let retried = retried.await?;
            self.wake();
            count = count.saturating_add(retried.len());
            match retried.last() {
                Some(row) => last = row.get("number")?,
                None => return Ok(count.try_into().unwrap_or(u64::MAX)),
            }
        }
    }
}
