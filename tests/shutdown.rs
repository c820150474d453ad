//! A runtime shuts down while a handler blocks its thread. No layer above the handler may panic.

use std::future::pending;
use std::pin::pin;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

use mainstay::idempotency::{
    ByMessageId, DoneOnly, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
};
use mainstay::timeout::TimeoutLayer;
use tokio::runtime::Builder;
use tokio::task::{block_in_place, yield_now};
use tokio::time::{Instant, sleep_until};
use tower::util::BoxCloneService;
use tower::{BoxError, Layer, ServiceExt, service_fn};

const HOUR: Duration = Duration::from_hours(1);

type Handler = BoxCloneService<u32, (), BoxError>;

/// Reports whether it was dropped by a panic.
struct DropReporter(Sender<bool>);

impl Drop for DropReporter {
    fn drop(&mut self) {
        self.0.send(thread::panicking()).unwrap();
    }
}

/// Blocks the thread until the runtime has shut down, which ends all of its timers.
fn block_until_shutdown(blocks: &Sender<()>) {
    let mut timer = pin!(sleep_until(Instant::now()));
    timer.as_mut().reset(Instant::now() + HOUR);
    block_in_place(|| {
        blocks.send(()).unwrap();
        while !timer.is_elapsed() {
            thread::yield_now();
        }
    });
}

/// Checks a handler that blocks in its first poll, and one that blocks when timers are running.
fn assert_no_panic(layered: impl Fn(Handler) -> Handler) {
    for yields in 0..2 {
        let (blocks, is_blocked) = channel();
        let (dropped, is_panic) = channel();
        let handler = service_fn(move |_| {
            let (blocks, reporter) = (blocks.clone(), DropReporter(dropped.clone()));
            async move {
                let _reporter = reporter;
                for _ in 0..yields {
                    yield_now().await;
                }
                block_until_shutdown(&blocks);
                pending().await
            }
        });
        let runtime = Builder::new_multi_thread().enable_time().build().unwrap();
        runtime.spawn(layered(Handler::new(handler)).oneshot(7));
        is_blocked.recv().unwrap();
        runtime.shutdown_background();
        assert!(!is_panic.recv().unwrap(), "after {yields} yields");
    }
}

#[test]
fn lease_renewal_does_not_panic_at_shutdown() {
    assert_no_panic(|handler| {
        let keys = ByMessageId::new(|id: &u32| Some(id.to_be_bytes()));
        let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
        let config = IdempotencyConfig::default();
        let once = IdempotencyLayer::new("once", config, keys, DoneOnly::new(), store).unwrap();
        Handler::new(once.single_tenant().layer(handler).map_response(drop))
    });
}

#[test]
fn timeout_does_not_panic_at_shutdown() {
    assert_no_panic(|handler| Handler::new(TimeoutLayer::new("api", HOUR).unwrap().layer(handler)));
}
