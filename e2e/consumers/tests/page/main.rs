//! Runs the program of `docs/consumers.md` against Debian's RabbitMQ and Redis, in real time.
//!
//! To test another RabbitMQ, set `MAINSTAY_RABBITMQ` to the folder of its `rabbitmq-server`, and
//! put its Erlang on the `PATH`. conda-forge has version 4.

mod broker;
mod process;
mod queues;
mod servers;

use std::time::Duration;

use mainstay::{Executed, Kind, Rejection};
use tokio::time::Instant;

use broker::{Broker, booked};
use process::Process;

const PREFETCH: usize = 10;

/// Returns sorted orders. `src/dependency.rs` lists the kinds.
fn orders(kind: &str, count: usize) -> Vec<String> {
    (0..count)
        .map(|number| format!("{kind}-{number:03}"))
        .collect()
}

async fn is_busy(consumer: &Process) -> bool {
    consumer.lines("started ").len() >= PREFETCH
}

fn assert_duplicates_waited(consumer: &Process) {
    let in_flight = Rejection::new(Kind::InFlight, Executed::No, "orders".into());
    assert!(!consumer.errors().contains(&in_flight.to_string()));
}

#[tokio::test]
async fn duplicates_are_booked_once() {
    let broker = Broker::start().await;
    let mut consumer = broker.consumer().await;
    let orders = orders("good", 50);
    // Two copies arrive together, and a third one later.
    for order in &orders {
        broker.publish_all(&[order.clone(), order.clone()]).await;
    }
    broker.publish_all(&orders).await;
    broker.finish(&mut consumer, orders.len()).await;
    assert_eq!(booked(&consumer), orders);
    assert_duplicates_waited(&consumer);
}

#[tokio::test]
async fn sigkill_stalls_for_the_lease_and_loses_nothing() {
    let broker = Broker::start().await;
    let mut first = broker.consumer().await;
    let orders = orders("slow", 2 * PREFETCH);
    let start = Instant::now();
    broker.publish_all(&orders).await;
    first.run_until(is_busy).await;
    first.kill();

    let mut second = broker.consumer().await;
    second.run_until(is_busy).await;
    assert!(start.elapsed() >= Duration::from_secs(30));
    broker.finish(&mut second, orders.len()).await;
    assert_eq!(booked(&second), orders);
    assert_duplicates_waited(&second);
}

#[tokio::test]
async fn sigterm_finishes_running_messages_and_keeps_keys() {
    let broker = Broker::start().await;
    let mut first = broker.consumer().await;
    let orders = orders("slow", 2 * PREFETCH);
    broker.publish_all(&orders).await;
    first.run_until(is_busy).await;
    first.terminate().await;
    assert_eq!(booked(&first), orders[..PREFETCH]);

    let mut second = broker.consumer().await;
    broker.publish_all(&orders).await;
    broker.finish(&mut second, PREFETCH).await;
    assert_eq!(booked(&second), orders[PREFETCH..]);
}

async fn assert_all_are_booked_after(failure: &str) {
    let broker = Broker::start().await;
    let mut consumer = broker.consumer().await;
    let orders = orders(failure, 200);
    broker.publish_all(&orders).await;
    broker.finish(&mut consumer, orders.len()).await;
    assert_eq!(booked(&consumer), orders);
    assert!(consumer.lines("started ").len() >= orders.len() + PREFETCH);
}

#[tokio::test]
async fn hang_of_20_seconds_loses_nothing() {
    assert_all_are_booked_after("hang").await;
}

#[tokio::test]
async fn outage_of_20_seconds_loses_nothing() {
    assert_all_are_booked_after("outage").await;
}

#[tokio::test]
async fn panic_dead_letters_only_its_own_message() {
    let broker = Broker::start().await;
    let mut consumer = broker.consumer().await;
    let orders = orders("good", 50);
    let start = Instant::now();
    broker.publish(Some("panic"), b"panic").await;
    broker.publish_all(&orders).await;

    let has_survived = async |consumer: &Process| consumer.lines("started panic").len() > 1;
    consumer.run_until(has_survived).await;
    assert_eq!(broker.take_dead_letter().await, b"panic");
    assert!(start.elapsed() >= Duration::from_secs(100));
    assert_eq!(consumer.errors().matches("'panic' failed").count(), 21);
    broker.finish(&mut consumer, orders.len()).await;
    assert_eq!(booked(&consumer), orders);
}

#[tokio::test]
async fn missing_id_or_invalid_body_is_dead_lettered_at_once() {
    let broker = Broker::start().await;
    let mut consumer = broker.consumer().await;
    broker.publish(None, b"no id").await;
    assert_eq!(broker.take_dead_letter().await, b"no id");
    broker.publish(Some("invalid"), b"\xff").await;
    assert_eq!(broker.take_dead_letter().await, b"\xff");
    assert_eq!(consumer.errors().lines().count(), 2);

    let orders = orders("good", 20);
    broker.publish_all(&orders).await;
    broker.finish(&mut consumer, orders.len()).await;
    assert_eq!(booked(&consumer), orders);
}

#[tokio::test]
async fn lost_broker_ends_the_process_with_an_error() {
    let mut broker = Broker::start().await;
    let mut consumer = broker.consumer().await;
    let orders = orders("slow", PREFETCH);
    broker.publish_all(&orders).await;
    consumer.run_until(is_busy).await;
    broker.servers.rabbitmq.process.kill();
    assert_eq!(consumer.exit_status().await.code(), Some(1));
    assert_eq!(booked(&consumer), orders);
}

#[test]
fn manifest_has_the_cargo_lines_of_the_page() {
    let page = std::fs::read_to_string("../../docs/consumers.md").unwrap();
    let (_, rest) = page.split_once("```toml\n").unwrap();
    let (lines, _) = rest.split_once("```").unwrap();
    let table = lines.replace("../mainstay", "../..") + "\n[dev-dependencies]";
    assert!(include_str!("../../Cargo.toml").contains(&table));
}
