//! The recipe for deadpool-postgres, and the same shop in the other set-ups.

use crate::shop::{Setup, retried_timeout, without_stack};

include!(concat!(env!("OUT_DIR"), "/deadpool-postgres.rs"));

#[expect(dead_code, reason = "only `connect` differs from the page")]
mod short_wait {
    include!(concat!(env!("OUT_DIR"), "/deadpool-postgres-short-wait.rs"));

    pub(super) fn open(url: &str) -> (Pool, FunctionStack) {
        connect(url).unwrap()
    }
}

pub(crate) async fn create_tables(url: &str) {
    migrate(url).await.unwrap();
}

pub(crate) fn router(setup: Setup, url: &str) -> Router {
    _ = main; // It listens on a fixed port, so it is only compiled.
    let default_pool = || {
        let manager = deadpool_postgres::Manager::new(url.parse().unwrap(), tokio_postgres::NoTls);
        Pool::builder(manager).max_size(10).build().unwrap()
    };
    match setup {
        Setup::NoStack => bare_router(default_pool()),
        Setup::RetriedTimeout => page_router((default_pool(), retried_timeout())),
        Setup::PoolAlone => bare_router(connect(url).unwrap().0),
        Setup::Page => page_router(connect(url).unwrap()),
        Setup::ShortWait => page_router(short_wait::open(url)),
    }
}

fn page_router(state: (Pool, FunctionStack)) -> Router {
    let (pool, db) = state.clone();
    let read = move |Path(seconds): Path<f64>| async move {
        let result = db.run_if(is_busy, || read(&pool, seconds)).await;
        result.map_or_else(respond, IntoResponse::into_response)
    };
    Router::new()
        .route("/orders/{id}", post(order))
        .route("/reads/{seconds}", post(read))
        .with_state(state)
}

fn bare_router(pool: Pool) -> Router {
    let order = |State(pool): State<Pool>, Path(id): Path<i64>, item: String| async move {
        without_stack(sell(&pool, id, &item).await)
    };
    let read = |State(pool): State<Pool>, Path(seconds): Path<f64>| async move {
        without_stack(read(&pool, seconds).await)
    };
    Router::new()
        .route("/orders/{id}", post(order))
        .route("/reads/{seconds}", post(read))
        .with_state(pool)
}

async fn read(pool: &Pool, seconds: f64) -> Result<(), PoolError> {
    let client = pool.get().await?;
    client.execute("SELECT pg_sleep($1)", &[&seconds]).await?;
    Ok(())
}
