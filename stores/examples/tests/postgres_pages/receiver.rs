//! The outbox page's statement for a receiver that must not process a duplicate.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use deadpool_postgres::Pool;
use mainstay_postgres::Database;
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};
use mainstay_store_tests::postgres;
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::time::timeout;
use tower::{BoxError, service_fn};

use crate::{PATIENCE, pool};

const PAGE: &str = include_str!("../../../postgres/docs/outbox.md");

/// Its first transaction fails before the commit.
#[derive(Clone)]
struct Receiver {
    pool: Pool,
    is_first: Arc<AtomicBool>,
    booked: UnboundedSender<Vec<u8>>,
}

impl Receiver {
    async fn receive(&self, delivery: &Delivery) -> Result<(), BoxError> {
        let is_insert = |line: &&str| line.starts_with("INSERT INTO received");
        let insert = PAGE.lines().find(is_insert).unwrap();
        let mut client = self.pool.get().await?;
        let transaction = client.transaction().await?;
        if transaction.execute(insert, &[&delivery.id()]).await? == 0 {
            return Ok(());
        }
        if self.is_first.swap(false, Relaxed) {
            return Err("the effect has failed".into());
        }
        transaction.commit().await?;
        Ok(self.booked.send(delivery.message().payload().to_vec())?)
    }

    /// A relay sends a message twice after a crash.
    async fn receive_twice(self, delivery: Delivery) -> Result<(), BoxError> {
        self.receive(&delivery).await?;
        self.receive(&delivery).await
    }
}

#[tokio::test]
async fn each_message_is_booked_once_after_a_failure() {
    let engine = postgres(&[]).await;
    let pool = pool(&engine).await;
    let database = Database::new(pool.clone());
    database.migrate().await.unwrap();
    let outbox = Outbox::named(&database, "payments").unwrap();
    let mut client = pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    let table = "CREATE TABLE received (id text PRIMARY KEY)";
    transaction.batch_execute(table).await.unwrap();
    for payload in ["first", "second"] {
        let message = Message::new("withdrawals", payload).with_key("account-7");
        outbox.stage(&transaction, message).await.unwrap();
    }
    transaction.commit().await.unwrap();

    let (sender, mut booked) = mpsc::unbounded_channel();
    let receiver = Receiver {
        pool,
        is_first: Arc::new(AtomicBool::new(true)),
        booked: sender,
    };
    let send = service_fn(move |delivery| receiver.clone().receive_twice(delivery));
    let config = RelayConfig::default().base_delay(Duration::from_millis(10));
    let relay = Relay::new("broker", outbox, send, config).unwrap();
    tokio::spawn(relay.run(std::future::pending()));
    for expected in ["first", "second"] {
        let message = timeout(PATIENCE, booked.recv()).await;
        let message = message.expect("the key is blocked").unwrap();
        assert_eq!(message, expected.as_bytes());
    }
}
