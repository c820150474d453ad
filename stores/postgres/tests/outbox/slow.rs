//! A relay warns once if it cuts off a slow delivery.

use std::future::pending;
use std::num::NonZeroU32;
use std::time::Duration;

use mainstay::Deadline;
use mainstay::timeout::TimeoutLayer;
use mainstay_postgres::outbox::{Message, RelayConfig};
use test_support::Events;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};
use tracing_subscriber::layer::SubscriberExt as _;

use super::{Fixture, Received, eventually, quick};

const WARNING: &str = "half of `lease` and failed, so its message is sent again";

fn shortest_lease() -> RelayConfig {
    quick().lease(Duration::from_secs(1))
}

/// Delivers one message until `respond` has got it three times. Returns the warnings about the
/// lease.
async fn warnings_of<F>(config: RelayConfig, respond: fn() -> F) -> Vec<String>
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let (events, fixture) = (Events::capture(), Fixture::new().await);
    fixture.commit([Message::new("t", "")]).await;
    let received = Received::default();
    let relay = received.relay(&fixture.outbox, config, move |_| respond());
    eventually(async || received.0.lock().unwrap().len() >= 3).await;
    relay.abort();
    events.warnings_with(WARNING)
}

#[tokio::test]
async fn hung_delivery_warns_once() {
    let warnings = warnings_of(shortest_lease(), pending).await;
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].contains("lease=1s"), "{warnings:?}");
}

#[tokio::test]
async fn delivery_that_a_layer_ends_at_the_deadline_warns_once() {
    let respond = || {
        let timeout = TimeoutLayer::new("broker", Duration::from_secs(60)).unwrap();
        timeout.layer(service_fn(|()| pending())).oneshot(())
    };
    assert_eq!(warnings_of(shortest_lease(), respond).await.len(), 1);
}

#[tokio::test]
async fn delivery_that_its_client_ends_a_little_early_warns_once() {
    let respond = || async {
        let left = Deadline::current().unwrap().time_left();
        tokio::time::sleep(left.saturating_sub(Duration::from_millis(40))).await;
        Err("deadline exceeded".into())
    };
    assert_eq!(warnings_of(shortest_lease(), respond).await.len(), 1);
}

#[tokio::test]
async fn quick_failure_does_not_warn_of_the_lease() {
    let config = quick().lease(Duration::from_secs(600));
    let warnings = warnings_of(config, || async { Err("busy".into()) }).await;
    assert_eq!(warnings, [""; 0]);
}

#[tokio::test]
async fn last_attempt_is_not_reported_as_sent_again() {
    let (events, fixture) = (Events::capture(), Fixture::new().await);
    fixture.commit([Message::new("t", "")]).await;
    let config = shortest_lease().attempts(NonZeroU32::MIN);
    let relay = Received::default().relay(&fixture.outbox, config, |_| pending());
    eventually(async || !events.warnings_with("set a message aside").is_empty()).await;
    relay.abort();
    assert_eq!(events.warnings_with(WARNING).len(), 0);
}

/// Panics at each event, as `tracing_subscriber::fmt` does if its disk is full.
struct FullDisk;

impl<S: tracing::Subscriber> tracing_subscriber::Layer<S> for FullDisk {
    fn on_event(&self, event: &tracing::Event<'_>, _: tracing_subscriber::layer::Context<'_, S>) {
        assert_ne!(event.metadata().target(), "mainstay", "the disk is full");
    }
}

#[tokio::test]
async fn relay_continues_if_its_warning_cannot_be_written() {
    // Keeps other threads from disabling the event.
    let (_events, fixture) = (Events::capture(), Fixture::new().await);
    let _default = tracing::subscriber::set_default(tracing_subscriber::registry().with(FullDisk));
    fixture.commit([Message::new("t", "")]).await;
    let received = Received::default();
    let relay = received.relay(&fixture.outbox, shortest_lease(), |_| pending());
    eventually(async || received.0.lock().unwrap().len() >= 2).await;
    assert!(!relay.is_finished());
    relay.abort();
}
