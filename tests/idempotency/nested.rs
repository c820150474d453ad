//! Tests of executions inside other executions, and of those that run without their store.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use mainstay::idempotency::{Execution, IdempotencyConfig, RunOnce, StoreDown, release_key};
use mainstay::{Kind, StackError as _};
use test_support::SECOND;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tower::{Layer as _, Service as _, ServiceExt as _, service_fn};

use crate::fixtures::{CallResult, Request, Service, layer, pay, response, with_key};
use crate::map_store::{Fault, MapStore, Node};

fn runs_without_store() -> IdempotencyConfig {
    IdempotencyConfig::at_most_once().store_down(StoreDown::Run)
}

async fn decline() -> Result<(), &'static str> {
    tokio::task::yield_now().await;
    release_key();
    Err("nothing was done")
}

/// Runs a payment twice. It sends a mail through `mails`, whose function releases its key.
/// Returns the number of charges.
async fn charges_around(mails: RunOnce<Node>) -> u32 {
    let config = IdempotencyConfig::at_most_once();
    let payments = RunOnce::single_tenant("payments", config, MapStore::default().node()).unwrap();
    let charges = Arc::new(AtomicU32::new(0));
    for _ in 0..2 {
        let (mails, charges) = (mails.clone(), Arc::clone(&charges));
        let charge = async move || {
            charges.fetch_add(1, Relaxed);
            mails.run("receipt", decline).await.unwrap_err();
            Ok::<_, &str>(())
        };
        payments.run("order", charge).await.unwrap();
    }
    charges.load(Relaxed)
}

#[tokio::test(start_paused = true)]
async fn inner_release_keeps_the_outer_key() {
    for fault in [Fault::None, Fault::Error, Fault::Hang] {
        let node = MapStore::default().node();
        node.is_down(fault);
        let mails = RunOnce::single_tenant("mails", runs_without_store(), node).unwrap();
        assert_eq!(charges_around(mails).await, 1, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn release_in_an_off_layer_frees_the_outer_key() {
    let config = runs_without_store().enabled(false);
    let mails = RunOnce::single_tenant("mails", config, MapStore::default().node()).unwrap();
    assert_eq!(charges_around(mails).await, 2);
}

#[tokio::test(start_paused = true)]
async fn function_without_its_store_sees_the_outer_claim() {
    let [up, down] = [(); 2].map(|()| MapStore::default().node());
    down.is_down(Fault::Error);
    let outer = RunOnce::single_tenant("payments", runs_without_store(), up).unwrap();
    let inner = RunOnce::single_tenant("mails", runs_without_store(), down).unwrap();
    let has_no_claim = async || Ok::<_, &str>(Execution::current().is_none());
    assert!(inner.run("alone", has_no_claim).await.unwrap());

    let compare = async move || {
        let key = Execution::current().unwrap().key();
        let is_outer = async move || Ok::<_, &str>(Execution::current().unwrap().key() == key);
        inner.run("receipt", is_outer).await
    };
    assert!(outer.run("order", compare).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn key_released_without_the_store_runs_after_the_outage() {
    for fault in [Fault::Error, Fault::Hang, Fault::LoseReply] {
        let node = MapStore::default().node();
        let orders = RunOnce::single_tenant("orders", runs_without_store(), node.clone()).unwrap();
        node.is_down(fault);
        let declines = async || {
            release_key();
            Ok::<_, &str>(false)
        };
        assert!(!orders.run("order", declines).await.unwrap());
        sleep(10 * SECOND).await;
        node.is_down(Fault::None);
        sleep(60 * SECOND).await;
        let accepts = async || Ok::<_, &str>(true);
        assert!(orders.run("order", accepts).await.unwrap(), "{fault:?}");
    }
}

/// The handler of `pay` starts a second call, which sends `pay` again after it has ended.
#[tokio::test(start_paused = true)]
async fn spawned_call_is_not_part_of_the_handlers_execution() {
    static SERVICE: OnceLock<Service> = OnceLock::new();
    static CHARGES: AtomicU32 = AtomicU32::new(0);
    static REPLAYS: AtomicU32 = AtomicU32::new(0);

    async fn handle(request: Request) -> CallResult {
        let mut service = SERVICE.get().unwrap().clone();
        if request == pay() {
            CHARGES.fetch_add(1, Relaxed);
            tokio::spawn(service.ready().await?.call(with_key("k-2", "ship")));
        } else {
            sleep(10 * SECOND).await;
            let duplicate = service.oneshot(pay()).await?;
            REPLAYS.fetch_add(duplicate.is_replay.into(), Relaxed);
        }
        Ok(response(String::new()))
    }

    let once = layer(
        IdempotencyConfig::at_most_once(),
        &MapStore::default().node(),
    );
    let handler = Service::new(service_fn(handle));
    let service = SERVICE.get_or_init(|| Service::new(once.layer(handler)));
    service.clone().oneshot(pay()).await.unwrap();
    sleep(60 * SECOND).await;
    assert_eq!((CHARGES.load(Relaxed), REPLAYS.load(Relaxed)), (1, 1));
}

/// The time for which a payment waits for its shipment, and the time that it then needs to end.
#[derive(Clone, Copy)]
struct Payment {
    patience: Duration,
    rest: Duration,
}

/// Runs a payment that starts a shipment. After 10 s, the shipment runs the payment's key again.
/// Returns the result of that duplicate, which is true if its function has run.
async fn duplicate_from_a_shipment(payment: Payment) -> Result<bool, Kind> {
    let config = IdempotencyConfig::at_most_once();
    let store = MapStore::default();
    let payments = RunOnce::single_tenant("payments", config, store.node()).unwrap();
    let shipments = RunOnce::single_tenant("shipments", config, store.node()).unwrap();
    let (report, result) = oneshot::channel();
    let same_payments = payments.clone();
    let ship = async move || {
        sleep(10 * SECOND).await;
        let duplicate = same_payments.run("order", async || Ok::<_, &str>(true));
        let result = duplicate.await.map_err(|it| it.rejection().unwrap().kind());
        report.send(result).unwrap();
        Ok::<_, &str>(())
    };
    let charge = async move || {
        drop(timeout(payment.patience, shipments.run("order", ship)).await);
        sleep(payment.rest).await;
        Ok::<_, &str>(false)
    };
    payments.run("order", charge).await.unwrap();
    result.await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn abandoned_inner_call_does_not_run_the_outer_key_again() {
    let has_ended = Payment {
        patience: SECOND,
        rest: Duration::ZERO,
    };
    assert_eq!(duplicate_from_a_shipment(has_ended).await, Ok(false));
    let still_runs = Payment {
        patience: SECOND,
        rest: 60 * SECOND,
    };
    let duplicate = duplicate_from_a_shipment(still_runs).await;
    assert_eq!(duplicate, Err(Kind::InFlight));
}

#[tokio::test(start_paused = true)]
async fn awaited_inner_call_is_part_of_the_outer_key() {
    let waits = Payment {
        patience: 60 * SECOND,
        rest: Duration::ZERO,
    };
    assert_eq!(duplicate_from_a_shipment(waits).await, Ok(true));
}
