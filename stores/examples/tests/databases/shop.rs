//! A shop with its own tables, its customers, and the audit of its rows.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::{Request, StatusCode};
use axum::{Router, body::Body};
use mainstay::stack::{FunctionStack, Stack};
use mainstay_store_tests::Proxy;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_postgres::{Client, NoTls};
use tower::ServiceExt as _;

use crate::{with_deadpool, with_sqlx};

/// The connections of each pool.
pub(crate) const POOL_SIZE: u32 = 10;
/// The limit for something that must happen, also on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);
/// The first stock of each item.
const STOCK: i64 = 100;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Driver {
    Sqlx,
    Deadpool,
}

pub(crate) const DRIVERS: [Driver; 2] = [Driver::Sqlx, Driver::Deadpool];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Setup {
    /// The driver's default pool.
    NoStack,
    /// The driver's default pool, in a stack that breaks the page's rules.
    RetriedTimeout,
    /// The page's pool, without its stack.
    PoolAlone,
    /// The page's program.
    Page,
    /// The page's program, with a `WAIT` of 2 s.
    ShortWait,
}

pub(crate) fn retried_timeout() -> FunctionStack {
    let stack = Stack::plain_client("db").retry(3);
    let stack = stack.timeout(Duration::from_secs(2));
    stack.build().unwrap().into()
}

pub(crate) fn without_stack<T, E>(result: Result<T, E>) -> StatusCode {
    result.map_or(StatusCode::INTERNAL_SERVER_ERROR, |_| StatusCode::OK)
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) latency: Duration,
}

/// A request that runs in its own task.
pub(crate) type Call = JoinHandle<Reply>;

pub(crate) struct Shop {
    pub(crate) driver: Driver,
    pub(crate) setup: Setup,
    router: Router,
    /// The address of the database, without the proxy.
    url: String,
    /// The id and the status of each order that has its response.
    responses: Arc<Mutex<Vec<(i64, u16)>>>,
}

impl fmt::Display for Shop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} with {:?}", self.setup, self.driver)
    }
}

impl Shop {
    /// Opens a shop that sells tea and the items `0` to `9`.
    pub(crate) async fn open(server: SocketAddr, driver: Driver, setup: Setup) -> Self {
        Self::open_through(server, server, driver, setup).await
    }

    pub(crate) async fn behind_proxy(
        server: SocketAddr,
        driver: Driver,
        setup: Setup,
    ) -> (Self, Proxy) {
        let proxy = Proxy::new(server).await;
        let shop = Self::open_through(server, proxy.address(), driver, setup).await;
        (shop, proxy)
    }

    async fn open_through(
        server: SocketAddr,
        route: SocketAddr,
        driver: Driver,
        setup: Setup,
    ) -> Self {
        // The tables of a role are in the schema with its name.
        let role = format!("shop_{}", rand::random::<u64>());
        let create = format!("CREATE ROLE {role} LOGIN; CREATE SCHEMA AUTHORIZATION {role}");
        let admin = connect(&url("postgres", server)).await;
        admin.batch_execute(&create).await.unwrap();
        let shop = Self {
            driver,
            setup,
            router: router(driver, setup, &url(&role, route)),
            url: url(&role, server),
            responses: Arc::default(),
        };
        shop.migrate().await;
        let items = format!("INSERT INTO stock SELECT generate_series(0, 9), {STOCK}");
        shop.session(&items).await;
        shop
    }

    /// Replaces the pool by one whose URL has these percent-encoded `options`.
    pub(crate) fn reconnect_with(&mut self, options: &str) {
        let url = format!("{}&options={options}", self.url);
        self.router = router(self.driver, self.setup, &url);
    }

    pub(crate) async fn migrate(&self) {
        match self.driver {
            Driver::Sqlx => with_sqlx::create_tables(&self.url).await,
            Driver::Deadpool => with_deadpool::create_tables(&self.url).await,
        }
    }

    /// Runs `sql` on a new connection. Dropping the result releases its locks.
    pub(crate) async fn session(&self, sql: &str) -> Client {
        let client = connect(&self.url).await;
        client.batch_execute(sql).await.unwrap();
        client
    }

    /// Makes each commit of an order wait, until the result is dropped.
    pub(crate) async fn hold_commits(&self) -> Client {
        let sql = "CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS
                'BEGIN PERFORM pg_advisory_xact_lock_shared(hashtext(user)); RETURN NULL; END';
            CREATE CONSTRAINT TRIGGER hold AFTER INSERT ON orders INITIALLY DEFERRED
                FOR EACH ROW EXECUTE FUNCTION hold();
            SELECT pg_advisory_lock(hashtext(user))";
        self.session(sql).await
    }

    /// Locks the row of tea, until the result is dropped.
    pub(crate) async fn lock_tea(&self) -> Client {
        let sql = "BEGIN; UPDATE stock SET count = count WHERE item = 'tea'";
        self.session(sql).await
    }

    pub(crate) async fn count(&self, rows: &str) -> i64 {
        let client = connect(&self.url).await;
        let sql = format!("SELECT count(*) FROM {rows}");
        client.query_one(&sql, &[]).await.unwrap().get(0)
    }

    /// Waits until `wanted` of the shop's sessions wait for this type of event.
    pub(crate) async fn until_waiting(&self, wanted: u32, event: &str) {
        let rows = format!("pg_stat_activity WHERE usename = user AND wait_event_type = '{event}'");
        let is_reached = async || self.count(&rows).await == i64::from(wanted);
        self.until(&format!("{wanted} of {rows}"), is_reached).await;
    }

    pub(crate) async fn until(&self, goal: &str, is_reached: impl AsyncFn() -> bool) {
        let start = Instant::now();
        while !is_reached().await {
            assert!(start.elapsed() < PATIENCE, "{self} has not reached: {goal}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    pub(crate) fn order(&self, id: u32, item: impl fmt::Display) -> Call {
        let reply = self.send(format!("/orders/{id}"), item.to_string());
        let responses = Arc::clone(&self.responses);
        tokio::spawn(async move {
            let reply = reply.await.unwrap();
            responses.lock().unwrap().push((id.into(), reply.status));
            reply
        })
    }

    /// Starts a query that takes this long in the database.
    pub(crate) fn read(&self, seconds: f64) -> Call {
        self.send(format!("/reads/{seconds}"), String::new())
    }

    fn send(&self, path: String, body: String) -> Call {
        let request = Request::post(path).body(Body::from(body)).unwrap();
        let response = self.router.clone().oneshot(request);
        tokio::spawn(async move {
            let start = Instant::now();
            Reply {
                status: response.await.unwrap().status().as_u16(),
                latency: start.elapsed(),
            }
        })
    }

    /// Checks the rows against the page's table of responses, and the stock against the orders.
    pub(crate) async fn audit(&self) {
        let client = connect(&self.url).await;
        let responses = self.responses.lock().unwrap().clone();
        let rows = client.query("SELECT id FROM orders", &[]).await.unwrap();
        let stored: Vec<i64> = rows.iter().map(|row| row.get(0)).collect();
        for &(id, status) in &responses {
            let has = |status| responses.contains(&(id, status));
            let may_have_written = has(200) || has(500) || has(504);
            let is_true = match status {
                200 => stored.contains(&id),
                409 => stored.contains(&id) && may_have_written,
                404 | 503 => !stored.contains(&id) || may_have_written,
                500 | 504 => true,
                _ => false,
            };
            assert!(is_true, "{self}: order {id} got {status}, with {stored:?}");
        }
        let wrong = format!(
            "stock WHERE count + (SELECT count(*) FROM orders WHERE item = stock.item) <> {STOCK}"
        );
        assert_eq!(self.count(&wrong).await, 0, "{self}: the stock is wrong");
    }
}

fn router(driver: Driver, setup: Setup, url: &str) -> Router {
    match driver {
        Driver::Sqlx => with_sqlx::router(setup, url),
        Driver::Deadpool => with_deadpool::router(setup, url),
    }
}

fn url(role: &str, address: SocketAddr) -> String {
    format!("postgres://{role}@{address}/postgres?sslmode=disable")
}

/// Waits until the server accepts a connection.
async fn connect(url: &str) -> Client {
    let start = Instant::now();
    loop {
        match tokio_postgres::connect(url, NoTls).await {
            Ok((client, connection)) => {
                tokio::spawn(connection);
                return client;
            }
            Err(error) => assert!(start.elapsed() < PATIENCE, "{error:?}"),
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Starts `count` calls, one every `gap_ms`.
pub(crate) async fn paced(count: u32, gap_ms: u64, start: impl Fn(u32) -> Call) -> Vec<Call> {
    let first = Instant::now();
    let mut calls = Vec::new();
    for number in 0..count {
        sleep_until(first + Duration::from_millis(gap_ms) * number).await;
        calls.push(start(number));
    }
    calls
}

pub(crate) async fn status(call: Call) -> u16 {
    let reply = tokio::time::timeout(PATIENCE, call).await;
    reply.expect("the call ends").unwrap().status
}

pub(crate) async fn statuses(calls: Vec<Call>) -> Vec<u16> {
    futures::future::join_all(calls.into_iter().map(status)).await
}
