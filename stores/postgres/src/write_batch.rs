//! Batches writes that wait for a connection at the same time into one statement and one commit.
//!
//! The first write is the batch's leader: it waits for a connection, and other writes join
//! meanwhile. No write waits for a batch to fill, so batches grow only when the pool is busy. All
//! writes use the leader's connection, so batching needs
//! [`shared_connections`](crate::Database::shared_connections).
//!
//! A batch is only an optimisation. A write that the batch has not confirmed is sent again
//! separately, whatever the cause. So each write must be safe to retry, as after a lost reply.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout};
use tokio_postgres::types::Type;

use crate::Error;
use crate::connection::Connection;
use crate::driver::{Parameter, Row};
use crate::server::{Server, within};

/// The most writes in a batch, and the most bytes of each. So a statement has at most 1 MiB.
const WRITES_MAX: usize = 64;
const WRITE_BYTES_MAX: usize = 16 * 1024;
/// No write joins an older batch, because that batch's leader may soon time out.
const JOIN_WINDOW: Duration = Duration::from_millis(100);
/// How long a member waits for the batch's response before it sends its write separately.
const MEMBER_TIMEOUT: Duration = Duration::from_millis(500);

/// A value of a write.
pub(crate) enum Value {
    Integer(i64),
    Text(Option<String>),
    Bytes(Option<Vec<u8>>),
}

/// The row that a write has returned.
pub(crate) struct Written {
    #[cfg_attr(not(feature = "saga"), expect(dead_code, reason = "keys need no row"))]
    pub(crate) row: Row,
    /// The time of the statement and its commit.
    #[cfg_attr(not(feature = "saga"), expect(dead_code, reason = "keys need no time"))]
    pub(crate) took: Duration,
}

/// Forms the batches for one kind of write.
#[derive(Debug)]
pub(crate) struct WriteBatcher {
    operation: &'static str,
    /// Takes an array for each value. Returns a row for each applied write. The column `place` is
    /// the write's position in the arrays, from 1.
    sql: String,
    /// Only the leader keeps a batch alive. If it is cancelled, the members write separately.
    newest: Mutex<Weak<WriteBatch>>,
}

struct WriteBatch {
    began: Instant,
    /// `None` when the leader has its connection.
    members: Mutex<Option<Vec<Member>>>,
}

struct Member {
    values: Vec<Value>,
    sent: oneshot::Sender<()>,
    written: oneshot::Sender<Written>,
}

/// The receiving ends of a [`Member`]'s channels.
struct Receivers {
    sent: oneshot::Receiver<()>,
    written: oneshot::Receiver<Written>,
}

impl WriteBatcher {
    pub(crate) fn new(operation: &'static str, sql: String) -> Self {
        Self {
            operation,
            sql,
            newest: Mutex::default(),
        }
    }

    /// Writes `values` in a batch, and returns the result of `confirmed`. If the batch does not
    /// confirm the write, runs `alone`. Both count as one operation, with one time limit.
    pub(crate) async fn write<'a, T, F>(
        &self,
        server: &'a Server,
        values: Vec<Value>,
        confirmed: fn(Written) -> T,
        alone: impl Fn(Connection<'a>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        if !server.is_shared || values.iter().map(Value::size).sum::<usize>() > WRITE_BYTES_MAX {
            return server.run(self.operation, alone).await;
        }
        let operation = server.operation(self.operation);
        let alone = &alone;
        let write = async {
            let (own_batch, receivers) = self.join(values);
            if let Some(batch) = &own_batch {
                // Lets other ready tasks join, such as those that the previous batch has just
                // woken.
                yield_now().await;
                let lead = |connection| self.lead(batch, connection, alone);
                if let Some(result) = server.attempts(&operation, lead).await? {
                    return Ok(result);
                }
            }
            let was_sent = operation.in_pool(receivers.sent).await.is_ok();
            if let Ok(Ok(written)) = timeout(MEMBER_TIMEOUT, receivers.written).await {
                return Ok(confirmed(written));
            }
            match server.attempts(&operation, alone).await {
                // `Stalled` promises that nothing was sent, but the batch may still commit.
                Err(Error::Stalled) if was_sent => Err(Error::TimedOut(MEMBER_TIMEOUT)),
                result => result,
            }
        };
        let result = within(server.limit(), write).await;
        operation.end(&result);
        result
    }

    /// Adds a write to the newest batch. Returns a new batch if the caller must lead it.
    fn join(&self, values: Vec<Value>) -> (Option<Arc<WriteBatch>>, Receivers) {
        let (member, receivers) = Member::new(values);
        let now = Instant::now();
        let mut newest = self.newest.lock();
        let is_young = |batch: &Arc<WriteBatch>| now.duration_since(batch.began) < JOIN_WINDOW;
        if let Some(batch) = newest.upgrade().filter(is_young) {
            let mut members = batch.members.lock();
            if let Some(members) = members
                .as_mut()
                .filter(|members| members.len() < WRITES_MAX)
            {
                members.push(member);
                return (None, receivers);
            }
        }
        let batch = Arc::new(WriteBatch {
            began: now,
            members: Mutex::new(Some(vec![member])),
        });
        *newest = Arc::downgrade(&batch);
        (Some(batch), receivers)
    }

    /// Closes a batch and writes it. Returns the result of `alone` if no other write has joined.
    async fn lead<'a, T, F>(
        &self,
        batch: &WriteBatch,
        connection: Connection<'a>,
        alone: &impl Fn(Connection<'a>) -> F,
    ) -> Result<Option<T>, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut members = batch.members.lock().take().unwrap_or_default();
        members.retain(|member| !member.written.is_closed());
        if members.len() <= 1 {
            return alone(connection).await.map(Some);
        }
        // One bad value fails the statement. Each write is then sent separately, for its own
        // result.
        self.write_all(connection, members).await.ok();
        Ok(None)
    }

    async fn write_all(
        &self,
        mut connection: Connection<'_>,
        members: Vec<Member>,
    ) -> Result<(), Error> {
        let mut columns = Vec::new();
        let mut replies = Vec::new();
        for member in members {
            append(&mut columns, member.values);
            member.sent.send(()).ok();
            replies.push(Some(member.written));
        }
        let parameters: Vec<_> = columns.iter().map(Column::parameter).collect();
        let sent = Instant::now();
        let rows = connection.query_and_commit(&self.sql, &parameters).await?;
        let took = sent.elapsed();
        for row in rows {
            let index = row.get::<i64>("place")?.saturating_sub(1);
            let index = usize::try_from(index).unwrap_or(usize::MAX);
            if let Some(reply) = replies.get_mut(index).and_then(Option::take) {
                reply.send(Written { row, took }).ok();
            }
        }
        Ok(())
    }
}

impl Member {
    fn new(values: Vec<Value>) -> (Self, Receivers) {
        let (notice, sent) = oneshot::channel();
        let (reply, written) = oneshot::channel();
        let member = Self {
            values,
            sent: notice,
            written: reply,
        };
        (member, Receivers { sent, written })
    }
}

impl Value {
    fn size(&self) -> usize {
        match self {
            Self::Integer(_) => size_of::<i64>(),
            Self::Text(text) => text.as_ref().map_or(0, String::len),
            Self::Bytes(bytes) => bytes.as_ref().map_or(0, Vec::len),
        }
    }
}

/// The values that all writes have at one position.
enum Column {
    Integer(Vec<i64>),
    Text(Vec<Option<String>>),
    Bytes(Vec<Option<Vec<u8>>>),
}

impl Column {
    fn parameter(&self) -> Parameter<'_> {
        match self {
            Self::Integer(values) => (values, Type::INT8_ARRAY),
            Self::Text(values) => (values, Type::TEXT_ARRAY),
            Self::Bytes(values) => (values, Type::BYTEA_ARRAY),
        }
    }
}

/// Adds the values of one write to the columns. The first write creates them.
fn append(columns: &mut Vec<Column>, values: Vec<Value>) {
    for (position, value) in values.into_iter().enumerate() {
        match (columns.get_mut(position), value) {
            (None, Value::Integer(value)) => columns.push(Column::Integer(vec![value])),
            (None, Value::Text(value)) => columns.push(Column::Text(vec![value])),
            (None, Value::Bytes(value)) => columns.push(Column::Bytes(vec![value])),
            (Some(Column::Integer(column)), Value::Integer(value)) => column.push(value),
            (Some(Column::Text(column)), Value::Text(value)) => column.push(value),
            (Some(Column::Bytes(column)), Value::Bytes(value)) => column.push(value),
            (Some(_), _) => unreachable!("writes of one kind have the same types"),
        }
    }
}
