//! Prints the table of `docs/measurements/databases.md`.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use mainstay_store_tests::postgres;
use tokio::time::{Instant, sleep, timeout_at};

use crate::shop::{Call, DRIVERS, Driver, POOL_SIZE, Reply, Setup, Shop, paced, statuses};

const COLUMNS: [Setup; 5] = [
    Setup::NoStack,
    Setup::RetriedTimeout,
    Setup::PoolAlone,
    Setup::Page,
    Setup::ShortWait,
];
const SETTINGS: &[&str] = &["max_connections=500"];

/// The label of each row, with the figure of one shop.
type Figures = Vec<(&'static str, String)>;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement of four minutes"]
async fn table() {
    measure(slow_reads).await;
    measure(locked_row).await;
    restart().await;
    measure(silence).await;
    measure(overload).await;
}

fn shops() -> impl Iterator<Item = (Driver, Setup)> {
    let drivers = |setup| DRIVERS.map(|driver| (driver, setup));
    COLUMNS.into_iter().flat_map(drivers)
}

/// Runs `case` for all shops at once, so that they share the noise of the machine.
async fn measure(case: impl AsyncFn(SocketAddr, Driver, Setup) -> Figures) {
    let engine = postgres(SETTINGS).await;
    let server = engine.server.address();
    print(&join_all(shops().map(|(driver, setup)| case(server, driver, setup))).await);
}

fn print(shops: &[Figures]) {
    for (row, (label, _)) in shops[0].iter().enumerate() {
        let cell = |pair: &[Figures]| format!("{} / {}", pair[0][row].1, pair[1][row].1);
        let cells: Vec<_> = shops.chunks(DRIVERS.len()).map(cell).collect();
        println!("| {label} | {} |", cells.join(" | "));
    }
}

/// Opens all connections of the pool.
async fn warm_up(shop: &Shop) {
    statuses(paced(POOL_SIZE, 0, |_| shop.read(1.0)).await).await;
}

/// The replies to some calls. A call that hangs has none.
struct Replies {
    calls: usize,
    received: Vec<Reply>,
}

impl Replies {
    async fn within(seconds: u64, calls: Vec<Call>) -> Self {
        let end = Instant::now() + Duration::from_secs(seconds);
        let ended = join_all(calls.into_iter().map(|call| timeout_at(end, call))).await;
        Self {
            calls: ended.len(),
            received: ended.into_iter().flatten().map(Result::unwrap).collect(),
        }
    }

    fn successes(&self) -> impl Iterator<Item = Duration> {
        let successes = self.received.iter().filter(|reply| reply.status == 200);
        successes.map(|reply| reply.latency)
    }

    fn failed(&self) -> String {
        (self.calls - self.successes().count()).to_string()
    }

    fn failed_or_late(&self) -> String {
        let in_time = self.successes().filter(|latency| latency.as_secs() < 5);
        (self.calls - in_time.count()).to_string()
    }

    fn median_success(&self) -> String {
        let mut latencies: Vec<_> = self.successes().collect();
        latencies.sort();
        seconds(latencies[latencies.len() / 2])
    }

    fn slowest(&self) -> String {
        let latencies = self.received.iter().map(|reply| reply.latency);
        seconds(latencies.max().unwrap())
    }
}

fn seconds(time: Duration) -> String {
    format!("{:.0}", time.as_secs_f64())
}

async fn slow_reads(server: SocketAddr, driver: Driver, setup: Setup) -> Figures {
    let shop = Shop::open(server, driver, setup).await;
    warm_up(&shop).await;
    let (slow, fast) = tokio::join!(
        paced(4, 1000, |_| shop.read(20.0)),
        paced(100, 200, |_| shop.read(0.0)),
    );
    let fast = Replies::within(20, fast).await;
    let slow = Replies::within(20, slow).await;
    vec![
        ("100 fast reads beside 4 of 20 s: failed", fast.failed()),
        ("the 4 slow reads: failed", slow.failed()),
    ]
}

async fn locked_row(server: SocketAddr, driver: Driver, setup: Setup) -> Figures {
    let shop = Shop::open(server, driver, setup).await;
    warm_up(&shop).await;
    let lock = shop.lock_tea().await;
    let (orders, reads, ()) = tokio::join!(
        paced(20, 100, |id| shop.order(id, "tea")),
        paced(100, 200, |_| shop.read(0.0)),
        async {
            sleep(Duration::from_secs(15)).await;
            drop(lock);
        },
    );
    let reads = Replies::within(20, reads).await;
    let orders = Replies::within(20, orders).await;
    shop.audit().await;
    let label = "100 reads while 20 orders wait for a row that is locked for 15 s: failed or late";
    vec![
        (label, reads.failed_or_late()),
        ("the 20 orders: failed", orders.failed()),
    ]
}

async fn restart() {
    let mut engine = postgres(SETTINGS).await;
    let server = engine.server.address();
    let shops = join_all(shops().map(|(driver, setup)| Shop::open(server, driver, setup))).await;
    join_all(shops.iter().map(warm_up)).await;
    let case = async |shop: &Shop| {
        let reads = Replies::within(30, paced(300, 50, |_| shop.read(0.0)).await).await;
        vec![(
            "300 reads in 15 s, with a stop of 5 s: failed",
            reads.failed(),
        )]
    };
    let (figures, ()) = tokio::join!(join_all(shops.iter().map(case)), async {
        sleep(Duration::from_secs(2)).await;
        engine.server.kill();
        sleep(Duration::from_secs(5)).await;
        engine.server.restart().await;
    });
    print(&figures);
}

async fn silence(server: SocketAddr, driver: Driver, setup: Setup) -> Figures {
    let (shop, proxy) = Shop::behind_proxy(server, driver, setup).await;
    let commits = shop.hold_commits().await;
    paced(POOL_SIZE, 0, |id| shop.order(id, id)).await;
    shop.until_waiting(POOL_SIZE, "Lock").await;
    proxy.silence();
    drop(commits);
    let reads = Replies::within(10, paced(200, 200, |_| shop.read(0.0)).await).await;
    let label = "200 reads in 40 s, after all connections went silent in a call: failed";
    vec![(label, reads.failed())]
}

async fn overload(server: SocketAddr, driver: Driver, setup: Setup) -> Figures {
    let shop = Shop::open(server, driver, setup).await;
    warm_up(&shop).await;
    // Ten connections serve 20 of these reads a second.
    let reads = Replies::within(60, paced(1200, 25, |_| shop.read(0.5)).await).await;
    let label = "1,200 reads in 30 s, which is twice the capacity: failed";
    vec![
        (label, reads.failed()),
        ("the same: failed or late", reads.failed_or_late()),
        ("the same: median success, in s", reads.median_success()),
        ("the same: slowest response, in s", reads.slowest()),
    ]
}
