//! The program of `docs/scheduled-jobs.md`, with the real clock.

use mainstay_store_tests::postgres;

use crate::{eventually, ready_pool};

include!(concat!(env!("OUT_DIR"), "/job-postgres.rs"));

/// The first call fails. A sequence keeps its value after a rollback.
const PROCEDURE: &str = "
CREATE TABLE reports (start timestamptz);
CREATE SEQUENCE calls;
CREATE PROCEDURE build_report(start timestamptz) LANGUAGE sql
    AS 'INSERT INTO reports SELECT start WHERE 1 / (nextval(''calls'') - 1) >= 0'";

#[tokio::test]
async fn two_replicas_build_one_report_despite_a_failure() {
    let engine = postgres(&[]).await;
    let pool = ready_pool(engine.server.address()).await;
    let client = pool.get().await.unwrap();
    client.batch_execute(PROCEDURE).await.unwrap();
    let recorded = eventually(async || {
        let find = "SELECT FROM mainstay.idempotency WHERE lease_until IS NULL";
        // The query fails until the program has created the table.
        client.execute(find, &[]).await.is_ok_and(|rows| rows > 0)
    });
    let replica = || run(Arc::new(App { pool: pool.clone() }));
    tokio::select! {
        result = replica() => panic!("a replica has ended: {result:?}"),
        result = replica() => panic!("a replica has ended: {result:?}"),
        () = recorded => {}
    }
    // The test may span 02:00, so it checks each period.
    let reports = "SELECT (start AT TIME ZONE 'UTC')::time = '02:00' AND count(*) = 1
        AND start > now() - interval '25 hours' FROM reports GROUP BY start";
    let periods = client.query(reports, &[]).await.unwrap();
    assert!(!periods.is_empty());
    assert!(periods.iter().all(|row| row.get(0)));
}
