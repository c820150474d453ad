//! Simulated providers and stores in memory, so that the service runs alone. Delete this folder in
//! your copy.

mod providers;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use mainstay::Rng;
use mainstay::coordination::{FencingToken, LeaderElection};
use mainstay::idempotency::MemoryStore;
use mainstay_saga::{MemoryLog, StepError};
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tower::BoxError;

use self::providers::Providers;
use crate::checkout::{Books, Order};
use crate::clients::{Provider, ProviderUrls};
use crate::environment::Environment;
use crate::service::{Addresses, Service, Stores};
use crate::telemetry::Telemetry;

/// Starts the providers, and returns a service that calls them.
pub(crate) async fn with_simulated_providers(
    environment: Environment,
    telemetry: &Telemetry,
) -> Result<Service, BoxError> {
    let providers = Providers::new(Rng::thread());
    // The README has this port in its commands. The welcome text shows the port that is in use.
    let first = match TcpListener::bind("127.0.0.1:3001").await {
        Ok(listener) => providers.serve(listener)?,
        Err(_) => providers.serve_on_free_port().await?,
    };
    let second = providers.serve_on_free_port().await?;
    let urls = ProviderUrls {
        services: format!("http://{first}"),
        payments: vec![format!("http://{first}"), format!("http://{second}")],
        are_local: true,
    };
    let mut service = Service::new(environment, &urls, telemetry)?;
    service.welcome = Some(Box::new(move |addresses| welcome(addresses, first)));
    Ok(service)
}

fn welcome(Addresses { public, private }: Addresses, providers: SocketAddr) -> String {
    format!(
        r#"Welcome to the shop. Its stock and its payment provider are simulated.

Order tea:
  curl {public}/orders -H 'x-customer: ada' -H "idempotency-key: $RANDOM" --json '{{"item": "tea"}}'

Watch the calls on the status page:
  http://{private}

Break the payment provider, and order again. The order is pending, and its saga shows why:
  curl -X PUT {providers}/modes/charges/fails
  curl {private}/sagas

Repair it. The order is then booked, or cancelled without a charge if it has waited too long:
  curl -X PUT {providers}/modes/charges/works
  curl {public}/orders/ID -H 'x-customer: ada'
"#
    )
}

/// Runs the service with stores that end with the process.
pub(crate) async fn run_in_memory(service: Service) -> Result<(), BoxError> {
    if service.environment.providers.is_some() {
        tracing::warn!("the providers are real, but a restart loses all orders; set DATABASE_URL");
    }
    let stores = Stores {
        books: Memory {
            orders: Arc::default(),
            broker: service.clients.broker.clone(),
        },
        idempotency_keys: MemoryStore::default(),
        saga_log: MemoryLog::new(),
        election: LeaderElection::in_process("sales")?,
    };
    service.start(stores).await?.run().await?;
    Ok(())
}

#[derive(Clone)]
struct Memory {
    orders: Arc<Mutex<HashMap<String, Order>>>,
    broker: Provider,
}

impl Books for Memory {
    async fn booked_item(&self, id: &str) -> Result<Option<String>, BoxError> {
        let orders = self.orders.lock().await;
        Ok(orders.get(id).map(|order| order.item.clone()))
    }

    /// Memory has no outbox. The saga retries this step until the broker has the message.
    async fn book(&self, id: &str, order: &Order) -> Result<(), StepError> {
        self.orders
            .lock()
            .await
            .entry(id.to_owned())
            .or_insert_with(|| order.clone());
        let json = serde_json::to_vec(order)?;
        self.broker.publish(id, json).await?;
        Ok(())
    }

    async fn sum_up(&self, _: FencingToken) -> Result<(), BoxError> {
        let orders = self.orders.lock().await;
        let cents: i64 = orders.values().map(|order| order.cents).sum();
        tracing::debug!(cents, "the sales are summed up");
        Ok(())
    }
}
