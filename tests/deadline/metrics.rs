//! Metrics of both layers.

use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use mainstay::deadline::{
    DeadlineClientConfig, DeadlineServerConfig, DeadlineServerLayer, Expired,
};
use mainstay::test_util::Act;
use mainstay::{Deadline, Name};
use test_support::{MS, Message, Metrics};
use tower::Layer;

use crate::fixtures::{call, client, grpc, millis, recording_probe, server};

/// Returns the counters that changed, as `name{label} increment`.
fn changes(metrics: &Metrics) -> Vec<String> {
    let changes = metrics.read().into_iter();
    let mut changes: Vec<_> = changes
        .map(|change| format!("{}{{{}}} {}", change.metric, change.label, change.by))
        .collect();
    changes.sort();
    changes
}

const ENDED: [&str; 2] = [
    "calls_total{rejected} 1",
    "rejections_total{deadline_exceeded} 1",
];

#[tokio::test(start_paused = true)]
async fn server_counts_expired_requests_and_malformed_values() {
    let metrics = Metrics::of("deadline_server", "api");
    let (inner, watch, _) = recording_probe();
    let layer = metrics.record(|| server(DeadlineServerConfig::default()));
    let service = layer.layer(inner);
    let rejected = [
        "calls_total{rejected} 1",
        "deadline_expired_total{refused} 1",
        ENDED[1],
    ];

    call(&service, millis(50)).await.unwrap();
    assert_eq!(changes(&metrics), ["calls_total{ok} 1"]);
    drop(call(&service, millis(0)).await);
    assert_eq!(changes(&metrics), rejected);
    let passed = Message::default().holding(Deadline::at(tokio::time::Instant::now()));
    drop(call(&service, passed).await);
    assert_eq!(changes(&metrics), rejected);

    watch.otherwise(Act::hang());
    drop(call(&service, millis(50)).await);
    assert_eq!(changes(&metrics), ENDED);

    watch.otherwise(Act::fail());
    let observed = DeadlineServerConfig::default().expired(Expired::Observe);
    layer.handle().reconfigure(observed).unwrap();
    let malformed = grpc("x")
        .with("x-request-timeout-ms", "+1")
        .with("grpc-timeout", "0n");
    drop(call(&service, malformed).await);
    let admitted = [
        "calls_total{error} 1",
        "deadline_expired_total{passed} 1",
        "deadline_malformed_total{} 2",
    ];
    assert_eq!(changes(&metrics), admitted);
}

#[tokio::test(start_paused = true)]
async fn panic_before_the_inner_call_counts_as_cancelled() {
    let metrics = Metrics::of("deadline_server", "api");
    let (inner, watch, _) = recording_probe();
    let layer = metrics.record(|| server(DeadlineServerConfig::default()));
    let service = layer.trust(|_: &Message| panic!("on purpose")).layer(inner);
    let message = Message::default().with("x-envoy-expected-rq-timeout-ms", "50");
    let called = AssertUnwindSafe(call(&service, message)).catch_unwind();
    assert!(called.await.is_err());
    assert_eq!(watch.calls(), 0);
    let cancelled = ["calls_total{cancelled} 1"];
    assert_eq!(changes(&metrics), cancelled);
}

#[tokio::test(start_paused = true)]
async fn client_counts_rejections_by_kind() {
    let metrics = Metrics::of("deadline_client", "db");
    let (inner, watch, _) = recording_probe();
    let config = DeadlineClientConfig::default().max(50 * MS);
    let layer = metrics.record(|| client(config));
    let service = layer.layer(inner);

    call(&service, millis("1e3")).await.unwrap();
    let malformed = ["calls_total{ok} 1", "deadline_malformed_total{} 1"];
    assert_eq!(changes(&metrics), malformed);
    drop(call(&service, millis(0)).await);
    assert_eq!(changes(&metrics), ENDED);

    watch.otherwise(Act::hang());
    drop(call(&service, millis(10)).await);
    assert_eq!(changes(&metrics), ENDED);
    drop(call(&service, Message::default()).await);
    let own = ["calls_total{rejected} 1", "rejections_total{timeout} 1"];
    assert_eq!(changes(&metrics), own);
}

#[tokio::test(start_paused = true)]
async fn timed_layer_records_the_duration_of_calls() {
    let metrics = Metrics::of("deadline_server", "api");
    let (inner, watch, _) = recording_probe();
    watch.otherwise(Act::answer().after(20 * MS));
    let layer = metrics.record(|| {
        let name = Name::from("api").timed();
        DeadlineServerLayer::new(name, DeadlineServerConfig::default()).unwrap()
    });
    call(&layer.layer(inner), millis(50)).await.unwrap();
    let durations = metrics.durations();
    assert_eq!(durations.len(), 1);
    assert!((0.02..0.022).contains(&durations[0]), "{durations:?}");
}
