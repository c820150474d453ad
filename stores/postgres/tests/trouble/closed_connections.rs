//! A request for a lock replaces a connection that was closed while it was idle.

use std::assert_matches;
use std::time::Duration;

use futures::future::join_all;
use mainstay::coordination::{AcquireError, ElectionConfig, LeaderElection, LeaseStore as _};
use mainstay_postgres::{Database, PostgresLease};
use mainstay_store_tests::Proxy;
use sqlx::postgres::PgPoolOptions;
use tokio_postgres::Client;

use super::support::{Postgres, pool};
use super::{count, eventually, sqlx_pool, timing};

const OTHERS: &str =
    "pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";

/// Starts a server with tables, whose only connection is the returned one.
async fn start() -> (Postgres, deadpool_postgres::Object) {
    let postgres = Postgres::start().await;
    let pool = pool(postgres.server.address(), 1);
    Database::new(pool.clone()).migrate().await.unwrap();
    let admin = pool.get().await.unwrap();
    (postgres, admin)
}

async fn terminate_others(admin: &Client) {
    let terminate = format!("SELECT pg_terminate_backend(pid) FROM {OTHERS}");
    admin.batch_execute(&terminate).await.unwrap();
    eventually(async || count(admin, OTHERS).await == 0).await;
}

#[tokio::test]
async fn acquire_succeeds_right_after_the_connection_ends() {
    let (postgres, admin) = start().await;
    let proxy = Proxy::new(postgres.server.address()).await;
    for server_sends_reason in [true, false] {
        let close = async || {
            if server_sends_reason {
                terminate_others(&admin).await;
            } else {
                proxy.cut();
                eventually(async || count(&admin, OTHERS).await == 0).await;
            }
        };
        let database = Database::new(sqlx_pool(proxy.address(), 2));
        let lease = || PostgresLease::new(&database, "a").unwrap();
        let (mut leader, mut other) = (lease().timing(timing(60)), lease().timing(timing(60)));
        leader.acquire(None).await.unwrap();
        close().await;
        let found = other.acquire(None).await;
        assert_matches!(found, Err(AcquireError::Taken { .. }));
        leader.release().await;
        close().await;
        other.acquire(None).await.unwrap();
        other.release().await;
    }
}

#[tokio::test]
async fn acquire_passes_the_closed_connections_of_a_pool() {
    let (postgres, admin) = start().await;
    let url = format!("postgres://postgres@{}/postgres", postgres.server.address());
    let untested = PgPoolOptions::new().test_before_acquire(false);
    let pool = untested.connect_lazy(&url).unwrap();
    drop(join_all((0..4).map(|_| pool.acquire())).await);
    eventually(async || pool.num_idle() == 4).await;
    terminate_others(&admin).await;
    let lease = PostgresLease::new(&Database::new(pool), "a").unwrap();
    lease.timing(timing(60)).acquire(None).await.unwrap();
}

#[tokio::test]
async fn each_tick_runs_once_although_idle_sessions_end() {
    let (postgres, admin) = start().await;
    let nodes = [(); 3].map(|()| {
        let database = Database::new(sqlx_pool(postgres.server.address(), 2));
        // After a failure, this lease pauses for at least 3.75 s.
        let lease = PostgresLease::new(&database, "a").unwrap();
        LeaderElection::new("job", lease.timing(timing(60)), ElectionConfig::default()).unwrap()
    });
    let hold = Duration::from_secs(3);
    for tick in 0..3 {
        let tries = nodes.iter().map(|node| node.lead_once(hold, async |_| ()));
        let outputs = join_all(tries).await;
        let runs = outputs.into_iter().filter_map(Result::unwrap).count();
        assert_eq!(runs, 1, "tick {tick}");
        let leaders = "mainstay.leases WHERE holder IS NOT NULL";
        eventually(async || count(&admin, leaders).await == 0).await;
        terminate_others(&admin).await;
    }
}

/// A second attempt would find the lease taken, and would not release it.
#[tokio::test]
async fn request_that_may_begin_a_term_is_not_sent_again() {
    let (postgres, admin) = start().await;
    let end_the_session = "CREATE SEQUENCE takes;
        CREATE FUNCTION quit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            PERFORM nextval('takes'), pg_terminate_backend(pg_backend_pid()), pg_sleep(5);
            RETURN NEW;
        END $$;
        CREATE TRIGGER quit BEFORE UPDATE ON mainstay.leases FOR EACH ROW EXECUTE FUNCTION quit()";
    admin.batch_execute(end_the_session).await.unwrap();
    let database = Database::new(sqlx_pool(postgres.server.address(), 2));
    let lease = PostgresLease::new(&database, "a").unwrap();
    let result = lease.timing(timing(60)).acquire(None).await;
    let is_unavailable = matches!(result, Err(AcquireError::Unavailable { .. }));
    assert!(is_unavailable, "{result:?}");
    let once = "takes WHERE is_called AND last_value = 1";
    assert_eq!(count(&admin, once).await, 1);
}

#[tokio::test]
async fn server_that_ends_each_session_gets_two_attempts() {
    let (postgres, admin) = start().await;
    let end_the_session = "CREATE SEQUENCE reads;
        ALTER TABLE mainstay.leases RENAME TO rows;
        INSERT INTO mainstay.rows (name, token) VALUES ('a', 0);
        CREATE VIEW mainstay.leases AS SELECT * FROM mainstay.rows WHERE
            (nextval('reads'), pg_terminate_backend(pg_backend_pid()), pg_sleep(5))::text > ''";
    admin.batch_execute(end_the_session).await.unwrap();
    let database = Database::new(sqlx_pool(postgres.server.address(), 2));
    let lease = PostgresLease::new(&database, "a").unwrap();
    lease.timing(timing(60)).acquire(None).await.unwrap_err();
    assert_eq!(count(&admin, "reads WHERE last_value = 2").await, 1);
}
