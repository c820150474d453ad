//! The first program of the README, with each driver, and a batch job that shares its pool.

use std::env::var;

/// The size of the handlers' pool, as in `main`.
pub(super) const POOL: u8 = 10;
/// Each batch worker repeats this query. The test decides how long it takes.
const BATCH: &str = "SELECT work('batch')";

mod with_deadpool {
    include_page::include_page!("stores/postgres/README.md", "## Production set-up");

    pub(super) async fn run(address: &str, url: &str, workers: u8) -> Result<(), BoxError> {
        // The page's `main` has a fixed port.
        _ = main;
        let app_pool = pool(url, super::POOL.into())?;
        for pool in vec![app_pool.clone(); workers.into()] {
            tokio::spawn(async move {
                loop {
                    if let Ok(client) = pool.get().await {
                        client.batch_execute(super::BATCH).await.unwrap();
                    }
                }
            });
        }
        serve(address, url, app_pool).await
    }
}

mod with_sqlx {
    // As the page asks, the block for sqlx replaces the last four functions and their imports.
    include_page::include_page!(
        "stores/postgres/README.md",
        "## Production set-up",
        "use std::time",
        "use axum::{BoxError",
        "use deadpool_postgres",
        "use mainstay::idempotency::release_key",
        "use tokio::time",
        "async fn charge",
        "async fn reply",
        "fn nothing_written",
        "fn pool"
    );
    include_page::include_page!("stores/postgres/README.md", "### With sqlx");

    pub(super) async fn run(address: &str, url: &str, workers: u8) -> Result<(), BoxError> {
        // The page's `main` has a fixed port.
        _ = main;
        let app_pool = pool(url, super::POOL.into())?;
        for pool in vec![app_pool.clone(); workers.into()] {
            tokio::spawn(async move {
                loop {
                    sqlx::query(super::BATCH).execute(&pool).await.ok();
                }
            });
        }
        serve(address, url, app_pool).await
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "the other tests start it as a process"]
async fn process() {
    let Ok(driver) = var("SHOP_DRIVER") else {
        return;
    };
    let address = var("SHOP_ADDRESS").unwrap();
    let url = var("SHOP_DATABASE").unwrap();
    let workers = var("SHOP_BATCH_WORKERS").unwrap().parse().unwrap();
    if driver == "sqlx" {
        with_sqlx::run(&address, &url, workers).await.unwrap();
    } else {
        with_deadpool::run(&address, &url, workers).await.unwrap();
    }
}
