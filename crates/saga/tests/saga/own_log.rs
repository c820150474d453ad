//! Logs that have only the required methods, and the reads that waiting callers cause.

use std::assert_matches;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use mainstay_saga::log::{self, Backlog, Lane, Record, SagaLog};
use mainstay_saga::{Ended, Error, MemoryLog, Runner, SagaConfig, Status};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tower::BoxError;

use super::Act::Fail;
use super::{Shop, State, secs};

/// Defines a log that passes the required methods on, and has these further ones.
macro_rules! log {
    ($name:ident { $($further:item)* }) => {
        impl SagaLog for $name {
            type Error = BoxError;
            log!(create(record: &Record, due_in: Duration) -> Record);
            log!(save(record: &Record, due_in: Duration) -> bool);
            log!(renew(record: &Record, due_in: Duration) -> bool);
            log!(claim(name: &str, version: u32, lease: Duration, limit: u32) -> Vec<Record>);
            log!(get(name: &str, id: &str) -> Option<Record>);
            log!(stuck(name: &str, limit: u32) -> Vec<Record>);
            log!(backlog(name: &str) -> Backlog);
            log!(clean_up(name: &str, retention: Duration, limit: u32) -> usize);
            log!(claim_lane(
                name: &str, version: u32, lease: Duration, limit: u32, lane: Lane
            ) -> Vec<Record>);
            log!(claim_ids(
                name: &str, version: u32, lease: Duration, limit: u32, ids: &[String]
            ) -> Vec<Record>);
            log!(replace(record: &Record) -> bool);
            log!(list(name: &str, status: Status, after: &str, limit: u32) -> Vec<Record>);
            $($further)*
        }
    };
    ($method:ident($($argument:ident: $type:ty),*) -> $result:ty) => {
        async fn $method(&self, $($argument: $type),*) -> Result<$result, BoxError> {
            self.0.$method($($argument),*).await
        }
    };
}

struct Required(MemoryLog);
log!(Required {});

struct Counting(MemoryLog, Arc<AtomicU32>);
log!(Counting {
    async fn get_many(&self, name: &str, ids: &[String]) -> Result<Vec<Record>, BoxError> {
        self.1.fetch_add(1, SeqCst);
        self.0.get_many(name, ids).await
    }
});

#[tokio::test(start_paused = true)]
async fn minimal_log_runs_sagas_and_operator_commands() {
    log::check(&Required(MemoryLog::new())).await.unwrap();
    let shop = Shop::new([("ship", Fail); 3]);
    let config = SagaConfig::default().stuck_after(secs(0));
    let sagas = Runner::new(shop.saga(1), Required(shop.log.clone()), config).unwrap();
    tokio::spawn(sagas.clone().run(pending()));
    for id in ["c", "b", "a"] {
        let staged = sagas.prepare(id, State::new()).unwrap();
        shop.log.create(&staged, secs(0)).await.unwrap();
        assert_matches!(sagas.outcome(id).await, Ok(Ended::Stuck(_)));
    }
    let page = sagas.list(Status::Stuck, Some("a"), 1).await.unwrap();
    assert_eq!((page.len(), page[0].id()), (1, "b"));
    for is_first in [true, false] {
        let confirmed = sagas.confirm_no_effect("b", page[0].revision()).await;
        assert_eq!(confirmed.unwrap(), is_first);
    }
    assert_eq!(sagas.retry_all().await.unwrap(), 2);
    assert_matches!(sagas.outcome("a").await, Ok(Ended::Done(_)));
    assert_matches!(sagas.outcome("b").await, Ok(Ended::Undone(_)));
    let done = sagas.list(Status::Done, None, 1).await.unwrap();
    assert_eq!((done.len(), done[0].id()), (1, "a"));
}

#[tokio::test(start_paused = true)]
async fn waiting_callers_share_their_reads_and_leave_none_behind() {
    let (shop, reads) = (Shop::default(), Arc::new(AtomicU32::new(0)));
    let log = Counting(shop.log.clone(), Arc::clone(&reads));
    let sagas = Runner::new(shop.saga(1), log, SagaConfig::default()).unwrap();
    let mut callers = JoinSet::new();
    for caller in 0..2000 {
        let (sagas, id) = (sagas.clone(), (caller % 1500).to_string());
        let staged = sagas.prepare(&id, State::new()).unwrap();
        shop.log.create(&staged, secs(0)).await.unwrap();
        callers.spawn(async move { sagas.outcome(&id).await });
        if caller % 20 == 0 {
            sleep(Duration::from_millis(7)).await;
        }
    }
    sleep(secs(5)).await;
    reads.store(0, SeqCst);
    sleep(secs(10)).await;
    assert!((20..=40).contains(&reads.load(SeqCst)), "{reads:?}");
    assert!(timeout(secs(1), sagas.outcome("7")).await.is_err());
    assert_matches!(sagas.outcome("none").await, Err(Error::NotFound));
    // Another replica runs the sagas.
    shop.runner();
    let ended = timeout(secs(2), callers.join_all()).await.unwrap();
    assert!(
        ended
            .iter()
            .all(|ended| matches!(ended, Ok(Ended::Done(_))))
    );
    reads.store(0, SeqCst);
    sleep(secs(10)).await;
    assert_eq!(reads.load(SeqCst), 0);
}

#[tokio::test(start_paused = true)]
async fn settling_a_held_saga_takes_no_other_saga() {
    let shop = Shop::default();
    let log = Required(shop.log.clone());
    let sagas = Runner::new(shop.saga(1), log, SagaConfig::default()).unwrap();
    for (id, claims, due_in) in [("other", 0, 0), ("held", 1, 30)] {
        let mut record = sagas.prepare(id, State::new()).unwrap();
        record.claims = claims;
        shop.log.create(&record, secs(due_in)).await.unwrap();
    }
    let seen = sagas.inspect("held").await.unwrap().revision();
    let settled = sagas.settle("held", seen, mainstay_saga::Settled::Done(State::new()));
    assert_matches!(settled.await, Err(Error::NotAllowed(_)));
    let due = shop.log.claim("checkout", 1, secs(30), 9).await.unwrap();
    assert_matches!(&*due, [only] if only.id == "other" && only.claims == 1);
}
