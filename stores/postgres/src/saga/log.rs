//! The log of sagas.

use std::sync::Arc;
use std::time::Duration;

use mainstay_saga::log::{Backlog, Lane, Record, SagaLog, Status};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_postgres::Transaction;
use tokio_postgres::types::Type;

use crate::call::Argument;
use crate::connection::Connection;
use crate::driver::{Parameter, Row};
use crate::server::{Server, Supply, micros};
use crate::write_batch::{Value, WriteBatcher, Written};
use crate::{Call, Database, Driver, Error};

use super::statements::{Statements, configure, duration};

/// A write that takes longer may have waited for a standby until an operator cancelled the wait.
/// It is above the round trip to a standby on the same continent.
const SLOW_COMMIT: Duration = Duration::from_millis(100);

/// The log for a [`Runner`](mainstay_saga::Runner). All replicas share it.
#[derive(Clone, Debug)]
pub struct PostgresLog {
    /// For the runner's own work. It may use a dedicated connection.
    server: Server,
    /// For reads and repairs that a caller asks for. It uses only that caller's connection.
    for_callers: Server,
    statements: Arc<Statements>,
    /// True if the last claim of the oldest sagas found none. The next one then polls first.
    is_idle: Arc<Mutex<bool>>,
}

/// The rows that a statement has written, and the time of the statement and its commit.
#[derive(Default)]
struct Committed {
    rows: Vec<Row>,
    took: Duration,
}

/// The sagas that a claim takes, and their lease.
struct ClaimRequest<'a> {
    name: &'a str,
    version: u32,
    lease: Duration,
    limit: u32,
}

impl PostgresLog {
    /// Uses the tables of `database`. [`Database::migrate_sagas`] creates them.
    pub fn new<P: Driver>(database: &Database<P>) -> Self {
        let server = configure(&database.server_for_sagas());
        let for_callers = if server.is_shared {
            server.clone()
        } else {
            server.supplied(Supply::Pool)
        };
        Self {
            server,
            for_callers,
            statements: Arc::new(Statements::new(&database.tables)),
            is_idle: Arc::default(),
        }
    }

    /// Starts a saga if the transaction commits, and only then. The record comes from
    /// [`Runner::prepare`](mainstay_saga::Runner::prepare).
    ///
    /// Returns false if the saga exists. If you retry a transaction after a lost reply, that shows
    /// that the earlier one has committed.
    ///
    /// # Errors
    /// Returns [`Error::OtherInput`] if the saga exists with another input. Any error aborts the
    /// outermost transaction, also from inside a nested one.
    pub async fn stage(&self, transaction: &Transaction<'_>, saga: Record) -> Result<bool, Error> {
        Ok(self.stage_call(saga).guard(transaction).await? == "true")
    }

    /// Does the same as [`stage`](Self::stage) in a transaction of `sqlx` 0.9.
    ///
    /// # Errors
    /// As [`stage`](Self::stage).
    #[cfg(feature = "sqlx-0_9")]
    pub async fn stage_sqlx_0_9(
        &self,
        transaction: &mut sqlx::PgTransaction<'_>,
        saga: Record,
    ) -> Result<bool, Error> {
        Ok(self.stage_call(saga).guard_sqlx(transaction).await? == "true")
    }

    /// Returns the statement of [`stage`](Self::stage), for a transaction of any other driver. Its
    /// result is `true` or `false`.
    pub fn stage_call(&self, saga: Record) -> Call {
        let arguments = [
            Argument::Text(Some(saga.name)),
            Argument::Text(Some(saga.id)),
            Argument::Integer(saga.version.into()),
            Argument::Text(Some(saga.fingerprint)),
            Argument::Integer(saga.revision),
            Argument::Text(Some(saga.step)),
            Argument::Bytes(Some(saga.data)),
        ];
        Call::new(&self.statements.stage, arguments)
    }

    /// Writes a whole record, in a batch or with the statement `alone`. Returns the written row.
    async fn write(
        &self,
        batcher: &WriteBatcher,
        alone: &str,
        record: &Record,
        due_in: Duration,
    ) -> Result<Option<Row>, Error> {
        let values = values(record, due_in);
        let confirmed = |written: Written| Committed {
            rows: vec![written.row],
            took: written.took,
        };
        let alone = |connection| write_on(connection, alone, record, due_in);
        let committed = batcher
            .write(&self.server, values, confirmed, alone)
            .await?;
        Ok(self.durable(committed).await?.pop())
    }

    /// Returns the rows of a write on which a step may depend. After `pg_cancel_backend`, the
    /// server reports a commit that its synchronous standby lacks. So a second commit follows a
    /// slow one.
    async fn durable(&self, committed: Committed) -> Result<Vec<Row>, Error> {
        if let Some(row) = committed
            .rows
            .first()
            .filter(|_| committed.took >= SLOW_COMMIT)
        {
            self.confirm(row).await?;
        }
        Ok(committed.rows)
    }

    /// Waits until the synchronous standby has a row, if the server has such a standby.
    async fn confirm(&self, row: &Row) -> Result<(), Error> {
        if !row.get::<bool>("has_standby")? {
            return Ok(());
        }
        let (name, id): (&str, &str) = (row.get("name")?, row.get("id")?);
        let revision: i64 = row.get("revision")?;
        let parameters: [Parameter<'_>; 3] = [
            (&name, Type::TEXT),
            (&id, Type::TEXT),
            (&revision, Type::INT8),
        ];
        let confirm = &self.statements.confirm;
        let found = self.server.query("saga_confirm", confirm, &parameters);
        // Without a row, a failover has lost the write.
        found.await?.pop().map(drop).ok_or(Error::Contended)
    }

    /// Runs a claim. `among` selects the sagas, unless the statement takes the oldest of all. With
    /// a `condition`, the claim runs only if a read-only poll finds that the condition may hold.
    async fn take(
        &self,
        sql: &str,
        request: ClaimRequest<'_>,
        among: Option<Parameter<'_>>,
        condition: Option<&str>,
    ) -> Result<Vec<Record>, Error> {
        let version = i64::from(request.version);
        let lease = micros(request.lease);
        let limit = i64::from(request.limit);
        let mut parameters: Vec<Parameter<'_>> = vec![
            (&request.name, Type::TEXT),
            (&version, Type::INT8),
            (&lease, Type::INT8),
            (&limit, Type::INT8),
        ];
        parameters.extend(among);
        let claim = |connection| claim_on(connection, condition, sql, &parameters);
        let committed = self.server.run("saga_claim", claim).await?;
        let rows = self.durable(committed).await?;
        rows.iter().map(read_row).collect()
    }

    async fn read(
        &self,
        operation: &'static str,
        sql: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Record>, Error> {
        let rows = self.for_callers.query(operation, sql, parameters).await?;
        rows.iter().map(read_row).collect()
    }
}

impl SagaLog for PostgresLog {
    type Error = Error;

    async fn create(&self, record: &Record, due_in: Duration) -> Result<Record, Error> {
        let Statements {
            create,
            create_many,
            ..
        } = &*self.statements;
        let stored = self.write(create_many, create, record, due_in).await?;
        read_row(&stored.ok_or(Error::Contended)?)
    }

    async fn save(&self, record: &Record, due_in: Duration) -> Result<bool, Error> {
        let Statements {
            save, save_many, ..
        } = &*self.statements;
        let saved = self.write(save_many, save, record, due_in).await?;
        Ok(saved.is_some())
    }

    async fn replace(&self, record: &Record) -> Result<bool, Error> {
        let sql = &self.statements.replace;
        let replace = |connection| write_on(connection, sql, record, Duration::ZERO);
        let committed = self.for_callers.run("saga_replace", replace).await?;
        Ok(!self.durable(committed).await?.is_empty())
    }

    async fn renew(&self, record: &Record, due_in: Duration) -> Result<bool, Error> {
        let parameters: [Parameter<'_>; 4] = [
            (&record.name, Type::TEXT),
            (&record.id, Type::TEXT),
            (&record.revision, Type::INT8),
            (&micros(due_in), Type::INT8),
        ];
        let renew = &self.statements.renew;
        let renewed = self.server.query("saga_renew", renew, &parameters).await?;
        Ok(!renewed.is_empty())
    }

    async fn claim(
        &self,
        name: &str,
        version: u32,
        lease: Duration,
        limit: u32,
    ) -> Result<Vec<Record>, Error> {
        let request = ClaimRequest {
            name,
            version,
            lease,
            limit,
        };
        let is_idle = *self.is_idle.lock();
        let condition = is_idle.then(|| self.statements.is_due(name, version));
        let sql = &self.statements.claim;
        let records = self.take(sql, request, None, condition.as_deref()).await?;
        *self.is_idle.lock() = records.is_empty();
        Ok(records)
    }

    async fn claim_lane(
        &self,
        name: &str,
        version: u32,
        lease: Duration,
        limit: u32,
        lane: Lane,
    ) -> Result<Vec<Record>, Error> {
        let number: i32 = match lane {
            Lane::Takeover => 1,
            Lane::FailingTakeover => 2,
            Lane::Undo => 3,
            Lane::New => 4,
            _ => return self.claim(name, version, lease, limit).await,
        };
        let request = ClaimRequest {
            name,
            version,
            lease,
            limit,
        };
        let among: Parameter<'_> = (&number, Type::INT4);
        self.take(&self.statements.claim_lane, request, Some(among), None)
            .await
    }

    async fn claim_ids(
        &self,
        name: &str,
        version: u32,
        lease: Duration,
        limit: u32,
        ids: &[String],
    ) -> Result<Vec<Record>, Error> {
        let request = ClaimRequest {
            name,
            version,
            lease,
            limit,
        };
        let among: Parameter<'_> = (&ids, Type::TEXT_ARRAY);
        self.take(&self.statements.claim_ids, request, Some(among), None)
            .await
    }

    async fn get_many(&self, name: &str, ids: &[String]) -> Result<Vec<Record>, Error> {
        let parameters: [Parameter<'_>; 2] = [(&name, Type::TEXT), (&ids, Type::TEXT_ARRAY)];
        let get_many = &self.statements.get_many;
        let rows = self.server.query("saga_get", get_many, &parameters).await?;
        rows.iter().map(read_row).collect()
    }

    async fn list(
        &self,
        name: &str,
        status: Status,
        after: &str,
        limit: u32,
    ) -> Result<Vec<Record>, Error> {
        let parameters: [Parameter<'_>; 4] = [
            (&name, Type::TEXT),
            (&label(status), Type::TEXT),
            (&after, Type::TEXT),
            (&i64::from(limit), Type::INT8),
        ];
        let list = &self.statements.list;
        // The right index depends on the status, so no plan fits all calls.
        let server = self.for_callers.unprepared();
        let rows = server.query("saga_list", list, &parameters).await?;
        rows.iter().map(read_row).collect()
    }

    async fn get(&self, name: &str, id: &str) -> Result<Option<Record>, Error> {
        let parameters: [Parameter<'_>; 2] = [(&name, Type::TEXT), (&id, Type::TEXT)];
        let get = &self.statements.get;
        Ok(self.read("saga_get", get, &parameters).await?.pop())
    }

    async fn stuck(&self, name: &str, limit: u32) -> Result<Vec<Record>, Error> {
        let limit = i64::from(limit);
        let parameters: [Parameter<'_>; 2] = [(&name, Type::TEXT), (&limit, Type::INT8)];
        let stuck = &self.statements.stuck;
        self.read("saga_stuck", stuck, &parameters).await
    }

    async fn backlog(&self, name: &str) -> Result<Backlog, Error> {
        let parameters: [Parameter<'_>; 1] = [(&name, Type::TEXT)];
        let sql = &self.statements.backlog;
        let rows = self.server.query("saga_backlog", sql, &parameters).await?;
        let Some(row) = rows.first() else {
            unreachable!("an aggregate returns one row");
        };
        Ok(Backlog {
            stuck: row.get::<i64>("stuck")?.unsigned_abs(),
            overdue: duration(row.get("overdue")?),
        })
    }

    async fn clean_up(&self, name: &str, retention: Duration, limit: u32) -> Result<usize, Error> {
        let parameters: [Parameter<'_>; 3] = [
            (&name, Type::TEXT),
            (&micros(retention), Type::INT8),
            (&i64::from(limit), Type::INT8),
        ];
        let sql = &self.statements.clean_up;
        let removed = self.server.query("saga_clean_up", sql, &parameters).await?;
        Ok(removed.len())
    }
}

/// Runs a statement that takes a whole record.
async fn write_on(
    connection: Connection<'_>,
    sql: &str,
    record: &Record,
    due_in: Duration,
) -> Result<Committed, Error> {
    let parameters: [Parameter<'_>; 11] = [
        (&record.name, Type::TEXT),
        (&record.id, Type::TEXT),
        (&i64::from(record.version), Type::INT8),
        (&record.fingerprint, Type::TEXT),
        (&record.revision, Type::INT8),
        (&label(record.status), Type::TEXT),
        (&i64::from(record.claims), Type::INT8),
        (&record.step, Type::TEXT),
        (&record.reason.as_bytes(), Type::BYTEA),
        (&record.data, Type::BYTEA),
        (&micros(due_in), Type::INT8),
    ];
    commit(connection, sql, &parameters).await
}

/// Returns the parameters of [`write_on`] as the values for a batch.
fn values(record: &Record, due_in: Duration) -> Vec<Value> {
    let text = |text: &str| Value::Text(Some(text.to_owned()));
    let bytes = |bytes: &[u8]| Value::Bytes(Some(bytes.to_vec()));
    vec![
        text(&record.name),
        text(&record.id),
        Value::Integer(record.version.into()),
        text(&record.fingerprint),
        Value::Integer(record.revision),
        text(label(record.status)),
        Value::Integer(record.claims.into()),
        text(&record.step),
        bytes(record.reason.as_bytes()),
        bytes(&record.data),
        Value::Integer(micros(due_in)),
    ]
}

async fn claim_on(
    mut connection: Connection<'_>,
    condition: Option<&str>,
    sql: &str,
    parameters: &[Parameter<'_>],
) -> Result<Committed, Error> {
    match condition {
        Some(condition) if !connection.poll_condition(condition).await? => Ok(Committed::default()),
        _ => commit(connection, sql, parameters).await,
    }
}

async fn commit(
    mut connection: Connection<'_>,
    sql: &str,
    parameters: &[Parameter<'_>],
) -> Result<Committed, Error> {
    let sent = Instant::now();
    let rows = connection.query_and_commit(sql, parameters).await?;
    let took = sent.elapsed();
    Ok(Committed { rows, took })
}

const fn label(status: Status) -> &'static str {
    match status {
        Status::Running => "running",
        Status::Stuck => "stuck",
        Status::Done => "done",
        Status::Undone => "undone",
    }
}

/// Accepts any value in a column, so a row that was changed by hand stops no other saga.
fn read_row(row: &Row) -> Result<Record, Error> {
    let number = |column| Ok::<u32, Error>(row.get::<i64>(column)?.try_into().unwrap_or(u32::MAX));
    let stored: &str = row.get("status")?;
    let mut statuses = [Status::Running, Status::Done, Status::Undone].into_iter();
    let status = statuses.find(|status| label(*status) == stored);
    Ok(Record {
        name: row.get("name")?,
        id: row.get("id")?,
        version: number("version")?,
        fingerprint: row.get("fingerprint")?,
        revision: row.get("revision")?,
        status: status.unwrap_or(Status::Stuck),
        claims: number("claims")?,
        step: row.get("step")?,
        reason: String::from_utf8_lossy(row.get("reason")?).into_owned(),
        data: row.get("data")?,
        overdue: duration(row.get("overdue")?),
    })
}
