//! Several services in a chain, each with a server layer and a complete client stack.

use std::assert_matches;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::context::Carrier;
use mainstay::deadline::{DeadlineClientConfig, DeadlineServerConfig, Format};
use mainstay::retry::{Jitter, RetryConfig, RetryLayer};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{Deadline, Error, error};
use test_support::{MS, Message, SECOND};
use tokio::time::{Instant, sleep};
use tower::util::BoxCloneSyncService;
use tower::{ServiceBuilder, ServiceExt, service_fn};

use crate::fixtures::{client, millis, server};

/// Any failure of a service, as its caller sees it.
#[derive(Debug)]
struct Broken;

type Hop = BoxCloneSyncService<Message, (), Error<Broken>>;

#[derive(Clone, Debug, Default)]
struct HopLog(Arc<Mutex<Vec<Entry>>>);

/// One request in one service.
#[derive(Clone, Debug)]
struct Entry {
    hop: &'static str,
    sent: Duration,
    left: Duration,
    ended: Option<Instant>,
}

impl HopLog {
    fn begin(&self, hop: &'static str, message: &Message) -> EndGuard {
        let deadline = Deadline::current().expect("every service has a deadline");
        assert_eq!(message.deadline(), Some(deadline));
        let mut sent = message.get_all(Format::MILLIS.field());
        let entry = Entry {
            hop,
            sent: Format::MILLIS.parse(sent.next().unwrap()).unwrap(),
            left: deadline.remaining(Instant::now()),
            ended: None,
        };
        assert_eq!(sent.next(), None, "one field");
        let mut entries = self.0.lock().unwrap();
        entries.push(entry);
        EndGuard(self.clone(), entries.len() - 1)
    }

    fn entries(&self) -> Vec<Entry> {
        self.0.lock().unwrap().clone()
    }
}

/// Records the end of a handler, however it ends.
struct EndGuard(HopLog, usize);

impl Drop for EndGuard {
    fn drop(&mut self) {
        self.0.0.lock().unwrap()[self.1].ended = Some(Instant::now());
    }
}

/// Simulates a call to another process: attached values and the task's context do not cross it, and
/// dropping the call does not stop the called service.
fn wire(hop: Hop) -> Hop {
    let sent = service_fn(move |message: Message| {
        let hop = hop.clone();
        async move {
            sleep(2 * MS).await;
            let mut arrives = Message::default();
            for (name, value) in message.fields() {
                arrives = arrives.with(name, value);
            }
            let result = tokio::spawn(hop.oneshot(arrives)).await.unwrap();
            sleep(2 * MS).await;
            result.map_err(|_| Broken)
        }
    });
    let sent = ServiceBuilder::new().layer(error::layer()).service(sent);
    BoxCloneSyncService::new(sent)
}

/// A client stack in the order of the README.
fn stack(hop: Hop) -> Hop {
    let retry = RetryConfig::default()
        .base_delay(20 * MS)
        .jitter(Jitter::None);
    let timeout = TimeoutConfig::default().limit(30 * SECOND);
    let stack = ServiceBuilder::new()
        .layer(BulkheadLayer::new("next", BulkheadConfig::default()).unwrap())
        .layer(RetryLayer::new("next", retry).unwrap())
        .layer(BreakerLayer::new("next", BreakerConfig::default()).unwrap())
        .layer(TimeoutLayer::new("next", timeout).unwrap())
        .layer(client(DeadlineClientConfig::default()))
        .service(wire(hop));
    BoxCloneSyncService::new(stack)
}

/// Works for 10 ms, then forwards the request with its fields.
fn hop(name: &'static str, log: &HopLog, next: Hop) -> Hop {
    let (log, next) = (log.clone(), stack(next));
    let handler = service_fn(move |message: Message| {
        let (log, next) = (log.clone(), next.clone());
        async move {
            let _guard = log.begin(name, &message);
            sleep(10 * MS).await;
            next.oneshot(message).await
        }
    });
    let served = ServiceBuilder::new()
        .layer(server(DeadlineServerConfig::default()))
        .service(handler);
    BoxCloneSyncService::new(served)
}

/// Fails immediately `failures` times, then hangs.
fn leaf(log: &HopLog, failures: u32) -> Hop {
    let (log, left) = (log.clone(), Arc::new(Mutex::new(failures)));
    let handler = service_fn(move |message: Message| {
        let guard = log.begin("leaf", &message);
        let fails = {
            let mut left = left.lock().unwrap();
            let fails = *left > 0;
            *left = left.saturating_sub(1);
            fails
        };
        async move {
            let _guard = guard;
            if fails {
                return Err(Error::Inner(Broken));
            }
            std::future::pending().await
        }
    });
    let served = ServiceBuilder::new()
        .layer(server(DeadlineServerConfig::default()))
        .service(handler);
    BoxCloneSyncService::new(served)
}

#[tokio::test(start_paused = true)]
async fn each_hop_has_less_time_and_ends_before_its_caller() {
    let log = HopLog::default();
    let middle = hop("middle", &log, leaf(&log, 0));
    let root = hop("root", &log, middle);
    let started = Instant::now();
    assert!(root.oneshot(millis(250)).await.is_err());
    let took = started.elapsed();
    sleep(SECOND).await;

    let entries = log.entries();
    let hops: Vec<_> = entries.iter().map(|entry| entry.hop).collect();
    assert_eq!(hops, ["root", "middle", "leaf"]);
    for pair in entries.windows(2) {
        let (outer, inner) = (&pair[0], &pair[1]);
        // 10 ms of work and 5 ms of margin. The margin covers the network time, which is unknown.
        assert!(inner.sent + 15 * MS <= outer.left, "{entries:?}");
        assert!(inner.left <= inner.sent, "{entries:?}");
        assert!(inner.ended.unwrap() <= outer.ended.unwrap(), "{entries:?}");
    }
    assert!(took <= 251 * MS, "{took:?}");
    assert!(entries[0].ended.unwrap() - started <= 251 * MS);
}

#[tokio::test(start_paused = true)]
async fn each_attempt_sends_the_time_left_at_its_start() {
    let log = HopLog::default();
    let root = hop("root", &log, leaf(&log, 2));
    assert!(root.oneshot(millis(250)).await.is_err());
    let sent: Vec<_> = log.entries().iter().map(|entry| entry.sent).collect();
    // Each attempt takes 4 ms on the network. The backoffs are 20 ms and 40 ms.
    assert_eq!(sent, [250 * MS, 235 * MS, 211 * MS, 167 * MS]);
}

#[tokio::test(start_paused = true)]
async fn retry_without_enough_time_is_not_started() {
    let log = HopLog::default();
    let root = hop("root", &log, leaf(&log, u32::MAX));
    let started = Instant::now();
    let result = root.oneshot(millis(34)).await;
    assert_matches!(result, Err(Error::Inner(Broken)));
    // 10 ms of work and 4 ms on the network leave 20 ms, which is the length of the backoff.
    let entries = log.entries();
    assert_eq!(entries.len(), 2, "{entries:?}");
    assert!(started.elapsed() < 15 * MS, "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn hop_without_enough_time_does_not_call_the_next() {
    let log = HopLog::default();
    let root = hop("root", &log, leaf(&log, 0));
    let started = Instant::now();
    let result = root.oneshot(millis(15)).await;
    let Err(Error::Rejected(rejection)) = result else {
        panic!("{result:?}");
    };
    assert_eq!(
        (rejection.layer(), rejection.executed()),
        ("db", mainstay::Executed::No)
    );
    assert_eq!(log.entries().len(), 1);
    assert!(
        started.elapsed() <= 11 * MS,
        "rejected immediately: {:?}",
        started.elapsed()
    );
}
