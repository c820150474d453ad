//! Connections that cannot serve are replaced, and so are a lost host and a plan for a small table.

use std::time::Duration;

use deadpool_postgres::{Manager, Pool};
use futures::future::join_all;
use mainstay::idempotency::Store as _;
use mainstay_postgres::{Database, PostgresStore};
use mainstay_store_tests::{Distance, Route, Weather};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, timeout};
use tokio_postgres::NoTls;

use super::support::{Postgres, config};
use super::{claim, eventually};

/// Returns a pool without timeouts of its own.
fn patient_pool(config: tokio_postgres::Config, size: usize) -> Pool {
    let pool = Pool::builder(Manager::new(config, NoTls));
    pool.max_size(size).build().unwrap()
}

/// Runs `sql` on each connection of the pool.
async fn on_each(pool: &Pool, sql: &str) {
    for client in join_all((0..pool.status().max_size).map(|_| pool.get())).await {
        client.unwrap().batch_execute(sql).await.unwrap();
    }
}

/// Returns true if one of `callers` claims is served within a second.
async fn serves(store: &PostgresStore, callers: usize) -> bool {
    let call = async |_| timeout(Duration::from_secs(1), store.claim(&claim())).await;
    let results = join_all((0..callers).map(call)).await;
    results.iter().any(|result| matches!(result, Ok(Ok(_))))
}

#[tokio::test]
async fn second_host_is_reached_if_the_first_is_lost() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    // A listener with a full backlog responds to nothing, like a lost host.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let listener = socket.listen(0).unwrap();
    let lost = listener.local_addr().unwrap();
    let connect = |_| timeout(Duration::from_millis(300), TcpStream::connect(lost));
    let _backlog = join_all((0..3).map(connect)).await;

    let ports = format!("{},{}", lost.port(), postgres.server.address().port());
    let hosts = format!("host=127.0.0.1,127.0.0.1 port={ports} user=postgres connect_timeout=6");
    join_all([1, 8].map(async |size| {
        let pool = patient_pool(hosts.parse().unwrap(), size);
        let store = PostgresStore::new(&Database::new(pool.clone()));
        // One connection attempt after the other would take 48 s.
        eventually(async || serves(&store, 2 * size).await && pool.status().size == size).await;
    }))
    .await;
}

#[tokio::test]
async fn stalled_connection_attempt_ends_when_another_succeeds() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let route = Route::new(postgres.server.address(), Distance::default()).await;
    let pool = patient_pool(config(route.address()), 2);
    // With this limit, only the success of another attempt can end the stalled one in time.
    let database = Database::new(pool.clone()).time_limit(Duration::from_secs(600));
    let store = PostgresStore::new(&database);
    route.set(Weather::BlackHole);
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(3) {
        assert!(!serves(&store, 2).await);
    }
    route.set(Weather::Clear);
    eventually(async || serves(&store, 4).await && pool.status().size == 2).await;
}

#[tokio::test]
async fn one_failure_replaces_all_connections_with_its_fault() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    for fault in ["SET default_transaction_read_only = on", "DISCARD ALL"] {
        let pool = patient_pool(config(postgres.server.address()), 4);
        let store = PostgresStore::new(&Database::new(pool.clone()).prepared());
        on_each(&pool, "SELECT 1").await;
        // The pool lends its connections in turn.
        for _ in 0..4 {
            store.claim(&claim()).await.unwrap();
        }
        on_each(&pool, fault).await;
        store.claim(&claim()).await.unwrap_err();
        eventually(async || pool.status().size == 0).await;
        store.claim(&claim()).await.unwrap();
    }
}

#[tokio::test]
async fn claim_prepared_for_an_empty_table_uses_the_index() {
    let postgres = Postgres::start_with(&["plan_cache_mode=force_generic_plan"]).await;
    postgres.database().await;
    let pool = patient_pool(config(postgres.server.address()), 1);
    on_each(&pool, "VACUUM ANALYZE mainstay.idempotency").await;
    let store = PostgresStore::new(&Database::new(pool.clone()).prepared());
    store.claim(&claim()).await.unwrap();

    let client = pool.get().await.unwrap();
    let find = "SELECT name FROM pg_prepared_statements WHERE statement LIKE '_INSERT%'";
    let name: String = client.query_one(find, &[]).await.unwrap().get(0);
    let explain = format!("EXPLAIN EXECUTE {name} ('', '', '', 1, 1, 1)");
    let lines = client.query(&explain, &[]).await.unwrap();
    let plan: String = lines.iter().map(|line| line.get::<_, &str>(0)).collect();
    assert!(
        plan.contains("Index") && !plan.contains("Seq Scan"),
        "{plan}"
    );
}
