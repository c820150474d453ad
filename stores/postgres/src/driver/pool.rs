//! Pools of `tokio-postgres`.

use std::any::Any;

use futures_util::future::{BoxFuture, join};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, SimpleQueryMessage, Statement};

use crate::Error;
use crate::error::BoxError;

use super::{Link, Request, Row, Source, Usage};

/// Lends connections of `tokio-postgres`. A pool of `deadpool-postgres` 0.14 does, and with the
/// feature `deadpool-postgres-0_15` one of 0.15. Implement it for other pools.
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

/// Implements the traits for one version of `deadpool-postgres`, in a module of its own.
macro_rules! deadpool_driver {
    ($module:ident, $deadpool:ident) => {
        mod $module {
            use std::ops::DerefMut as _;

            use deadpool::managed::Manager as _;
            use $deadpool::{ClientWrapper, Object};

            use super::{
                Any, Borrowed, BoxFuture, Client, Error, Link, Pool, Statement, Type, Usage,
            };

            impl Pool for $deadpool::Pool {
                type Connection = Object;
                type Error = $deadpool::PoolError;

                async fn get(&self) -> Result<Object, Self::Error> {
                    Self::get(self).await
                }

                fn most_connections(&self) -> Option<usize> {
                    Some(self.status().max_size)
                }
            }

            impl Borrowed for Object {
                fn client(&self) -> &Client {
                    self
                }

                fn client_mut(&mut self) -> &mut Client {
                    ClientWrapper::deref_mut(self)
                }

                async fn prepare(
                    &self,
                    sql: &str,
                    types: &[Type],
                ) -> Result<Statement, tokio_postgres::Error> {
                    self.prepare_typed_cached(sql, types).await
                }

                fn close(self) {
                    drop(Self::take(self));
                }
            }

            /// A connection outside of its pool.
            struct Detached(ClientWrapper);

            impl Borrowed for Detached {
                fn client(&self) -> &Client {
                    &self.0
                }

                fn client_mut(&mut self) -> &mut Client {
                    &mut self.0
                }

                async fn prepare(
                    &self,
                    sql: &str,
                    types: &[Type],
                ) -> Result<Statement, tokio_postgres::Error> {
                    self.0.prepare_typed_cached(sql, types).await
                }

                fn close(self) {}
            }

            /// Returns `None` if the pool is closed or has another type.
            pub(super) fn open(
                pool: &dyn Any,
            ) -> Option<BoxFuture<'_, Result<Box<dyn Link>, Error>>> {
                let pool = pool.downcast_ref::<$deadpool::Pool>();
                let manager = pool.filter(|pool| !pool.is_closed())?.manager();
                Some(Box::pin(async {
                    let client = manager.create().await;
                    let mut client = client.map_err(|error| Error::Pool(error.into()))?;
                    manager.detach(&mut client);
                    Ok(Box::new(Detached(client)) as _)
                }))
            }

            /// Returns `None` if the pool has another type.
            pub(super) fn usage(pool: &dyn Any) -> Option<Usage> {
                let status = pool.downcast_ref::<$deadpool::Pool>()?.status();
                // A connection attempt counts in `waiting`, and not in `size`.
                let lent = status.size.saturating_sub(status.available);
                let taken = lent.saturating_add(status.waiting);
                Some(Usage {
                    idle: status.available,
                    free: status.max_size.saturating_sub(taken),
                    size: status.size,
                })
            }

            /// Returns the connection as the error if it has another type.
            pub(super) fn detach(link: Box<dyn Any>) -> Result<Box<dyn Link>, Box<dyn Any>> {
                match link.downcast::<Object>() {
                    Ok(object) => Ok(Box::new(Detached(Object::take(*object)))),
                    Err(link) => link.downcast::<Detached>().map(|link| link as _),
                }
            }
        }
    };
}

deadpool_driver!(v0_14, deadpool_postgres);
#[cfg(feature = "deadpool-postgres-0_15")]
deadpool_driver!(v0_15, deadpool_postgres_0_15);

// Without the feature, `v0_15` is an alias, so the second downcast repeats the first.
#[cfg(not(feature = "deadpool-postgres-0_15"))]
use v0_14 as v0_15;

impl<P: Pool> Source for P {
    fn lend(&self) -> BoxFuture<'_, Result<Box<dyn Link>, Error>> {
        Box::pin(async {
            let borrowed = self.get().await;
            let borrowed = borrowed.map_err(|error| Error::Pool(error.into()))?;
            Ok(Box::new(borrowed) as _)
        })
    }

    fn open(&self) -> Option<BoxFuture<'_, Result<Box<dyn Link>, Error>>> {
        v0_14::open(self).or_else(|| v0_15::open(self))
    }

    fn size(&self) -> Option<usize> {
        self.most_connections()
    }

    fn usage(&self) -> Option<Usage> {
        v0_14::usage(self).or_else(|| v0_15::usage(self))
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

    fn can_poll(&self) -> bool {
        true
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
        let detached = v0_14::detach(self).or_else(v0_15::detach);
        detached.map_err(|link| match link.downcast::<Self>() {
            Ok(link) => link as _,
            Err(_) => unreachable!("the connection is returned as it was"),
        })
    }
}
