//! The row of `docs/guide/7-job.md` for a service with many jobs.

use std::sync::Arc;
use std::time::Duration;

use deadpool_postgres::{Object, Pool};
use mainstay::coordination::{ElectionConfig, LeaderElection};
use mainstay::schedule::{PeriodicJob, Schedule};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay_postgres::{Database, PostgresLease, PostgresStore};
use mainstay_store_examples::pool;
use mainstay_store_tests::{Proxy, postgres};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tower::BoxError;

use crate::{eventually, ready_pool};

const JOBS: u64 = 150;
const FINISHED_JOBS: &str = "SELECT DISTINCT job FROM runs";

async fn report(pool: &Pool, permits: &Semaphore, name: &str) -> Result<(), BoxError> {
    let _permit = permits.acquire().await?;
    let client = Object::take(pool.get().await?);
    let insert = "INSERT INTO runs SELECT $1 FROM pg_sleep(2)";
    client.execute(insert, &[&name]).await?;
    Ok(())
}

/// The jobs' searches fill their pool. Leases that shared it would expire.
async fn keep_terms_on_a_slow_link(direct: &Pool, proxy: &Proxy) {
    let client = direct.get().await.unwrap();
    let terms = "SELECT count(*), sum(token)::text FROM mainstay.leases";
    let terms = async || {
        let row = client.query_one(terms, &[]).await.unwrap();
        (row.get::<_, i64>(0), row.get::<_, Option<String>>(1))
    };
    eventually(async || terms().await.0.unsigned_abs() == JOBS).await;
    proxy.delay(Duration::from_millis(10));
    sleep(Duration::from_secs(3)).await;
    let first = terms().await;
    sleep(Duration::from_secs(20)).await;
    assert_eq!(terms().await, first, "a lease has expired");
    proxy.heal();
}

/// Without the permits, the runs would use up the server's connections.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `.ci/run failover` runs it"]
async fn many_jobs_run_once_with_a_pool_for_their_leases() {
    let engine = postgres(&["max_connections=50"]).await;
    let direct = ready_pool(engine.server.address()).await;
    let client = direct.get().await.unwrap();
    let table = "CREATE TABLE runs (job text)";
    client.batch_execute(table).await.unwrap();
    let proxy = Proxy::new(engine.server.address()).await;
    let url = format!("postgres://postgres@{}", proxy.address());
    let work = pool(&url, 10).unwrap();
    let records = Database::new(work.clone());
    let leases = Database::new(pool(&url, 10).unwrap());
    records.migrate().await.unwrap();

    let all_have_run = async move {
        while client.execute(FINISHED_JOBS, &[]).await.unwrap() < JOBS {
            sleep(Duration::from_millis(100)).await;
        }
    };
    let mut shutdown = Shutdown::on(all_have_run, ShutdownConfig::default()).unwrap();
    let permits = Arc::new(Semaphore::new(15));
    for number in 0..JOBS {
        let name = format!("job-{number}");
        let lease = PostgresLease::new(&leases, name.clone()).unwrap();
        let election = LeaderElection::new(name.clone(), lease, ElectionConfig::default());
        let (daily, window) = (Duration::from_hours(24), Duration::from_hours(7 * 24));
        let store = PostgresStore::new(&records);
        let job = PeriodicJob::catching_up(name.clone(), Schedule::every(daily), store, window);
        let (work, permits) = (work.clone(), Arc::clone(&permits));
        let run = async move |_, _| report(&work, &permits, &name).await;
        shutdown = shutdown.job(&election.unwrap(), job.unwrap(), run);
    }
    let running = timeout(Duration::from_mins(3), shutdown.run());
    let (ended, ()) = tokio::join!(running, keep_terms_on_a_slow_link(&direct, &proxy));
    ended.expect("some jobs have not run").unwrap();

    let client = direct.get().await.unwrap();
    assert_eq!(client.execute("SELECT FROM runs", &[]).await.unwrap(), JOBS);
    let log = std::fs::read_to_string(engine.folder.path().join("log")).unwrap();
    assert!(!log.contains("too many clients"));
}
