//! The user's code for each driver of PostgreSQL. The pools have their default settings.

use std::time::Duration;

use futures::future::BoxFuture;
use mainstay_postgres::replicas::{Position, ReplicaDriver, Replicas};
use mainstay_postgres::{Call, Error};
use tokio::time::sleep;
use tokio_postgres::NoTls;
use tokio_postgres::types::Type;

const ON_REPLICA: &str = "SELECT pg_is_in_recovery()";

pub(crate) trait UserPool: ReplicaDriver {
    fn open_lazily(url: &str, size: u32) -> Self;

    /// Holds a connection, as a slow query does.
    fn occupy(self, time: Duration) -> BoxFuture<'static, ()>;

    /// Runs a call on the primary.
    fn write(servers: Replicas<Self>, call: Call) -> BoxFuture<'static, Result<Position, Error>>;

    /// Returns true if a replica has served the read.
    fn read(servers: Replicas<Self>, seen: Position) -> BoxFuture<'static, Result<bool, Error>>;
}

impl UserPool for deadpool_postgres::Pool {
    fn open_lazily(url: &str, size: u32) -> Self {
        let manager = deadpool_postgres::Manager::new(url.parse().unwrap(), NoTls);
        Self::builder(manager)
            .max_size(size as usize)
            .build()
            .unwrap()
    }

    fn occupy(self, time: Duration) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let _client = self.get().await;
            sleep(time).await;
        })
    }

    fn write(servers: Replicas<Self>, call: Call) -> BoxFuture<'static, Result<Position, Error>> {
        Box::pin(async move {
            let mut seen = Position::default();
            let write = async move |client: &mut deadpool_postgres::Object| {
                let arguments = call.arguments();
                let typed = arguments.iter().map(|value| (value as _, Type::TEXT));
                let typed: Vec<_> = typed.collect();
                client.query_typed(&call.sql(), &typed).await
            };
            servers.write(&mut seen, write).await?;
            Ok(seen)
        })
    }

    fn read(
        servers: Replicas<Self>,
        mut seen: Position,
    ) -> BoxFuture<'static, Result<bool, Error>> {
        Box::pin(async move {
            let read = async |client: &mut deadpool_postgres::Object| {
                client.query_typed_one(ON_REPLICA, &[]).await
            };
            Ok(servers.read(&mut seen, read).await?.get(0))
        })
    }
}

impl UserPool for sqlx::PgPool {
    fn open_lazily(url: &str, size: u32) -> Self {
        let options = sqlx::postgres::PgPoolOptions::new().max_connections(size);
        options.connect_lazy(url).unwrap()
    }

    fn occupy(self, time: Duration) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let _connection = self.acquire().await;
            sleep(time).await;
        })
    }

    fn write(servers: Replicas<Self>, call: Call) -> BoxFuture<'static, Result<Position, Error>> {
        Box::pin(async move {
            let mut seen = Position::default();
            let write = async move |connection: &mut sqlx::PgConnection| {
                let sql = call.sql();
                let mut query = sqlx::query(sqlx::AssertSqlSafe(sql));
                for argument in call.arguments() {
                    query = query.bind(argument);
                }
                query.execute(connection).await
            };
            servers.write(&mut seen, write).await?;
            Ok(seen)
        })
    }

    fn read(
        servers: Replicas<Self>,
        mut seen: Position,
    ) -> BoxFuture<'static, Result<bool, Error>> {
        Box::pin(async move {
            let read = async |connection: &mut sqlx::PgConnection| {
                sqlx::query_scalar(ON_REPLICA).fetch_one(connection).await
            };
            servers.read(&mut seen, read).await
        })
    }
}
