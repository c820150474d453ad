//! The program of `docs/scheduled-jobs.md`, with the real clock.

#![expect(clippy::unused_async, reason = "the report stands in for real work")]

use mainstay_store_tests::postgres;
use tokio::time::{sleep, timeout};

use crate::{PATIENCE, pool};

include!(concat!(env!("OUT_DIR"), "/job-postgres.rs"));

#[tokio::test]
async fn new_job_is_recorded_on_a_new_database() {
    let engine = postgres(&[]).await;
    let pool = pool(&engine).await;
    let client = pool.get().await.unwrap();
    let recorded = async {
        let find = "SELECT FROM mainstay.idempotency WHERE lease_until IS NULL";
        // The query fails until the program has created the table.
        while client.execute(find, &[]).await.unwrap_or(0) == 0 {
            sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        result = run(pool.clone()) => panic!("the program has ended: {result:?}"),
        recorded = timeout(PATIENCE, recorded) => recorded.expect("the job was not recorded"),
    }
}
