//! A shutdown or a drain begins while a claim is on its way. It must leave no key claimed that
//! never ran, because the process ends when it returns.

use std::assert_matches;
use std::pin::pin;
use std::time::Duration;

use mainstay::idempotency::{IdempotencyConfig, RunOnce};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::Registry;
use mainstay::{Deadline, Kind};
use test_support::{MS, SECOND, rejection, runtime};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::map_store::{Fault, MapStore, Node, Op, State};

const CLAIM_TIME: Duration = Duration::from_millis(800);
const RELEASE_TIME: Duration = Duration::from_millis(500);
/// The store has the claim at once, or only when it responds.
const SLOW_CLAIMS: [Fault; 2] = [Fault::SlowReply(CLAIM_TIME), Fault::Delay(CLAIM_TIME)];

/// The ways to end a process.
const FORMS: [&str; 3] = ["drain", "registered", "not registered"];

type Call = JoinHandle<Option<Result<(), mainstay::Error<&'static str>>>>;

fn payments(claim: Fault) -> (RunOnce<Node>, MapStore) {
    let store = MapStore::default();
    let node = store.node();
    node.always(Op::Claim, claim);
    node.always(Op::Release, Fault::Delay(RELEASE_TIME));
    let once = RunOnce::single_tenant("payments", IdempotencyConfig::at_most_once(), node);
    (once.unwrap(), store)
}

/// Starts a payment of a second, whose caller leaves after `patience`.
fn pay(once: &RunOnce<Node>, key: &'static str, patience: Duration) -> Call {
    let call = once.run(key, async || {
        sleep(SECOND).await;
        Ok(())
    });
    tokio::spawn(async move { timeout(patience, call).await.ok() })
}

fn registry_of(once: &RunOnce<Node>) -> Registry {
    let registry = Registry::new();
    registry.add("payments", [once.handle().into()]);
    registry
}

/// Returns the duration of the shutdown.
async fn shut_down(registry: &Registry) -> Duration {
    let start = Instant::now();
    let shutdown = Shutdown::on(async {}, ShutdownConfig::default()).unwrap();
    shutdown.registry(registry).run().await.unwrap();
    start.elapsed()
}

#[tokio::test(start_paused = true)]
async fn shutdown_waits_for_the_handler_of_a_slow_claim() {
    for claim in SLOW_CLAIMS {
        let (once, store) = payments(claim);
        pay(&once, "a", 60 * SECOND);
        sleep(100 * MS).await;
        assert_eq!(shut_down(&Registry::new()).await, 1700 * MS);
        assert_matches!(store.only().state, State::Done(_), "{claim:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_waits_for_the_release_if_the_caller_leaves() {
    for claim in SLOW_CLAIMS {
        for patience in [50 * MS, 400 * MS] {
            let (once, store) = payments(claim);
            pay(&once, "a", patience);
            sleep(100 * MS).await;
            assert_eq!(shut_down(&Registry::new()).await, 1200 * MS);
            assert!(store.entries().is_empty(), "{claim:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn release_that_starts_in_the_last_wait_is_awaited() {
    let (once, store) = payments(Fault::SlowReply(CLAIM_TIME));
    pay(&once, "ends the first wait at 1.8 s", 60 * SECOND);
    sleep(SECOND).await;
    let late_caller = async {
        sleep(700 * MS).await;
        pay(&once, "left at 2 s", 300 * MS);
    };
    let registry = Registry::new();
    tokio::join!(shut_down(&registry), late_caller);
    assert_matches!(store.only().state, State::Done(_));
}

#[tokio::test(start_paused = true)]
async fn registered_layer_releases_a_slow_claim_before_the_end() {
    for claim in SLOW_CLAIMS {
        let (once, store) = payments(claim);
        let registry = registry_of(&once);
        let call = pay(&once, "a", 60 * SECOND);
        sleep(100 * MS).await;
        assert_eq!(shut_down(&registry).await, 1200 * MS);
        assert!(store.entries().is_empty(), "{claim:?}");
        let result = call.await.unwrap().unwrap();
        assert_eq!(rejection(result).kind(), Kind::ShuttingDown);
    }
}

#[tokio::test(start_paused = true)]
async fn drain_waits_for_the_release_of_a_slow_claim() {
    for claim in SLOW_CLAIMS {
        let (once, store) = payments(claim);
        pay(&once, "a", 60 * SECOND);
        sleep(100 * MS).await;
        let start = Instant::now();
        assert_eq!(once.handle().drain(Deadline::NEVER).await, 0);
        assert_eq!(start.elapsed(), 1200 * MS);
        assert!(store.entries().is_empty(), "{claim:?}");
    }
}

/// Each operation needs its second try, so both together outlast three store timeouts.
#[tokio::test(start_paused = true)]
async fn drain_waits_for_a_claim_and_a_release_that_are_resent() {
    let store = MapStore::default();
    let node = store.node();
    for op in [Op::Claim, Op::Release] {
        node.always(op, Fault::Delay(900 * MS));
        node.next(op, Fault::Delay(60 * SECOND));
    }
    let once = RunOnce::single_tenant("payments", IdempotencyConfig::at_most_once(), node).unwrap();
    pay(&once, "a", 60 * SECOND);
    sleep(100 * MS).await;
    once.handle().drain(Deadline::NEVER).await;
    assert!(store.entries().is_empty());
}

/// Ends the process in this form, within `limit`. Returns the number of keys that it reports.
async fn reported_keys(form: &str, once: &RunOnce<Node>, limit: Duration) -> u32 {
    let registry = match form {
        "drain" => return once.handle().drain(Deadline::within(limit)).await,
        "registered" => registry_of(once),
        _ => Registry::new(),
    };
    let shutdown = Shutdown::on(async {}, ShutdownConfig::default().limit(limit)).unwrap();
    let error = shutdown.registry(&registry).run().await.unwrap_err();
    let [(name, count)] = error.cut_handlers() else {
        panic!("{error:?}")
    };
    let text = format!("the shutdown was not clean: keys of {name} were not released: {count}");
    assert_eq!(error.to_string(), text);
    *count
}

/// A consumer that leaves its loop can keep a stream of such calls in scope.
#[test]
fn call_that_is_no_longer_polled_is_reported_after_3_s() {
    for form in FORMS {
        runtime().block_on(async {
            let (once, _store) = payments(Fault::SlowReply(5 * MS));
            let mut call = pin!(once.run("a", async || Ok::<_, &str>(())));
            assert!(futures::poll!(&mut call).is_pending());
            let start = Instant::now();
            assert_eq!(reported_keys(form, &once, 20 * SECOND).await, 1, "{form}");
            assert_eq!(start.elapsed(), 3 * SECOND, "{form}");
        });
    }
}

#[test]
fn keys_whose_release_hangs_are_reported() {
    for form in FORMS {
        runtime().block_on(async {
            let store = MapStore::default();
            let node = store.node();
            node.always(Op::Claim, Fault::SlowReply(60 * SECOND));
            node.always(Op::Release, Fault::Delay(60 * SECOND));
            let config = IdempotencyConfig::at_most_once();
            let once = RunOnce::single_tenant("payments", config, node).unwrap();
            pay(&once, "its caller leaves", 50 * MS);
            pay(&once, "its caller waits", 60 * SECOND);
            sleep(100 * MS).await;
            assert_eq!(reported_keys(form, &once, 20 * SECOND).await, 2, "{form}");
            assert_eq!(store.entries().len(), 2, "{form}");
        });
    }
}

/// The release is repeated after a third of the lease, which is later than the limit.
#[tokio::test(start_paused = true)]
async fn key_that_was_released_after_a_fault_is_not_reported() {
    let (once, store) = payments(Fault::SlowReply(60 * SECOND));
    pay(&once, "a", 60 * SECOND).await.unwrap();
    sleep(SECOND).await;
    assert!(store.entries().is_empty());
    let start = Instant::now();
    let shutdown = Shutdown::on(async {}, ShutdownConfig::default().limit(SECOND)).unwrap();
    shutdown.run().await.unwrap();
    assert_eq!(once.handle().drain(Deadline::within(SECOND)).await, 0);
    assert_eq!(
        start.elapsed(),
        2 * SECOND,
        "both wait for the second release"
    );
}

/// The caller of one claim has left, so that key has both a claim and a release.
#[test]
fn claims_that_outlast_the_limit_are_reported_once_each() {
    for form in FORMS {
        runtime().block_on(async {
            let (once, store) = payments(Fault::SlowReply(CLAIM_TIME));
            pay(&once, "its caller leaves", 50 * MS);
            pay(&once, "its caller waits", 60 * SECOND);
            sleep(100 * MS).await;
            assert_eq!(reported_keys(form, &once, 200 * MS).await, 2, "{form}");
            assert_eq!(store.entries().len(), 2, "{form}");
        });
    }
}

#[tokio::test(start_paused = true)]
async fn dropping_the_unpolled_call_releases_its_key_at_once() {
    let (once, store) = payments(Fault::SlowReply(5 * MS));
    let mut call = Box::pin(once.run("a", async || Ok::<_, &str>(())));
    assert!(futures::poll!(&mut call).is_pending());
    drop(call);
    assert_eq!(shut_down(&Registry::new()).await, 5 * MS + RELEASE_TIME);
    assert!(store.entries().is_empty());
}

#[tokio::test(start_paused = true)]
async fn endless_claims_do_not_prolong_the_shutdown() {
    for is_registered in [false, true] {
        let (once, _) = payments(Fault::SlowReply(CLAIM_TIME));
        let registry = is_registered.then(|| registry_of(&once));
        pay(&once, "replayed", 60 * SECOND).await.unwrap();
        let caller = tokio::spawn(async move {
            loop {
                pay(&once, "replayed", 60 * SECOND);
                sleep(100 * MS).await;
            }
        });
        sleep(SECOND).await;
        let time = shut_down(&registry.unwrap_or_default()).await;
        assert!(time <= 3 * CLAIM_TIME, "{time:?}");
        caller.abort();
    }
}

/// The shutdown begins 6 s into a handler of 10 s.
#[tokio::test(start_paused = true)]
async fn worker_or_registry_spares_the_next_handler_of_a_loop() {
    for (form, seconds) in [("spawned", 14), ("worker", 4), ("registered", 4)] {
        let (once, _store) = payments(Fault::SlowReply(5 * MS));
        let registry = Registry::new();
        if form == "registered" {
            registry.add("payments", [once.handle().into()]);
        }
        let consumer = async move {
            let work = async || {
                sleep(10 * SECOND).await;
                Ok::<_, &str>(())
            };
            for key in 0..3 {
                once.run(key.to_string(), work).await.ok();
            }
        };
        let start = Instant::now();
        let shutdown = Shutdown::on(sleep(6 * SECOND), ShutdownConfig::default()).unwrap();
        let mut shutdown = shutdown.registry(&registry);
        if form == "worker" {
            shutdown = shutdown.worker("consumer", |stop| stop.cancels(consumer));
        } else {
            tokio::spawn(consumer);
        }
        shutdown.run().await.unwrap();
        assert_eq!(start.elapsed().as_secs() - 6, seconds, "{form}");
        // The next shutdown must not find this loop.
        sleep(60 * SECOND).await;
    }
}
