//! Tests of a queue consumer.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use mainstay::idempotency::{
    ByMessageId, DoneOnly, Execution, Fingerprint, Hasher, IdempotencyConfig, IdempotencyLayer,
    MemoryStore, MemoryStoreConfig, OnError,
};
use mainstay::{Error, Executed, Kind, Rejection, StackError, error};
use test_support::SECOND;
use tokio::time::sleep;
use tower::{Layer, Service, ServiceExt};

use crate::fixtures::{LEASE, run_ready_tasks};
use crate::map_store::{MapStore, Node};

#[derive(Clone, Debug)]
struct Message {
    id: Option<&'static str>,
    body: &'static str,
}

fn message(id: &'static str) -> Message {
    Message {
        id: Some(id),
        body: "",
    }
}

type CallResult = Result<(), Error<&'static str>>;

/// Counts the messages that the consumer has processed.
#[derive(Clone, Default)]
struct Consumer {
    runs: Arc<AtomicUsize>,
}

impl Consumer {
    fn runs(&self) -> usize {
        self.runs.load(Ordering::Relaxed)
    }

    /// Takes a second for each message. Fails for `bad`, and panics for the first two attempts at
    /// `poison`.
    fn service(
        &self,
        name: &'static str,
        config: IdempotencyConfig,
        node: &Node,
    ) -> impl Service<Message, Response = (), Error = Error<&'static str>, Future: Send>
    + Clone
    + Send
    + use<> {
        let runs = Arc::clone(&self.runs);
        let inner = tower::service_fn(move |message: Message| {
            runs.fetch_add(1, Ordering::Relaxed);
            let attempt = Execution::current().map(|execution| execution.attempt());
            async move {
                sleep(SECOND).await;
                match (message.body, attempt) {
                    ("bad", _) => Err("the message is invalid"),
                    ("poison", Some(1 | 2)) => panic!("the message causes a panic"),
                    _ => Ok(()),
                }
            }
        });
        let id = ByMessageId::new(|message: &Message| message.id);
        let layer = IdempotencyLayer::new(name, config, id, DoneOnly::new(), node.clone());
        layer
            .unwrap()
            .single_tenant()
            .layer(error::layer().layer(inner))
    }
}

fn expect_rejection(result: &CallResult) -> Option<Kind> {
    result.as_ref().err()?.rejection().map(Rejection::kind)
}

#[tokio::test(start_paused = true)]
async fn message_in_flight_is_rejected_and_finished_is_acknowledged() {
    let consumer = Consumer::default();
    let service = consumer.service(
        "ship",
        IdempotencyConfig::default(),
        &MapStore::default().node(),
    );
    let first = tokio::spawn(service.clone().oneshot(message("m")));
    run_ready_tasks().await;
    let second = service.clone().oneshot(message("m")).await;
    assert_eq!(expect_rejection(&second), Some(Kind::InFlight));
    assert!(first.await.unwrap().is_ok());
    assert!(service.clone().oneshot(message("m")).await.is_ok());
    assert_eq!(consumer.runs(), 1);
    // Messages without an id are never duplicates.
    for (id, runs) in [(None, [2, 3]), (Some(""), [4, 5])] {
        for run in runs {
            let nameless = Message { id, body: "" };
            service.clone().oneshot(nameless).await.unwrap();
            assert_eq!(consumer.runs(), run, "{id:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn two_consumers_both_process_a_message() {
    let (consumer, node) = (Consumer::default(), MapStore::default().node());
    for name in ["ship", "bill", "ship", "bill"] {
        let service = consumer.service(name, IdempotencyConfig::default(), &node);
        service.oneshot(message("m")).await.unwrap();
    }
    assert_eq!(consumer.runs(), 2);
}

#[tokio::test(start_paused = true)]
async fn failed_message_runs_again_with_the_next_attempt() {
    let consumer = Consumer::default();
    let again = IdempotencyConfig::at_least_once();
    let service = consumer.service("ship", again, &MapStore::default().node());
    let bad = || Message {
        body: "bad",
        ..message("m-1")
    };
    for run in 1..=2 {
        let error = service.clone().oneshot(bad()).await.unwrap_err();
        assert_eq!(error.into_inner(), Some("the message is invalid"));
        assert_eq!(consumer.runs(), run);
    }
    let poison = || Message {
        body: "poison",
        ..message("m-2")
    };
    for _ in 0..2 {
        let panics = tokio::spawn(service.clone().oneshot(poison())).await;
        assert!(panics.unwrap_err().is_panic());
        sleep(LEASE).await;
    }
    service.clone().oneshot(poison()).await.unwrap();
    service.oneshot(poison()).await.unwrap();
    assert_eq!(consumer.runs(), 5);
}

/// The handler may have done all its work before it failed.
#[tokio::test(start_paused = true)]
async fn failed_message_does_not_run_again_at_most_once() {
    let consumer = Consumer::default();
    let once = IdempotencyConfig::at_most_once();
    let service = consumer.service("ship", once, &MapStore::default().node());
    let bad = || Message {
        body: "bad",
        ..message("m-1")
    };
    let error = service.clone().oneshot(bad()).await.unwrap_err();
    assert_eq!(error.into_inner(), Some("the message is invalid"));
    for _ in 0..2 {
        let again = service.clone().oneshot(bad()).await;
        assert_eq!(expect_rejection(&again), Some(Kind::ResultUnavailable));
        sleep(LEASE * 2).await;
    }
    assert_eq!(consumer.runs(), 1);
}

#[tokio::test(start_paused = true)]
async fn fingerprint_and_error_handling_can_be_set() {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let id = ByMessageId::new(|message: &Message| message.id)
        .fingerprint_by(|message: &Message| {
            Fingerprint::hashed(Hasher::new("body").part(message.body.as_bytes()))
        })
        .required();
    let done = DoneOnly::new()
        .response(|| "seen before")
        .on_error(OnError::Tombstone);
    let config = IdempotencyConfig::default();
    let layer = IdempotencyLayer::new("ship", config, id, done, store).unwrap();
    let service = layer
        .scope(|message: &Message| (message.body != "nobody's").then_some("acme"))
        .layer(error::layer().layer(tower::service_fn(
            async |message: Message| match message.body {
                "bad" => Err("the message is invalid"),
                body => Ok(body),
            },
        )));
    let call = |id, body| service.clone().oneshot(Message { id, body });
    assert_eq!(call(Some("m"), "a").await.unwrap(), "a");
    assert_eq!(call(Some("m"), "a").await.unwrap(), "seen before");
    let kind = |result: Result<&'static str, Error<&'static str>>| {
        let error = result.unwrap_err();
        error
            .rejection()
            .map(|rejection| (rejection.kind(), rejection.executed()))
    };
    assert_eq!(
        kind(call(Some("m"), "b").await),
        Some((Kind::KeyReused, Executed::No))
    );
    for no_id in [None, Some("")] {
        let missing = Some((Kind::KeyMissing, Executed::No));
        assert_eq!(kind(call(no_id, "a").await), missing);
    }
    let unscoped = call(Some("n"), "nobody's").await;
    assert_eq!(kind(unscoped), Some((Kind::ScopeMissing, Executed::No)));
    assert_eq!(kind(call(Some("f"), "bad").await), None);
    let done = Some((Kind::ResultUnavailable, Executed::Yes));
    assert_eq!(kind(call(Some("f"), "bad").await), done);
}
