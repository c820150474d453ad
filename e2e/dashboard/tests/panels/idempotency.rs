//! Idempotency keys and their store.

use std::sync::Arc;

use mainstay::idempotency::{
    Claim, Claimed, Fenced, IdempotencyConfig, MemoryStore, MemoryStoreConfig, RunOnce, Store,
    StoreDown, StoreKey, Stored,
};
use tokio::time::{Instant, sleep};
use tower::BoxError;

use crate::TestResult;
use crate::monitor::Monitor;
use crate::traffic::{Tally, seconds, send};

/// One instance's connection to a shared store.
struct Connection {
    store: Arc<MemoryStore>,
    breaks_at: Instant,
}

impl Connection {
    fn store(&self) -> Result<&MemoryStore, BoxError> {
        if Instant::now() >= self.breaks_at {
            return Err("the connection is broken".into());
        }
        Ok(&self.store)
    }
}

impl Store for Connection {
    type Error = BoxError;

    async fn claim(&self, claim: &Claim) -> Result<Claimed, BoxError> {
        Ok(self.store()?.claim(claim).await?)
    }

    async fn renew(&self, claim: &Claim) -> Result<Fenced, BoxError> {
        Ok(self.store()?.renew(claim).await?)
    }

    async fn finish(&self, claim: &Claim, result: Stored) -> Result<Fenced, BoxError> {
        Ok(self.store()?.finish(claim, result).await?)
    }

    async fn release(&self, claim: &Claim) -> Result<Fenced, BoxError> {
        Ok(self.store()?.release(claim).await?)
    }

    async fn purge(&self, key: &StoreKey) -> Result<bool, BoxError> {
        Ok(self.store()?.purge(key).await?)
    }
}

async fn charge(tally: Tally) -> std::io::Result<String> {
    tally.add("ran");
    sleep(seconds(2)).await;
    Ok("x".repeat(10_000))
}

#[tokio::test(start_paused = true)]
async fn duplicates_show_as_replays() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let store = MemoryStore::new(MemoryStoreConfig::default())?;
    let orders = RunOnce::single_tenant("orders", IdempotencyConfig::at_least_once(), store)?;
    let calls = send(50, seconds(1), async |number| {
        let key = format!("order-{}", number % 20);
        orders.run(&key, move || charge(tally)).await.unwrap();
    });
    let dashboard = monitor.minute(calls).await;

    let ran = tally.count("ran");
    dashboard.assert_lines(
        "Executions and replays",
        &[("orders executed", ran), ("orders replayed", 50.0 - ran)],
    );
    dashboard.assert_lines("Requests that may have run twice", &[]);
    let bytes_per_key = dashboard.lines("Memory of the store")["memory"] / ran;
    assert!((10_000.0..11_000.0).contains(&bytes_per_key));
    assert_eq!(dashboard.menu("name"), ["memory", "orders"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn runs_after_a_lost_connection_show_as_possible_duplicates() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let store = Arc::new(MemoryStore::new(MemoryStoreConfig::default())?);
    let instance = |lifetime| {
        let connection = Connection {
            store: Arc::clone(&store),
            breaks_at: Instant::now() + lifetime,
        };
        let config = IdempotencyConfig::at_least_once().store_down(StoreDown::Run);
        RunOnce::single_tenant("orders", config, connection)
    };
    let broken = instance(seconds(1))?;
    let healthy = instance(seconds(100))?;
    let calls = send(3, seconds(25), async |number| {
        let instance = if number < 2 { &broken } else { &healthy };
        instance.run("order", move || charge(tally)).await.unwrap();
    });
    let dashboard = monitor.minute(calls).await;

    assert_eq!(tally.count("ran"), 3.0);
    dashboard.assert_lines(
        "Requests that may have run twice",
        &[
            ("orders ran without the store", 1.0),
            ("orders taken over", 1.0),
        ],
    );
    Ok(())
}
