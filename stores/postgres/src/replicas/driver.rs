//! Connections of both drivers, with the types that the user's closures need.

use futures_util::future::BoxFuture;
use tokio_postgres::SimpleQueryMessage;

use crate::{Borrowed, Driver, Error, Pool};

/// A pool that [`Replicas`](super::Replicas) can use: any [`Pool`], and with the feature
/// `sqlx-0_9` a `sqlx::PgPool`.
pub trait ReplicaDriver: Driver + Lend<Self::Client> {
    /// The connection that a closure gets: [`Pool::Connection`], or a `sqlx::PgConnection`.
    type Client: Send;
}

mod sealed {
    use super::{BoxFuture, Error};

    pub trait Lend<C> {
        fn borrow_client(&self) -> BoxFuture<'_, Result<Box<dyn Lent<C>>, Error>>;
    }

    /// Dropping it returns the connection to its pool.
    pub trait Lent<C>: Send {
        fn connection(&mut self) -> &mut C;

        /// Runs a simple query, and returns its first value.
        fn text(&mut self, sql: &'static str) -> BoxFuture<'_, Result<String, Error>>;

        /// Closes the connection, so that it is not lent again.
        fn discard(self: Box<Self>);
    }
}

use sealed::Lend;
pub(super) use sealed::Lent;

impl<P: Pool> ReplicaDriver for P {
    type Client = P::Connection;
}

impl<P: Pool> Lend<P::Connection> for P {
    fn borrow_client(&self) -> BoxFuture<'_, Result<Box<dyn Lent<P::Connection>>, Error>> {
        Box::pin(async {
            let borrowed = self.get().await;
            Ok(Box::new(borrowed.map_err(|error| Error::Pool(error.into()))?) as _)
        })
    }
}

impl<B: Borrowed> Lent<B> for B {
    fn connection(&mut self) -> &mut B {
        self
    }

    fn text(&mut self, sql: &'static str) -> BoxFuture<'_, Result<String, Error>> {
        Box::pin(async move {
            let messages = self.client().simple_query(sql).await?;
            let text = messages.iter().find_map(|message| match message {
                SimpleQueryMessage::Row(row) => row.get(0),
                _ => None,
            });
            Ok(text.unwrap_or_default().to_owned())
        })
    }

    fn discard(self: Box<Self>) {
        self.close();
    }
}

#[cfg(feature = "sqlx-0_9")]
mod with_sqlx {
    use sqlx::{Executor as _, PgConnection, PgPool, Row as _};

    use crate::driver::sqlx::Pooled;

    use super::{BoxFuture, Error, Lend, Lent, ReplicaDriver};

    impl ReplicaDriver for PgPool {
        type Client = PgConnection;
    }

    impl Lend<PgConnection> for PgPool {
        fn borrow_client(&self) -> BoxFuture<'_, Result<Box<dyn Lent<PgConnection>>, Error>> {
            Box::pin(async { Ok(Box::new(Pooled::acquire(self).await?) as _) })
        }
    }

    impl Lent<PgConnection> for Pooled {
        fn connection(&mut self) -> &mut PgConnection {
            Self::connection(self)
        }

        fn text(&mut self, sql: &'static str) -> BoxFuture<'_, Result<String, Error>> {
            Box::pin(async move { Ok(self.connection().fetch_one(sql).await?.try_get(0)?) })
        }

        fn discard(self: Box<Self>) {
            drop(self.detach());
        }
    }
}
