//! Runs the programs of `docs/databases.md` against PostgreSQL, beside the same shop without a
//! stack. `build.rs` copies them from the page.

mod measure;
mod shop;
mod with_deadpool;
mod with_sqlx;

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use mainstay_store_tests::{Stopwatch, postgres};
use tokio::time::{sleep, timeout};

use shop::{Call, DRIVERS, Driver, POOL_SIZE, Setup, Shop, paced, status, statuses};

/// Returns each driver with the page's program, and without a stack.
fn shops() -> impl Iterator<Item = (Driver, Setup)> {
    let setups = |driver| [(driver, Setup::Page), (driver, Setup::NoStack)];
    DRIVERS.into_iter().flat_map(setups)
}

/// Runs `case` for all shops at once, on one new server.
async fn in_each_shop(case: impl AsyncFn(SocketAddr, Driver, Setup)) {
    let engine = postgres(&[]).await;
    let server = engine.server.address();
    join_all(shops().map(|(driver, setup)| case(server, driver, setup))).await;
}

async fn hangs(call: Call) -> bool {
    timeout(Duration::from_secs(2), call).await.is_err()
}

#[tokio::test]
async fn missing_row_gets_404_and_duplicate_gets_409() {
    let engine = postgres(&[]).await;
    for driver in DRIVERS {
        let shop = Shop::open(engine.server.address(), driver, Setup::Page).await;
        assert_eq!(status(shop.order(1, "tea")).await, 200, "{shop}");
        assert_eq!(status(shop.order(2, "milk")).await, 404, "{shop}");
        // These errors must not open the circuit.
        for _ in 0..30 {
            assert_eq!(status(shop.order(1, "tea")).await, 409, "{shop}");
        }
        assert_eq!(status(shop.order(3, "tea")).await, 200, "{shop}");
        shop.audit().await;
    }
}

#[tokio::test]
async fn options_of_the_url_apply_beside_the_limits() {
    let engine = postgres(&[]).await;
    let cases = DRIVERS.map(async |driver| {
        let server = engine.server.address();
        let mut shop = Shop::open(server, driver, Setup::Page).await;
        let staging = Shop::open(server, driver, Setup::Page).await;
        let session = staging
            .session("GRANT ALL ON orders, stock TO PUBLIC")
            .await;
        let row = session.query_one("SELECT current_schema", &[]).await;
        let schema: String = row.unwrap().get(0);
        let grant = format!("GRANT USAGE ON SCHEMA {schema} TO PUBLIC");
        session.batch_execute(&grant).await.unwrap();

        shop.reconnect_with(&format!("-c%20search_path%3D{schema}"));
        assert_eq!(status(shop.order(1, "tea")).await, 200, "{shop}");
        assert_eq!(staging.count("orders").await, 1, "{shop}");
        assert_eq!(shop.count("orders").await, 0, "{shop}");
        assert_eq!(status(shop.read(600.0)).await, 503, "{shop}");
    });
    join_all(cases).await;
}

#[tokio::test]
async fn conflict_and_deadlock_are_retried() {
    in_each_shop(async |server, driver, setup| {
        let shop = Shop::open(server, driver, setup).await;
        // A sequence is not rolled back, so the first and the third attempt fail.
        let sql = "CREATE SEQUENCE attempts;
            CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                CASE nextval('attempts')
                    WHEN 1 THEN RAISE serialization_failure;
                    WHEN 3 THEN RAISE deadlock_detected;
                    ELSE RETURN NULL;
                END CASE;
            END $$;
            CREATE TRIGGER fail AFTER UPDATE ON stock FOR EACH ROW EXECUTE FUNCTION fail()";
        shop.session(sql).await;
        let first = status(shop.order(1, "tea")).await;
        let second = status(shop.order(2, "tea")).await;
        let expected = if setup == Setup::Page { 200 } else { 500 };
        assert_eq!((first, second), (expected, 200), "{shop}");
        shop.audit().await;
    })
    .await;
}

#[tokio::test]
async fn slow_reads_fail_no_fast_read() {
    in_each_shop(async |server, driver, setup| {
        let shop = Shop::open(server, driver, setup).await;
        let slow = paced(4, 0, |_| shop.read(600.0)).await;
        let fast = paced(25, 200, |_| shop.read(0.0)).await;
        assert_eq!(statuses(fast).await, [200; 25], "{shop}");
        if setup == Setup::Page {
            assert_eq!(statuses(slow).await, [503; 4], "{shop}");
            shop.until_waiting(0, "Timeout").await; // the type of event of `pg_sleep`
        } else {
            shop.until_waiting(4, "Timeout").await;
        }
    })
    .await;
}

#[tokio::test]
async fn locked_row_fails_only_its_own_orders() {
    in_each_shop(async |server, driver, setup| {
        let shop = Shop::open(server, driver, setup).await;
        let lock = shop.lock_tea().await;
        let blocked = paced(4, 0, |id| shop.order(id, "tea")).await;
        let others = paced(10, 100, |item| shop.order(100 + item, item)).await;
        assert_eq!(statuses(others).await, [200; 10], "{shop}");
        if setup == Setup::Page {
            assert_eq!(statuses(blocked).await, [503; 4], "{shop}");
            drop(lock);
        } else {
            drop(lock);
            assert_eq!(statuses(blocked).await, [200; 4], "{shop}");
        }
        // This order queues behind any update that still waits for the row.
        assert_eq!(status(shop.order(200, "tea")).await, 200, "{shop}");
        shop.audit().await;
    })
    .await;
}

#[tokio::test]
async fn migration_waits_longer_than_the_limit_of_a_statement() {
    let engine = postgres(&[]).await;
    let cases = DRIVERS.map(async |driver| {
        let shop = Shop::open(engine.server.address(), driver, Setup::Page).await;
        let lock = shop.lock_tea().await;
        let release = async {
            shop.until_waiting(1, "Lock").await;
            sleep(Duration::from_millis(2500)).await;
            drop(lock);
        };
        tokio::join!(shop.migrate(), release);
    });
    join_all(cases).await;
}

#[tokio::test]
async fn restart_fails_no_more_orders_than_without_a_stack() {
    let mut engine = postgres(&[]).await;
    let server = engine.server.address();
    let shops = join_all(shops().map(|(driver, setup)| Shop::open(server, driver, setup))).await;
    for shop in &shops {
        assert_eq!(status(shop.order(100, "tea")).await, 200, "{shop}");
    }

    // The server is down for 4 s. The retries alone would not save this many orders.
    engine.server.kill();
    let order = async |shop: &Shop| paced(80, 50, |id| shop.order(id, id % 10)).await;
    let orders = join_all(shops.iter().map(order)).await;
    let mut waiting = Vec::new();
    for (shop, orders) in shops.iter().zip(orders) {
        match shop.driver {
            Driver::Sqlx => waiting.push((shop, orders)),
            Driver::Deadpool => assert_eq!(statuses(orders).await, [500; 80], "{shop}"),
        }
    }
    engine.server.restart().await;

    for (shop, orders) in waiting {
        assert_eq!(statuses(orders).await, [200; 80], "{shop}");
    }
    for shop in &shops {
        shop.audit().await; // It waits for the server.
        assert_eq!(status(shop.order(101, "tea")).await, 200, "{shop}");
    }
}

#[tokio::test]
async fn commit_whose_reply_is_lost_is_stored_once() {
    in_each_shop(async |server, driver, setup| {
        let (shop, proxy) = Shop::behind_proxy(server, driver, setup).await;
        let commits = shop.hold_commits().await;
        let order = shop.order(1, "tea");
        shop.until_waiting(1, "Lock").await;
        proxy.cut();
        drop(commits);

        // A retry would get a 409.
        assert_eq!(status(order).await, 500, "{shop}");
        let is_stored = async || shop.count("orders").await == 1;
        shop.until("the order is stored", is_stored).await;
        if setup == Setup::Page {
            assert_eq!(status(shop.order(1, "tea")).await, 409, "{shop}");
        }
        shop.audit().await;
    })
    .await;
}

/// The cases run at once, because each waits for a time limit.
#[tokio::test]
async fn silent_connections_are_replaced() {
    tokio::join!(
        in_each_shop(whole_pool_goes_silent_in_commits),
        in_each_shop(idle_connection_goes_silent),
        in_each_shop(connection_goes_silent_with_a_lock),
    );
}

async fn whole_pool_goes_silent_in_commits(server: SocketAddr, driver: Driver, setup: Setup) {
    let (shop, proxy) = Shop::behind_proxy(server, driver, setup).await;
    let commits = shop.hold_commits().await;
    let orders = paced(POOL_SIZE, 0, |id| shop.order(id, id)).await;
    shop.until_waiting(POOL_SIZE, "Lock").await;
    proxy.silence();
    drop(commits);

    if setup == Setup::Page {
        assert_eq!(statuses(orders).await, [504; 10], "{shop}");
        let works = async || status(shop.read(0.0)).await == 200;
        shop.until("a read works", works).await;
    } else {
        assert!(hangs(shop.read(0.0)).await, "{shop}");
    }
    let are_stored = async || shop.count("orders").await == 10;
    shop.until("the orders are stored", are_stored).await;
    shop.audit().await;
}

async fn idle_connection_goes_silent(server: SocketAddr, driver: Driver, setup: Setup) {
    let (shop, proxy) = Shop::behind_proxy(server, driver, setup).await;
    assert_eq!(status(shop.order(1, "tea")).await, 200, "{shop}");
    // sqlx returns the connection to its pool in another task.
    sleep(Duration::from_millis(500)).await;
    proxy.silence();

    // Without a stack, the result depends on whether that task has finished.
    if setup == Setup::Page {
        let stopwatch = Stopwatch::start();
        assert_eq!(status(shop.order(2, "tea")).await, 200, "{shop}");
        // A test without a limit would take the whole wait of 10 s.
        assert!(stopwatch.elapsed() < Duration::from_secs(5), "{shop}");
    }
    shop.audit().await;
}

async fn connection_goes_silent_with_a_lock(server: SocketAddr, driver: Driver, setup: Setup) {
    let (shop, proxy) = Shop::behind_proxy(server, driver, setup).await;
    // The first update never gets its reply, so its transaction keeps the row.
    let sql = "CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS
            'BEGIN PERFORM pg_advisory_xact_lock_shared(hashtext(user)); RETURN NULL; END';
        CREATE TRIGGER hold AFTER UPDATE ON stock FOR EACH ROW EXECUTE FUNCTION hold();
        SELECT pg_advisory_lock(hashtext(user))";
    let updates = shop.session(sql).await;
    let first = shop.order(0, "tea");
    let is_blocked = async || {
        let rows = "pg_stat_activity WHERE usename = user AND wait_event_type = 'Lock'";
        // On a busy machine, the database's limit can end the update before it is seen.
        first.is_finished() || shop.count(rows).await == 1
    };
    shop.until("the update waits", is_blocked).await;
    proxy.silence();
    drop(updates);

    if setup == Setup::Page {
        let works = async || status(shop.order(1, "tea")).await == 200;
        shop.until("an order works", works).await;
    } else {
        assert!(hangs(shop.order(1, "tea")).await, "{shop}");
    }
    shop.audit().await;
}
