//! The settings of the queues, and the page's policies for queues that exist already.

use lapin::options::{BasicRejectOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};

use crate::broker::Broker;

/// RabbitMQ 4's default delivery limit permits 21 looks.
const LOOKS: usize = 30;

/// Declares a queue that has no argument but its type.
async fn declare(broker: &Broker, name: &str, kind: &str) -> lapin::Result<()> {
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString(kind.into()));
    let channel = broker.connection.create_channel().await?;
    let durable = QueueDeclareOptions::durable();
    channel
        .queue_declare(name.into(), durable, arguments)
        .await?;
    Ok(())
}

/// Runs the page's command below the comment that has `condition`.
fn set_policy(broker: &Broker, condition: &str) {
    let page = std::fs::read_to_string("../../docs/consumers.md").unwrap();
    let (_, rest) = page.split_once(&format!("# If {condition}:\n")).unwrap();
    let (block, _) = rest.split_once("```").unwrap();
    broker.servers.shell(block.split("\n\n").next().unwrap());
}

/// Returns a broker with existing queues, which have the page's policies.
async fn existing_queues(kind: &str) -> Broker {
    let broker = Broker::start().await;
    declare(&broker, "orders", kind).await.unwrap();
    declare(&broker, "orders.dead", "quorum").await.unwrap();
    set_policy(&broker, &format!("`orders` is a {kind} queue"));
    set_policy(&broker, "`orders.dead` is a quorum queue");
    broker
}

async fn reject_next(broker: &Broker, queue: &str, requeue: bool) {
    let message = broker.receive(queue).await;
    let options = BasicRejectOptions { requeue };
    message.reject(options).await.unwrap();
}

async fn assert_dead_letter_survives_looks(broker: &Broker, expected: &[u8]) {
    for _ in 0..LOOKS {
        reject_next(broker, "orders.dead", true).await;
    }
    assert_eq!(broker.take_dead_letter().await, expected);
}

#[tokio::test]
async fn looks_at_a_dead_letter_do_not_delete_it() {
    let broker = Broker::start().await;
    let _consumer = broker.consumer().await;
    broker.publish(None, b"no id").await;
    assert_dead_letter_survives_looks(&broker, b"no id").await;

    // Version 3 has no default limit, so only this shows there that the program has set one.
    let error = declare(&broker, "orders.dead", "quorum").await.unwrap_err();
    assert!(error.to_string().contains("x-delivery-limit"), "{error}");
}

#[tokio::test]
async fn classic_queue_with_its_policy_keeps_dead_letters() {
    let broker = existing_queues("classic").await;
    broker.publish(None, b"invalid").await;
    reject_next(&broker, "orders", false).await;
    assert_dead_letter_survives_looks(&broker, b"invalid").await;
}

#[tokio::test]
async fn quorum_queue_with_its_policy_limits_deliveries() {
    let broker = existing_queues("quorum").await;
    broker.publish(None, b"fails").await;
    for _ in 0..21 {
        reject_next(&broker, "orders", true).await;
    }
    assert_dead_letter_survives_looks(&broker, b"fails").await;
}
