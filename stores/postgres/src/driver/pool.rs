//! Pools of `tokio-postgres`.

use futures_util::future::{BoxFuture, join};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, SimpleQueryMessage, Statement};

use crate::Error;
use crate::error::BoxError;

use super::{Link, Request, Row, Source, Usage, deadpool};

/// Lends connections of `tokio-postgres`. A pool of `deadpool-postgres` 0.15 does. Implement it for
/// other pools.
///
/// No connection is held while a handler or a leader's task runs.
pub trait Pool: Clone + Send + Sync + 'static {
    /// A borrowed connection. Dropping it returns it to the pool.
    type Connection: Borrowed;
    /// The error of a pool that has no connection to lend.
    type Error: Into<BoxError> + Send;

    /// Borrows a connection. It runs in the task of the caller, and only that caller gets the
    /// result. Some work [has no caller](crate#tenants).
    fn get(&self) -> impl Future<Output = Result<Self::Connection, Self::Error>> + Send;

    /// Returns the size of the pool when it is full. [`Replicas`](crate::replicas::Replicas) keeps
    /// half of the primary's pool free of reads. The default is `None`: reads may use all of it.
    fn most_connections(&self) -> Option<usize> {
        None
    }
}

/// A connection that was borrowed from a [`Pool`].
pub trait Borrowed: Send + Sync + 'static {
    /// Returns the client.
    fn client(&self) -> &Client;

    /// Returns the client, for transactions.
    fn client_mut(&mut self) -> &mut Client;

    /// Prepares a statement, or returns it from a cache of the connection. Only used with
    /// [`Database::prepared`](crate::Database::prepared). The default implementation has no cache.
    fn prepare(
        &self,
        sql: &str,
        types: &[Type],
    ) -> impl Future<Output = Result<Statement, tokio_postgres::Error>> + Send {
        self.client().prepare_typed(sql, types)
    }

    /// Closes the connection, so that the pool does not lend it again.
    fn close(self);
}

impl<P: Pool> Source for P {
    fn lend(&self) -> BoxFuture<'_, Result<Box<dyn Link>, Error>> {
        Box::pin(async {
            let borrowed = self.get().await;
            let borrowed = borrowed.map_err(|error| Error::Pool(error.into()))?;
            Ok(Box::new(borrowed) as _)
        })
    }

    fn open(&self) -> Option<BoxFuture<'_, Result<Box<dyn Link>, Error>>> {
        deadpool::open(self)
    }

    fn size(&self) -> Option<usize> {
        self.most_connections()
    }

    fn usage(&self) -> Option<Usage> {
        deadpool::usage(self)
    }
}

impl<B: Borrowed> Link for B {
    fn batch<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async { Ok(self.client().batch_execute(sql).await?) })
    }

    fn last_text<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<Option<String>, Error>> {
        Box::pin(async {
            let messages = self.client().simple_query(sql).await?;
            for message in messages.iter().rev() {
                if let SimpleQueryMessage::Row(row) = message {
                    return Ok(row.try_get(0)?.map(str::to_owned));
                }
            }
            Ok(None)
        })
    }

    /// `join` polls in order, and the client sends a request when it is first polled. So all three
    /// parts take one round trip.
    fn query<'a>(&'a mut self, request: Request<'a>) -> BoxFuture<'a, Result<Vec<Row>, Error>> {
        let borrowed = &*self;
        let client = borrowed.client();
        let batch = move |sql: Option<&'a str>| async move {
            match sql {
                Some(sql) => client.batch_execute(sql).await,
                None => Ok(()),
            }
        };
        let Request {
            sql, parameters, ..
        } = request;
        let query = async move {
            let (rows, after) = if request.is_prepared {
                let (values, types): (Vec<_>, Vec<_>) = parameters.iter().cloned().unzip();
                let statement = borrowed.prepare(sql, &types).await?;
                join(client.query(&statement, &values), batch(request.after)).await
            } else {
                join(client.query_typed(sql, parameters), batch(request.after)).await
            };
            rows.and_then(|rows| after.map(|()| rows))
        };
        Box::pin(async move {
            let (before, rows) = join(batch(request.before), query).await;
            before?;
            Ok(rows?.into_iter().map(Row::Tokio).collect())
        })
    }

    fn is_closed(&self) -> bool {
        self.client().is_closed()
    }

    fn close(self: Box<Self>) {
        Borrowed::close(*self);
    }

    fn detach(self: Box<Self>) -> Result<Box<dyn Link>, Box<dyn Link>> {
        deadpool::detach(self).map_err(|link| match link.downcast::<Self>() {
            Ok(link) => link as _,
            Err(_) => unreachable!("the connection is returned as it was"),
        })
    }
}
