//! A log that fails gets less work, and the sagas go on when it is back.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use mainstay_saga::log::{Backlog, Lane, Record, SagaLog};
use mainstay_saga::{MemoryLog, Runner, Saga, SagaConfig, Status};
use tokio::time::sleep;
use tower::BoxError;

use super::secs;

#[derive(Clone, Default)]
struct Failing {
    log: MemoryLog,
    is_down: Arc<AtomicBool>,
    operations: Arc<AtomicU32>,
}

macro_rules! operations {
    ($($method:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        async fn $method(&self, $($argument: $type),*) -> Result<$result, BoxError> {
            self.operations.fetch_add(1, SeqCst);
            if self.is_down.load(SeqCst) {
                return Err("connection refused".into());
            }
            self.log.$method($($argument),*).await
        }
    )*};
}

impl SagaLog for Failing {
    type Error = BoxError;

    operations! {
        create(record: &Record, due_in: Duration) -> Record;
        save(record: &Record, due_in: Duration) -> bool;
        renew(record: &Record, due_in: Duration) -> bool;
        claim(name: &str, version: u32, lease: Duration, limit: u32) -> Vec<Record>;
        get(name: &str, id: &str) -> Option<Record>;
        stuck(name: &str, limit: u32) -> Vec<Record>;
        backlog(name: &str) -> Backlog;
        clean_up(name: &str, retention: Duration, limit: u32) -> usize;
        claim_lane(
            name: &str, version: u32, lease: Duration, limit: u32, lane: Lane
        ) -> Vec<Record>;
        claim_ids(
            name: &str, version: u32, lease: Duration, limit: u32, ids: &[String]
        ) -> Vec<Record>;
        replace(record: &Record) -> bool;
        list(name: &str, status: Status, after: &str, limit: u32) -> Vec<Record>;
    }
}

#[tokio::test(start_paused = true)]
async fn failing_log_gets_few_operations_and_sagas_go_on() {
    // Sagas a second, and the seconds of their step.
    for (rate, takes) in [(50, 0), (50, 2), (10, 10), (2, 50)] {
        let log = Failing::default();
        let step = move |_, ()| async move {
            sleep(secs(takes)).await;
            Ok(())
        };
        let saga = Saga::new("checkout", 1).then("ship", step);
        let sagas = Runner::new(saga, log.clone(), SagaConfig::default()).unwrap();
        let runner = tokio::spawn(sagas.clone().run(pending()));
        let mut ids = 0..;
        let mut load = async |seconds: u32| {
            log.operations.store(0, SeqCst);
            for id in ids.by_ref().take((rate * seconds) as usize) {
                let sagas = sagas.clone();
                tokio::spawn(async move { sagas.start(id.to_string(), ()).await.is_ok() });
                sleep(secs(1) / rate).await;
            }
            log.operations.load(SeqCst)
        };
        load(60).await;
        let usual = load(20).await;
        log.is_down.store(true, SeqCst);
        let in_outage = load(20).await;
        println!("{rate} a second, of {takes} s: {usual} operations, and {in_outage} in an outage");
        assert!(in_outage < usual * 5 / 4, "{in_outage}, usually {usual}");

        log.is_down.store(false, SeqCst);
        sleep(secs(5 + takes)).await;
        let running = log.log.list("checkout", Status::Running, "", 999).await;
        // Only a saga that has lost its lease runs its step again.
        let is_long = takes > 30;
        assert!(running.unwrap().is_empty() || is_long);
        sleep(secs(90)).await;
        let running = log.log.list("checkout", Status::Running, "", 999).await;
        assert_eq!(running.unwrap(), []);
        runner.abort();
    }
}
