//! The statements and commits of an order, and of an idle replica, stay within their bounds.
//!
//! A busy machine adds polls to an order. So each count is tried several times, and one must pass.

use std::net::SocketAddr;
use std::time::Duration;

use mainstay::coordination::{LeaseStore as _, Timing, TimingConfig};
use mainstay_postgres::{Database, PostgresLease};
use mainstay_postgres_cost::{Books, Shop};
use mainstay_store_tests::{Engine, postgres};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_postgres::{Client, NoTls};

const TRIES: usize = 20;

/// A poll for work commits without an `END`.
const COUNTS: &str = "
SELECT coalesce(sum(calls), 0)::float8, coalesce(sum(calls) FILTER (
    WHERE query IN ('END', 'COMMIT') OR query LIKE 'SELECT CASE WHEN now()%'), 0)::float8
FROM pg_stat_statements WHERE dbid = (SELECT oid FROM pg_database WHERE datname = 'shop')";

#[derive(Clone, Copy, Debug)]
struct Counts {
    statements: f64,
    commits: f64,
}

/// A server that counts the statements in its database `shop`.
struct Counter {
    engine: Engine,
    admin: Client,
}

impl Counter {
    async fn start() -> Self {
        let engine = postgres(&["shared_preload_libraries=pg_stat_statements"]).await;
        let url = format!("postgres://postgres@{}", engine.server.address());
        let admin = loop {
            if let Ok((admin, connection)) = tokio_postgres::connect(&url, NoTls).await {
                tokio::spawn(connection);
                break admin;
            }
            sleep(Duration::from_millis(10)).await;
        };
        for sql in [
            "CREATE EXTENSION pg_stat_statements",
            "CREATE DATABASE shop",
        ] {
            admin.batch_execute(sql).await.unwrap();
        }
        Self { engine, admin }
    }

    fn address(&self) -> SocketAddr {
        self.engine.server.address()
    }

    async fn count(&self, work: impl Future<Output = ()>) -> Counts {
        let reset = "SELECT pg_stat_statements_reset()";
        self.admin.batch_execute(reset).await.unwrap();
        work.await;
        let row = self.admin.query_one(COUNTS, &[]).await.unwrap();
        let counts = Counts {
            statements: row.get(0),
            commits: row.get(1),
        };
        assert!(counts.commits > 0.0, "nothing was counted");
        counts
    }
}

async fn one_order<B: Books>() {
    let counter = Counter::start().await;
    let pool = B::pool_for(counter.address(), "shop").unwrap();
    let shop = Shop::open(pool).await.unwrap();
    let mut tries = Vec::new();
    for placed in 1..=TRIES {
        let order = async {
            shop.order().await.unwrap();
            shop.delivered(placed).await.unwrap();
            // Includes the polls that may follow a message.
            sleep(Duration::from_millis(700)).await;
        };
        let counts = counter.count(order).await;
        if counts.statements <= 60.0 && counts.commits <= 14.0 {
            return;
        }
        tries.push(counts);
    }
    panic!("{tries:?}");
}

#[tokio::test]
async fn order_takes_60_statements_and_14_commits_with_sqlx() {
    one_order::<sqlx::PgPool>().await;
}

#[tokio::test]
async fn order_takes_60_statements_and_14_commits_with_deadpool() {
    one_order::<deadpool_postgres::Pool>().await;
}

#[tokio::test]
async fn busy_pool_halves_the_statements_and_commits_of_an_order() {
    const CUSTOMERS: u8 = 60;
    let counter = Counter::start().await;
    let pool = sqlx::PgPool::pool_for(counter.address(), "shop").unwrap();
    let shop = Shop::open(pool).await.unwrap();
    let mut tries = Vec::new();
    for round in 1..=TRIES {
        let orders = async {
            let mut customers = JoinSet::new();
            for _ in 0..CUSTOMERS {
                let shop = shop.clone();
                customers.spawn(async move { shop.order().await.unwrap() });
            }
            customers.join_all().await;
            let placed = round * usize::from(CUSTOMERS);
            shop.delivered(placed).await.unwrap();
        };
        let counts = counter.count(orders).await;
        // Without batches, an order has 28 statements and 7 commits before its message is claimed.
        let orders = f64::from(CUSTOMERS);
        if counts.statements / orders <= 14.0 && counts.commits / orders <= 3.5 {
            return;
        }
        tries.push(counts);
    }
    panic!("{tries:?}");
}

/// The replica has a runner and a relay, and waits for a lease that another one holds.
#[tokio::test]
async fn idle_replica_sends_20_statements_a_second() {
    let counter = Counter::start().await;
    let pool = sqlx::PgPool::pool_for(counter.address(), "shop").unwrap();
    let shop = Shop::open(pool).await.unwrap();
    let lease = |database: &Database<_>| PostgresLease::new(database, "sales").unwrap();
    let hour = TimingConfig::default().ttl(Duration::from_hours(1));
    let mut leader = lease(shop.database()).timing(Timing::new(hour).unwrap());
    leader.acquire(None).await.unwrap();
    let mut follower = lease(shop.database());
    tokio::spawn(async move { follower.freed().await });

    let mut tries = Vec::new();
    for _ in 0..TRIES {
        let began = Instant::now();
        let counts = counter.count(sleep(Duration::from_millis(1500))).await;
        let rate = counts.statements / began.elapsed().as_secs_f64();
        if rate <= 20.0 {
            return;
        }
        tries.push(rate);
    }
    panic!("{tries:?}");
}
