//! Pools whose hooks set the tenant of the caller's task, for each driver.

use futures::future::BoxFuture;
use mainstay_postgres::replicas::{Position, ReplicaDriver, Replicas};
use tokio_postgres::NoTls;
use tower::BoxError;

tokio::task_local! {
    pub(crate) static TENANT: u8;
}

/// Holds its connection for a moment, and returns the tenant of the session.
const WORK: &str = "SELECT current_setting('app.tenant') FROM pg_sleep(0.005)";

pub(crate) type Seen = BoxFuture<'static, Result<String, BoxError>>;

/// Each query returns the tenant that its connection had.
pub(crate) trait TenantPool: ReplicaDriver {
    fn with_hooks(url: &str, size: u32) -> Self;

    fn query(self) -> Seen;

    fn write(servers: Replicas<Self>) -> Seen;

    fn read(servers: Replicas<Self>) -> Seen;
}

fn set_tenant() -> String {
    let tenant = TENANT.try_with(u8::to_string);
    format!("SET app.tenant = '{}'", tenant.as_deref().unwrap_or("none"))
}

impl TenantPool for deadpool_postgres::Pool {
    fn with_hooks(url: &str, size: u32) -> Self {
        let hook = || {
            deadpool_postgres::Hook::async_fn(|client, _| {
                Box::pin(async {
                    let set = client.batch_execute(&set_tenant()).await;
                    set.map_err(deadpool_postgres::HookError::Backend)
                })
            })
        };
        Self::builder(deadpool_postgres::Manager::new(url.parse().unwrap(), NoTls))
            .max_size(size as usize)
            .post_create(hook())
            .post_recycle(hook())
            .build()
            .unwrap()
    }

    fn query(self) -> Seen {
        Box::pin(async move {
            let client = self.get().await?;
            Ok(client.query_typed_one(WORK, &[]).await?.get(0))
        })
    }

    fn write(servers: Replicas<Self>) -> Seen {
        Box::pin(async move {
            let work = async |client: &mut deadpool_postgres::Object| {
                client.query_typed_one(WORK, &[]).await
            };
            Ok(servers.write(&mut Position::default(), work).await?.get(0))
        })
    }

    fn read(servers: Replicas<Self>) -> Seen {
        Box::pin(async move {
            let work = async |client: &mut deadpool_postgres::Object| {
                client.query_typed_one(WORK, &[]).await
            };
            Ok(servers.read(&mut Position::default(), work).await?.get(0))
        })
    }
}

impl TenantPool for sqlx::PgPool {
    fn with_hooks(url: &str, size: u32) -> Self {
        async fn set(connection: &mut sqlx::PgConnection) -> sqlx::Result<()> {
            let sql = set_tenant();
            sqlx::Executor::execute(connection, sqlx::AssertSqlSafe(sql)).await?;
            Ok(())
        }
        sqlx::postgres::PgPoolOptions::new()
            .max_connections(size)
            .after_connect(|connection, _| Box::pin(set(connection)))
            .before_acquire(|connection, _| {
                Box::pin(async { set(connection).await.map(|()| true) })
            })
            .connect_lazy(url)
            .unwrap()
    }

    fn query(self) -> Seen {
        Box::pin(async move { Ok(sqlx::query_scalar(WORK).fetch_one(&self).await?) })
    }

    fn write(servers: Replicas<Self>) -> Seen {
        Box::pin(async move {
            let work = async |connection: &mut sqlx::PgConnection| {
                sqlx::query_scalar(WORK).fetch_one(connection).await
            };
            Ok(servers.write(&mut Position::default(), work).await?)
        })
    }

    fn read(servers: Replicas<Self>) -> Seen {
        Box::pin(async move {
            let work = async |connection: &mut sqlx::PgConnection| {
                sqlx::query_scalar(WORK).fetch_one(connection).await
            };
            Ok(servers.read(&mut Position::default(), work).await?)
        })
    }
}
