//! The cost of the page with many stacks and many readers.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::Response;
use http_body_util::BodyExt;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::stack::{Registry, Stack};
use mainstay::status::Health;
use tokio::time::sleep;
use tower::{BoxError, service_fn};

use crate::reader::{Reader, respond, send};

async fn next(stream: &mut Response<Body>) -> Bytes {
    let frame = stream.body_mut().frame().await.unwrap();
    frame.unwrap().into_data().unwrap()
}

#[tokio::test(start_paused = true)]
async fn page_of_10_000_stacks_is_small_and_has_the_problem() -> Result<(), BoxError> {
    let registry = Registry::new();
    let mut breakers = Vec::new();
    for number in 0..10_000 {
        let breaker = BreakerLayer::new("many", BreakerConfig::default())?.handle();
        registry.add(format!("s{number}"), [breaker.clone().into()]);
        breakers.push(breaker);
    }
    breakers[9_999].force_open();
    let reader = Reader::new(&registry);
    let page = reader.text("/").await;
    assert!(page.len() < 100_000, "{} bytes", page.len());
    assert!(page.contains("9950 more stacks"));
    assert!(reader.problems().await.starts_with("s9999: circuit forced"));
    let state = reader.json().await;
    assert_eq!(state["stacks_total"], 10_000);
    assert_eq!(state["stacks"][999]["name"], "s9999");
    assert!(state["stacks"][1000].is_null());

    let (mut one, mut two) = (reader.get("/events").await, reader.get("/events").await);
    let events = [next(&mut one).await, next(&mut two).await];
    assert_eq!(events[0].as_ptr(), events[1].as_ptr(), "rendered twice");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn readers_share_each_event_and_idle_ones_keep_none() {
    let reader = Reader::new(&Registry::new());
    let mut streams = Vec::new();
    for _ in 0..3 {
        let mut stream = reader.get("/events").await;
        next(&mut stream).await;
        streams.push(stream);
    }
    let events = futures::future::join_all(streams.iter_mut().map(next)).await;
    assert!(events.iter().all(|it| it.as_ptr() == events[0].as_ptr()));
    let old = events.into_iter().next().unwrap();
    next(&mut streams[0]).await;
    assert!(old.is_unique(), "a reader that stopped still has the page");
}

#[tokio::test(start_paused = true)]
async fn stack_counts_nothing_before_a_page_shows_it() -> Result<(), BoxError> {
    let registry = Registry::new();
    let health = Health::new(&registry);
    let _probes: axum::Router = health.probes();
    let stack = Stack::client("payments").registry(&registry).build()?;
    let client = stack.service(service_fn(respond));
    send(&client, "/20/200", 10).await;
    assert!(!format!("{stack:?}").contains("Timing"));
    let reader = Reader::of(&health);
    assert!(format!("{stack:?}").contains("Timing"));
    send(&client, "/20/200", 1).await;
    assert_eq!(reader.recent().await["calls"], 10);
    assert_eq!(Reader::new(&registry).recent().await["calls"], 0);

    drop((stack, client));
    sleep(Duration::from_secs(10)).await;
    assert_eq!(reader.json().await["stacks_total"], 0);
    Ok(())
}
