//! The pool of `deadpool-postgres`, and the operations that a user's own [`Pool`] lacks.

use std::any::Any;
use std::ops::DerefMut as _;

use deadpool::managed::Manager as _;
use deadpool_postgres::{ClientWrapper, Object, PoolError};
use futures_util::future::BoxFuture;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Statement};

use crate::Error;

use super::{Borrowed, Link, Pool, Usage};

impl Pool for deadpool_postgres::Pool {
    type Connection = Object;
    type Error = PoolError;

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

    async fn prepare(&self, sql: &str, types: &[Type]) -> Result<Statement, tokio_postgres::Error> {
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

    async fn prepare(&self, sql: &str, types: &[Type]) -> Result<Statement, tokio_postgres::Error> {
        self.0.prepare_typed_cached(sql, types).await
    }

    fn close(self) {}
}

/// Returns `None` if the pool is closed or has another type.
pub(super) fn open(pool: &dyn Any) -> Option<BoxFuture<'_, Result<Box<dyn Link>, Error>>> {
    let pool = pool.downcast_ref::<deadpool_postgres::Pool>();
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
    let status = pool.downcast_ref::<deadpool_postgres::Pool>()?.status();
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
