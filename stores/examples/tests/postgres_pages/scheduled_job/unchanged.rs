//! The whole program for PostgreSQL, with the real clock and its table from the page.

#![expect(
    clippy::disallowed_methods,
    reason = "a schedule follows the wall clock"
)]
#![expect(clippy::unused_async, reason = "the report stands in for real work")]

use mainstay_store_tests::postgres;

use crate::{PATIENCE, pool};

include!(concat!(env!("OUT_DIR"), "/job-postgres.rs"));

const TABLE: &str = "CREATE TABLE reports (hour bigint PRIMARY KEY)";

#[tokio::test]
async fn current_hour_is_recorded_on_a_new_database() {
    assert!(include_str!("../../../../../docs/scheduled-jobs.md").contains(TABLE));
    let engine = postgres(&[]).await;
    let (pool, hour) = (pool(&engine).await, current_hour());
    let client = pool.get().await.unwrap();
    client.batch_execute(TABLE).await.unwrap();
    let recorded = async {
        let find = "SELECT FROM reports WHERE hour >= $1";
        while client.execute(find, &[&hour]).await.unwrap() == 0 {
            sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        result = run(pool.clone()) => panic!("the program has ended: {result:?}"),
        recorded = timeout(PATIENCE, recorded) => recorded.expect("no report was recorded"),
    }
}
