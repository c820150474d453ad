//! Pools and transactions of `sqlx`.
//!
//! Both drivers send PostgreSQL's binary format, so values are converted by the same code.

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use sqlx::encode::IsNull;
use sqlx::error::BoxDynError;
use sqlx::pool::PoolConnection;
use sqlx::postgres::types::Oid;
use sqlx::postgres::{PgArgumentBuffer, PgRow, PgTypeInfo};
use sqlx::{AssertSqlSafe, Encode, PgConnection, PgPool, PgTransaction, Postgres};
use sqlx::{Column as _, ConnectOptions as _, Executor as _, Row as _, ValueRef as _};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_postgres::types::{self, FromSql, Type};

use crate::Error;

use super::{Driver, Link, Parameter, RESPONSE_TIMEOUT, Request, Row, Source, Usage};

/// A pool connection. On drop, it returns to the pool, or is closed if it does not respond.
pub(crate) struct Pooled(Option<PoolConnection<Postgres>>);

impl Pooled {
    pub(crate) async fn acquire(pool: &PgPool) -> Result<Self, Error> {
        match pool.acquire().await {
            Ok(connection) => Ok(Self(Some(connection))),
            Err(error) => Err(Error::Pool(error.into())),
        }
    }

    pub(crate) fn connection(&mut self) -> &mut PgConnection {
        match &mut self.0 {
            Some(connection) => connection,
            None => unreachable!("the connection is taken only when this is dropped"),
        }
    }

    /// Takes the connection out of the pool, which may then open another.
    pub(crate) fn detach(mut self) -> PgConnection {
        match self.0.take() {
            Some(connection) => connection.detach(),
            None => unreachable!("the connection is taken only when this is dropped"),
        }
    }
}

/// `sqlx` pings a returned connection without a timeout. An unresponsive connection would keep its
/// pool slot for as long as its socket is open.
impl Drop for Pooled {
    fn drop(&mut self) {
        if let (Some(mut connection), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            let returning = connection.return_to_pool();
            runtime.spawn(async { timeout(RESPONSE_TIMEOUT, returning).await });
        }
    }
}

enum Lent {
    Pooled(Pooled),
    Detached(PgConnection),
}

impl Driver for PgPool {}

impl Source for PgPool {
    fn lend(&self) -> BoxFuture<'_, Result<Box<dyn Link>, Error>> {
        Box::pin(async { Ok(Box::new(Lent::Pooled(Pooled::acquire(self).await?)) as _) })
    }

    fn open(&self) -> Option<BoxFuture<'_, Result<Box<dyn Link>, Error>>> {
        let options = (!self.is_closed()).then(|| self.connect_options())?;
        Some(Box::pin(async move {
            let connection = options.connect().await;
            let connection = connection.map_err(|error| Error::Pool(error.into()))?;
            Ok(Box::new(Lent::Detached(connection)) as _)
        }))
    }

    fn size(&self) -> Option<usize> {
        self.options().get_max_connections().try_into().ok()
    }

    fn usage(&self) -> Option<Usage> {
        let idle = self.num_idle();
        let size = Self::size(self).try_into().ok()?;
        let unused = Source::size(self)?.saturating_sub(size);
        let free = idle.saturating_add(unused);
        Some(Usage { idle, free, size })
    }
}

impl Lent {
    fn connection(&mut self) -> &mut PgConnection {
        match self {
            Self::Pooled(pooled) => pooled.connection(),
            Self::Detached(connection) => connection,
        }
    }

    fn into_connection(self) -> PgConnection {
        match self {
            Self::Pooled(pooled) => pooled.detach(),
            Self::Detached(connection) => connection,
        }
    }
}

impl Link for Lent {
    fn batch<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            self.connection().execute(statement(sql)).await?;
            Ok(())
        })
    }

    fn last_text<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<Option<String>, Error>> {
        Box::pin(async move {
            let rows = self.connection().fetch_all(statement(sql)).await?;
            match rows.last() {
                Some(row) => Ok(row.try_get(0)?),
                None => Ok(None),
            }
        })
    }

    fn query<'a>(&'a mut self, request: Request<'a>) -> BoxFuture<'a, Result<Vec<Row>, Error>> {
        Box::pin(async move {
            if let Some(before) = request.before {
                self.batch(before).await?;
            }
            let (sql, parameters) = (request.sql, request.parameters);
            let rows = query(self.connection(), sql, parameters, request.is_prepared).await?;
            if let Some(after) = request.after {
                self.batch(after).await?;
            }
            Ok(rows)
        })
    }

    /// `sqlx` notices a broken connection only when it uses it.
    fn is_closed(&self) -> bool {
        false
    }

    fn close(self: Box<Self>) {
        drop(self.into_connection());
    }

    fn detach(self: Box<Self>) -> Result<Box<dyn Link>, Box<dyn Link>> {
        Ok(Box::new(Self::Detached(self.into_connection())))
    }
}

/// Runs a statement in a user's transaction, and returns its first row.
pub(crate) async fn first_row(
    transaction: &mut PgTransaction<'_>,
    sql: &str,
    parameters: &[Parameter<'_>],
) -> Result<Row, Error> {
    let rows = query(transaction, sql, parameters, false).await?;
    Ok(rows.into_iter().next().ok_or(sqlx::Error::RowNotFound)?)
}

/// The only variable parts of our statements are the quoted names of [`Tables`](crate::Tables).
const fn statement(sql: &str) -> AssertSqlSafe<&str> {
    AssertSqlSafe(sql)
}

/// Runs a statement. Behind a pooler, that must be in a transaction: `sqlx` parses and runs it in
/// two round trips.
async fn query(
    connection: &mut PgConnection,
    sql: &str,
    parameters: &[Parameter<'_>],
    is_prepared: bool,
) -> Result<Vec<Row>, Error> {
    let query = sqlx::query(statement(sql)).persistent(is_prepared);
    let values = parameters.iter().map(Value);
    let query = values.fold(query, sqlx::query::Query::bind);
    let rows = connection.fetch_all(query).await?;
    Ok(rows.into_iter().map(Row::Sqlx).collect())
}

pub(super) fn decode<'a, T: FromSql<'a>>(row: &'a PgRow, column: &str) -> Result<T, sqlx::Error> {
    let oid = row.try_column(column)?.type_info().oid();
    let kind = oid.and_then(|oid| Type::from_oid(oid.0));
    let Some(kind) = kind.filter(T::accepts) else {
        let message = format!("the column {column} has an unexpected type");
        return Err(sqlx::Error::Decode(message.into()));
    };
    let value = row.try_get_raw(column)?;
    let bytes = (!value.is_null()).then(|| value.as_bytes()).transpose();
    let decoded = bytes.and_then(|bytes| T::from_sql_nullable(&kind, bytes));
    decoded.map_err(sqlx::Error::Decode)
}

/// A parameter in the form that `sqlx` binds.
struct Value<'a>(&'a Parameter<'a>);

impl sqlx::Type<Postgres> for Value<'_> {
    /// Never used, because each value returns its own type.
    fn type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(Oid(Type::UNKNOWN.oid()))
    }
}

impl Encode<'_, Postgres> for Value<'_> {
    fn encode_by_ref(&self, buffer: &mut PgArgumentBuffer) -> Result<IsNull, BoxDynError> {
        let (value, kind) = self.0;
        let mut bytes = BytesMut::new();
        let is_null = value.to_sql_checked(kind, &mut bytes)?;
        buffer.extend_from_slice(&bytes);
        Ok(match is_null {
            types::IsNull::Yes => IsNull::Yes,
            types::IsNull::No => IsNull::No,
        })
    }

    fn produces(&self) -> Option<PgTypeInfo> {
        Some(PgTypeInfo::with_oid(Oid(self.0.1.oid())))
    }
}
