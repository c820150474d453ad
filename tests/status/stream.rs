//! The events that keep the page up to date.

use std::time::Duration;

use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::stack::Registry;
use mainstay::status::Health;
use reqwest::Response;

use crate::server::Server;

const EVENTS: &str = "/status/events";

/// Returns the next event, or `None` after the last one.
async fn next(stream: &mut Response) -> Option<String> {
    let event = stream.chunk().await.unwrap()?;
    Some(String::from_utf8(event.to_vec()).unwrap())
}

#[tokio::test(start_paused = true)]
async fn event_has_the_new_state_on_one_line() {
    let registry = Registry::new();
    let breaker = BreakerLayer::new("pay\r\n\r\nments", BreakerConfig::default()).unwrap();
    registry.add("pay\r\n\r\nments", [breaker.handle().into()]);
    let server = Server::nested(&Health::new(&registry)).await;
    let mut stream = server.get(EVENTS).await;
    assert_eq!(stream.headers()["content-type"], "text/event-stream");
    let first = next(&mut stream).await.unwrap();
    assert!(
        first.contains("circuit") && !first.contains("circuit open"),
        "{first}"
    );
    assert_eq!(first.lines().count(), 3, "{first}");
    breaker.handle().force_open();
    while !next(&mut stream)
        .await
        .unwrap()
        .contains("pay ments</bdi></strong>: circuit forced open")
    {}
}

#[tokio::test(start_paused = true)]
async fn streams_are_limited_and_closed_ones_free_their_slots() {
    let server = Server::nested(&Health::new(&Registry::new())).await;
    for _ in 0..3 {
        let mut streams = Vec::new();
        let full = loop {
            let mut stream = server.get(EVENTS).await;
            if stream.status() != 200 {
                break stream;
            }
            assert!(next(&mut stream).await.is_some());
            streams.push(stream);
        };
        assert_eq!(streams.len(), 32);
        assert_eq!(full.status(), 503);
        assert_eq!(full.headers()["retry-after"], "20");
        assert!(
            full.text()
                .await
                .unwrap()
                .contains("event streams are in use")
        );
        drop(streams);
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn readers_that_vanished_free_their_slots() {
    let server = Server::nested(&Health::new(&Registry::new())).await;
    let mut unread = Vec::new();
    for _ in 0..32 {
        unread.push(server.get(EVENTS).await);
    }
    assert_eq!(server.get(EVENTS).await.status(), 503);
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(server.get(EVENTS).await.status(), 200);
}

#[tokio::test(start_paused = true)]
async fn stream_ends_early_while_the_process_drains() {
    let health = Health::new(&Registry::new());
    let server = Server::nested(&health).await;
    let mut stream = server.get(EVENTS).await;
    assert!(next(&mut stream).await.unwrap().contains("Ready"));
    health.drain();
    while let Some(event) = next(&mut stream).await {
        assert!(event.contains("shutting down") || event.contains("Ready"));
    }
    let mut stream = server.get(EVENTS).await;
    assert!(next(&mut stream).await.unwrap().contains("shutting down"));
    assert_eq!(next(&mut stream).await, None);
}
