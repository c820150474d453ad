//! The field that only trusted peers may send.

use std::sync::{Arc, Mutex};

use mainstay::Deadline;
use mainstay::deadline::{DeadlineServerConfig, Format};
use test_support::{MS, Message};
use tower::Layer;

use crate::fixtures::{call, grpc, millis, recording_probe, server};

const ENVOY: &str = "x-envoy-expected-rq-timeout-ms";

fn from_envoy(peer: &str) -> Message {
    Message::default().with(ENVOY, "50").with("peer", peer)
}

fn is_ours(message: &Message) -> bool {
    message.fields().contains(&("peer", "ours"))
}

#[tokio::test(start_paused = true)]
async fn envoy_field_of_an_untrusted_peer_is_removed() {
    let (inner, _, log) = recording_probe();
    let closed = server(DeadlineServerConfig::default()).layer(inner.clone());
    let layer = server(DeadlineServerConfig::default());
    let unread = layer.formats([Format::MILLIS]).layer(inner.clone());
    let by_closure = server(DeadlineServerConfig::default()).trust(is_ours);
    for peer in ["ours", "theirs"] {
        for service in [&closed, &unread] {
            call(service, from_envoy(peer)).await.unwrap();
            let seen = log.last();
            assert_eq!(seen.current, None);
            assert_eq!(seen.message.fields(), [("peer", peer)]);
        }
    }
    let service = by_closure.layer(inner);
    call(&service, from_envoy("theirs").with(ENVOY, "0"))
        .await
        .unwrap();
    let seen = log.last();
    assert_eq!(seen.current, None);
    assert_eq!(seen.message.fields(), [("peer", "theirs")]);
}

#[tokio::test(start_paused = true)]
async fn trusted_peer_can_only_shorten_its_time() {
    let (inner, _, log) = recording_probe();
    let layer = server(DeadlineServerConfig::default().max(40 * MS));
    let service = layer.clone().trust(is_ours).layer(inner.clone());
    call(&service, from_envoy("ours")).await.unwrap();
    let seen = log.last();
    assert_eq!(seen.current, Some(Deadline::within(40 * MS)));
    assert!(
        seen.message.fields().contains(&(ENVOY, "50")),
        "the field stays unchanged"
    );

    let shorter = from_envoy("ours").with(ENVOY, "30");
    call(&service, shorter).await.unwrap();
    assert_eq!(log.last().current, Some(Deadline::within(30 * MS)));
}

/// Envoy sends zero if the timeout of a route is disabled.
#[tokio::test(start_paused = true)]
async fn envoy_zero_means_no_timeout() {
    let (inner, _, log) = recording_probe();
    let service = server(DeadlineServerConfig::default())
        .trust(|_: &Message| true)
        .layer(inner);
    let zero = || Message::default().with(ENVOY, "0");
    call(&service, zero()).await.unwrap();
    assert_eq!(log.last().current, None);
    call(&service, zero().with("grpc-timeout", "20m"))
        .await
        .unwrap();
    assert_eq!(log.last().current, Some(Deadline::within(20 * MS)));
}

#[tokio::test(start_paused = true)]
async fn untrusted_peer_can_use_the_other_formats() {
    let (inner, _, log) = recording_probe();
    let service = server(DeadlineServerConfig::default()).layer(inner);
    for message in [millis(20), grpc("20m")] {
        call(&service, message.with(ENVOY, "10")).await.unwrap();
        assert_eq!(log.last().current, Some(Deadline::within(20 * MS)));
    }
}

#[tokio::test(start_paused = true)]
async fn trust_is_not_called_without_the_envoy_field() {
    let calls = Arc::new(Mutex::new(0));
    let counter = Arc::clone(&calls);
    let (inner, _, _) = recording_probe();
    let trust = move |_: &Message| {
        *counter.lock().unwrap() += 1;
        true
    };
    let service = server(DeadlineServerConfig::default())
        .trust(trust)
        .layer(inner);
    call(&service, millis(20)).await.unwrap();
    assert_eq!(*calls.lock().unwrap(), 0);
    call(&service, from_envoy("ours")).await.unwrap();
    assert_eq!(*calls.lock().unwrap(), 1);
}
