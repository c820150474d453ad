//! Relays count what they deliver, and measure the oldest message that waits.

use std::cell::RefCell;
use std::collections::HashMap;
use std::num::NonZeroU32;
use std::time::Duration;

use mainstay::{Executed, Kind, Rejection};
use mainstay_postgres::outbox::{Delivery, Message, Relay};
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use test_support::Events;
use tower::{BoxError, service_fn};

use super::{Fixture, a_while, eventually, quick};

async fn respond(delivery: Delivery) -> Result<(), BoxError> {
    match &delivery.message().payload()[..] {
        b"good" => Ok(()),
        b"bad" => Err("cannot read it".into()),
        _ => Err(Rejection::new(Kind::CircuitOpen, Executed::No, "broker".into()).into()),
    }
}

#[tokio::test]
async fn outcomes_and_the_oldest_message_are_measured() {
    let fixture = Fixture::new().await;
    let schema = &fixture.schema;
    let messages = ["good", "bad", "early"].map(|payload| Message::new("t", payload));
    fixture.commit(messages).await;
    let age = format!("UPDATE {schema}.outbox_messages SET staged_at = now() - interval '1 hour'");
    let client = fixture.pool.get().await.unwrap();
    client.batch_execute(&age).await.unwrap();

    let service = service_fn(respond);
    let config = quick().attempts(NonZeroU32::new(3).unwrap());
    let recorder = DebuggingRecorder::new();
    let relay = metrics::with_local_recorder(&recorder, || {
        Relay::new("broker", fixture.outbox.clone(), service, config).unwrap()
    });
    let relay = tokio::spawn(relay.run(std::future::pending()));
    eventually(async || fixture.count("messages", "state > 0").await == 2).await;
    a_while().await;
    relay.abort();

    let mut measured = HashMap::new();
    for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
        let key = key.key();
        let labels: Vec<_> = key.labels().map(metrics::Label::value).collect();
        let value = match value {
            DebugValue::Counter(count) => count,
            DebugValue::Gauge(seconds) => Duration::from_secs_f64(*seconds).as_secs(),
            DebugValue::Histogram(_) => continue,
        };
        let name = key.name().trim_start_matches("mainstay_postgres_outbox_");
        measured.insert(format!("{name} {}", labels.join(" ")), value);
    }
    assert_eq!(measured["deliveries_total broker delivered"], 1);
    assert_eq!(measured["deliveries_total broker failed"], 2);
    assert_eq!(measured["deliveries_total broker set_aside"], 1);
    assert!(measured["deliveries_total broker rejected"] >= 1);
    assert!((3600..3700).contains(&measured["oldest_seconds broker"]));
}

#[tokio::test]
async fn gauges_show_a_stopped_key_after_the_relay_has_ended() {
    let fixture = Fixture::new().await;
    let service = service_fn(|_: Delivery| async { Ok::<_, BoxError>(()) });
    let recorder = DebuggingRecorder::new();
    let relay = metrics::with_local_recorder(&recorder, || {
        Relay::new("broker", fixture.outbox.clone(), service, quick()).unwrap()
    });
    relay.run(a_while()).await;
    fixture.commit([Message::new("t", "")]).await;
    let set_aside = format!(
        "UPDATE {}.outbox_messages SET state = 2, staged_at = now() - interval '1 hour'",
        fixture.schema
    );
    let client = fixture.pool.get().await.unwrap();
    client.batch_execute(&set_aside).await.unwrap();
    eventually(async || {
        let measured = recorder.snapshotter().snapshot().into_vec();
        let is_above = |name: &str, least: f64| {
            measured.iter().any(|(key, _, _, value)| {
                key.key().name().ends_with(name)
                    && matches!(value, DebugValue::Gauge(value) if **value > least)
            })
        };
        is_above("oldest_seconds", 3599.0) && is_above("set_aside_messages", 0.5)
    })
    .await;
}

#[tokio::test]
async fn relay_warns_once_of_a_later_recorder() {
    let (events, fixture) = (Events::capture(), Fixture::new().await);
    let relay = |name| Relay::new(name, fixture.outbox.clone(), service_fn(respond), quick());
    let early = relay("early").unwrap();
    let recorder = DebuggingRecorder::new();
    let _installed = metrics::set_default_local_recorder(&recorder);
    for relay in [early, relay("late").unwrap()] {
        let deliver_two = async {
            for _ in 0..2 {
                fixture.commit([Message::new("t", "good")]).await;
                eventually(async || fixture.count("messages", "state = 0").await == 0).await;
            }
        };
        Box::pin(relay.run(deliver_two)).await;
    }
    let warnings = events.warnings_with("created before the metrics recorder");
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].contains("early"), "{warnings:?}");
}

/// Deletes all of its series on request, as an exporter does after its `idle_timeout`.
#[derive(Default)]
struct Expiring(RefCell<DebuggingRecorder>);

impl Recorder for Expiring {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.0.borrow().register_counter(key, metadata)
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.0.borrow().register_gauge(key, metadata)
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

#[tokio::test]
async fn deleted_series_return_with_their_next_update() {
    let fixture = Fixture::new().await;
    let recorder = Expiring::default();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let config = quick().attempts(NonZeroU32::new(2).unwrap());
    let config = config.lease(Duration::from_secs(60));
    let relay = Relay::new(
        "broker",
        fixture.outbox.clone(),
        service_fn(respond),
        config,
    );
    recorder.0.take();

    let messages = ["good", "bad", "early"].map(|payload| Message::new("t", payload));
    fixture.commit(messages).await;
    tokio::spawn(relay.unwrap().run(std::future::pending()));
    let series = |prefix: &str| {
        let all = recorder.0.borrow().snapshotter().snapshot().into_vec();
        let names = all.iter().map(|(key, ..)| key.key().name());
        names.filter(|name| name.starts_with(prefix)).count()
    };
    // Four outcomes and two gauges.
    eventually(async || series("mainstay_postgres_outbox_") == 6).await;

    recorder.0.take();
    eventually(async || series("mainstay_postgres_outbox_deliveries_total") > 0).await;
}
