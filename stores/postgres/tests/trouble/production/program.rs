//! The first program of the README, with each driver, and a batch job that shares its pool.

use std::collections::BTreeSet;
use std::env::var;

/// The size of the handlers' pool, as in `main`.
pub(super) const POOL: u8 = 10;
/// Each batch worker repeats this query. The test decides how long it takes.
const BATCH: &str = "SELECT work('batch')";

#[expect(dead_code, reason = "`main` has a fixed port")]
mod with_deadpool {
    include!("service.rs");
    include!("deadpool.rs");

    pub(super) async fn run(address: &str, url: &str, workers: u8) -> Result<(), BoxError> {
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

#[expect(dead_code, reason = "`main` has a fixed port")]
mod with_sqlx {
    include!("service.rs");
    include!("sqlx.rs");

    pub(super) async fn run(address: &str, url: &str, workers: u8) -> Result<(), BoxError> {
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

#[test]
fn readme_starts_with_the_tested_program() {
    fn imports_and_code(program: &str) -> (BTreeSet<&str>, Vec<&str>) {
        let lines = program.lines().filter(|line| !line.is_empty());
        let (imports, code): (Vec<_>, _) = lines.partition(|line| line.starts_with("use "));
        (imports.into_iter().collect(), code)
    }

    let blocks = include_str!("../../../README.md").split("```");
    let mut programs = blocks.filter_map(|block| block.strip_prefix("rust")?.split_once('\n'));
    for tested in [
        concat!(include_str!("service.rs"), include_str!("deadpool.rs")),
        include_str!("sqlx.rs"),
    ] {
        let (_attributes, shown) = programs.next().unwrap();
        assert_eq!(imports_and_code(shown), imports_and_code(tested));
    }
}
