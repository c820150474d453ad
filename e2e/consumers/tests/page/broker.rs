//! Starts consumers, publishes orders, and reads the queues that the page's program declares.

use std::time::Duration;

use lapin::message::Delivery;
use lapin::options::{BasicGetOptions, QueueDeclareOptions};
use lapin::{BasicProperties, Channel, Connection, Queue};

use crate::process::{Process, command, wait_until};
use crate::servers::Servers;

/// The order that [`Broker::finish`] sends after all others.
const LAST: &str = "last";

pub struct Broker {
    channel: Channel,
    pub connection: Connection,
    pub servers: Servers,
}

impl Broker {
    pub async fn start() -> Self {
        let servers = Servers::start().await;
        let url = servers.rabbitmq.url("amqp");
        let connection = Connection::connect(&url, Default::default()).await.unwrap();
        let channel = connection.create_channel().await.unwrap();
        Self {
            channel,
            connection,
            servers,
        }
    }

    /// Starts the page's program, and waits until it has subscribed.
    pub async fn consumer(&self) -> Process {
        wait_until(async || !self.has_consumer().await).await;
        let mut consumer = Process::start(
            command(env!("CARGO_BIN_EXE_mainstay-consumers"))
                .env("AMQP_URL", self.servers.rabbitmq.url("amqp"))
                .env("REDIS_URL", self.servers.redis.url("redis")),
        );
        consumer
            .run_until(async |_| self.has_consumer().await)
            .await;
        consumer
    }

    /// Publishes each order with its own text as the id.
    pub async fn publish_all(&self, orders: &[String]) {
        for order in orders {
            self.publish(Some(order), order.as_bytes()).await;
        }
    }

    pub async fn publish(&self, id: Option<&str>, body: &[u8]) {
        let mut properties = BasicProperties::default();
        if let Some(id) = id {
            properties = properties.with_message_id(id.into());
        }
        self.channel
            .basic_publish(
                "".into(),
                "orders".into(),
                Default::default(),
                body,
                properties,
            )
            .await
            .unwrap();
    }

    /// Waits for the next message of `queue`, and does not acknowledge it.
    pub async fn receive(&self, queue: &str) -> Delivery {
        let mut message = None;
        wait_until(async || {
            let next = self.channel.basic_get(queue.into(), Default::default());
            message = next.await.unwrap();
            message.is_some()
        })
        .await;
        message.unwrap().delivery
    }

    /// Waits for the next dead letter, and removes it from its queue.
    pub async fn take_dead_letter(&self) -> Vec<u8> {
        wait_until(async || self.length("orders.dead").await > 0).await;
        let options = BasicGetOptions { no_ack: true };
        let message = self.channel.basic_get("orders.dead".into(), options).await;
        message.unwrap().unwrap().delivery.data
    }

    /// Stops the consumer after `count` bookings, and checks that both queues are empty.
    pub async fn finish(&self, consumer: &mut Process, count: usize) {
        let has_booked_all = async |consumer: &Process| {
            assert_eq!(self.length("orders.dead").await, 0, "dead letters");
            booked(consumer).len() >= count
        };
        consumer.run_until(has_booked_all).await;

        // Duplicates print nothing, so a last order shows that the consumer has received them.
        self.publish(Some(LAST), LAST.as_bytes()).await;
        let is_done = async |consumer: &Process| consumer.lines("booked ").contains(&LAST.into());
        consumer.run_until(is_done).await;
        consumer.terminate().await;

        // The broker needs time to return any message that was not acknowledged.
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(self.length("orders").await, 0, "remaining messages");
        assert_eq!(self.length("orders.dead").await, 0, "dead letters");
    }

    async fn has_consumer(&self) -> bool {
        let queue = self.queue("orders").await;
        queue.is_ok_and(|queue| queue.consumer_count() > 0)
    }

    async fn length(&self, name: &str) -> u32 {
        self.queue(name).await.unwrap().message_count()
    }

    async fn queue(&self, name: &str) -> lapin::Result<Queue> {
        // The broker closes the channel if the queue does not exist yet.
        let channel = self.connection.create_channel().await?;
        let passive = QueueDeclareOptions {
            passive: true,
            ..Default::default()
        };
        channel
            .queue_declare(name.into(), passive, Default::default())
            .await
    }
}

/// Returns the test's orders that the consumer has booked, sorted.
pub fn booked(consumer: &Process) -> Vec<String> {
    let mut orders = consumer.lines("booked ");
    orders.retain(|order| order != LAST);
    orders.sort();
    orders
}
