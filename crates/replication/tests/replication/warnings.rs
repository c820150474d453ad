//! The log of a register whose replicas fail.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay_replication::Register;
use tokio::time::sleep;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{DefaultGuard, NoSubscriber};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

use crate::fixtures::Cluster;
use crate::fixtures::State::{Down, ReadOnly, Up};

const MILLISECOND: Duration = Duration::from_millis(1);
const INTERVAL: Duration = Duration::from_secs(10);

/// The levels of the events. A failure is a warning, and a recovery has the level `INFO`.
#[derive(Clone, Default)]
struct Levels(Arc<Mutex<Vec<Level>>>);

impl Levels {
    /// Records the events of this thread until the result is dropped.
    fn capture(&self) -> (Dispatch, DefaultGuard) {
        // With a single subscriber, tracing disables an event for the whole process if a thread
        // without a subscriber reaches it first.
        let second = Dispatch::new(NoSubscriber::new());
        (second, tracing::subscriber::set_default(self.clone()))
    }

    fn take(&self) -> Vec<Level> {
        std::mem::take(&mut *self.0.lock().unwrap())
    }
}

impl Subscriber for Levels {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn event(&self, event: &Event<'_>) {
        self.0.lock().unwrap().push(*event.metadata().level());
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// Reads a key, and lets the calls end that continue in the background.
async fn read(flags: &Register) {
    flags.read("a").await.unwrap();
    sleep(MILLISECOND).await;
}

/// Each read succeeds on that replica, and its repair fails.
#[tokio::test(start_paused = true)]
async fn replica_that_rejects_writes_warns_once_in_10_s() {
    let levels = Levels::default();
    let _capture = levels.capture();
    let cluster = Cluster::new();
    let flags = cluster.register();
    cluster.set([ReadOnly, Up, Up]);
    flags.write("a", "1").await.unwrap();
    for _ in 0..3 {
        for _ in 0..100 {
            read(&flags).await;
        }
        assert_eq!(levels.take(), [Level::WARN, Level::INFO]);
        sleep(INTERVAL).await;
    }
}

#[tokio::test(start_paused = true)]
async fn second_outage_is_logged_10_s_after_the_first() {
    let levels = Levels::default();
    let _capture = levels.capture();
    let cluster = Cluster::new();
    let flags = cluster.register();
    for state in [Down, Up, Down, Up, Down] {
        cluster.set([state, Up, Up]);
        read(&flags).await;
    }
    sleep(INTERVAL.saturating_sub(6 * MILLISECOND)).await;
    read(&flags).await;
    assert_eq!(levels.take(), [Level::WARN, Level::INFO]);
    read(&flags).await;
    assert_eq!(levels.take(), [Level::WARN]);

    // Each replica has its own interval.
    cluster.set([Up, Down, Up]);
    read(&flags).await;
    let mut logged = levels.take();
    logged.sort();
    assert_eq!(logged, [Level::WARN, Level::INFO]);

    // An outage that continues is not logged again.
    sleep(2 * INTERVAL).await;
    read(&flags).await;
    assert_eq!(levels.take(), [] as [Level; 0]);
}
