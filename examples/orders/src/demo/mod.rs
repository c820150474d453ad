//! Stores in memory and simulated providers, so that the service runs alone. Delete this folder in
//! your copy.

mod providers;

use std::collections::HashMap;
use std::sync::Arc;

use mainstay::Rng;
use mainstay::coordination::{FencingToken, LeaderElection};
use mainstay::idempotency::{MemoryStore, MemoryStoreConfig};
use mainstay_saga::MemoryLog;
use tokio::sync::Mutex;
use tower::BoxError;

use crate::Service;
use crate::checkout::{Books, Order};
use crate::clients::{Clients, Remote};

/// Starts the providers, and returns clients for them.
pub(crate) async fn clients() -> Result<Clients, BoxError> {
    let (url, payments) = providers::Providers::new(Rng::thread()).serve().await?;
    println!("simulated providers: {url}/ledger");
    println!("  break one: curl -X PUT {url}/modes/charges/hangs    # or fails, or works");
    println!(
        "  order: curl 127.0.0.1:3000/orders -H 'x-customer: ada' -H 'idempotency-key: 1' \
         --json '{{\"item\": \"tea\"}}'"
    );
    Clients::new(&url, &payments)
}

/// Runs the service with stores that end with the process.
pub(crate) async fn run(service: Service) -> Result<(), BoxError> {
    println!("stores: in memory; set DATABASE_URL for PostgreSQL");
    let books = Memory {
        orders: Arc::default(),
        broker: service.clients.broker.clone(),
    };
    let keys = MemoryStore::new(MemoryStoreConfig::default())?;
    let (log, election) = (MemoryLog::new(), LeaderElection::in_process("sales")?);
    service.run(books, keys, log, election, |it| it).await
}

#[derive(Clone)]
struct Memory {
    orders: Arc<Mutex<HashMap<String, Order>>>,
    broker: Remote,
}

impl Books for Memory {
    /// Memory has no outbox. The saga retries this step until the broker has the message.
    async fn book(&self, id: &str, order: &Order) -> Result<(), BoxError> {
        self.orders
            .lock()
            .await
            .insert(id.to_owned(), order.clone());
        let json = serde_json::to_vec(order)?;
        let response = self.broker.send(reqwest::Method::PUT, id, json).await?;
        Ok(response.error_for_status().map(drop)?)
    }

    async fn sum_up(&self, _: FencingToken) -> Result<(), BoxError> {
        let cents: i64 = self.orders.lock().await.values().map(|it| it.cents).sum();
        tracing::debug!(cents, "sales");
        Ok(())
    }
}
