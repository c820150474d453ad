//! A consumer of payments on NATS, and a producer for it. `README.md` shows how to run them.

mod broker;
mod consumer;
mod layers;
mod ledger;
mod payment;
mod pool;
mod producer;

use std::env;
use std::time::Duration;

use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::Registry;
use tower::BoxError;

use crate::broker::Broker;
use crate::consumer::Consumer;
use crate::ledger::Ledger;

const USAGE: &str = "usage: consumer consume | produce <id> <account> <cents>";

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().log_internal_errors(false).init();
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["consume"] => consume().await,
        ["produce", id, account, cents] => {
            let cents = cents
                .parse()
                .map_err(|_| "<cents> must be a whole number")?;
            producer::send(connect_broker().await?, id, account, cents).await
        }
        _ => Err(USAGE.into()),
    }
}

/// Books payments until SIGTERM or Ctrl-C.
async fn consume() -> Result<(), BoxError> {
    let url = env::var("DATABASE_URL").map_err(|_| "set DATABASE_URL to a PostgreSQL database")?;
    let ledger = Ledger::connect(&url).await?;
    let cleanup = ledger.keys().remove_expired_every(Duration::from_secs(60));
    let registry = Registry::new();
    let consumer = Consumer {
        broker: connect_broker().await?,
        payments: layers::around(ledger, &registry)?,
    };
    // A "server" is any task that takes new work. So the consumer stops first, and settles its
    // running payments. The cleanup is a worker, and stops after it.
    Shutdown::new(ShutdownConfig::default())?
        .registry(&registry)
        .server("payments", |stop| consumer.run(stop))
        .worker("cleanup", |stop| stop.cancels(cleanup))
        .run()
        .await?;
    Ok(())
}

async fn connect_broker() -> Result<Broker, BoxError> {
    let url = env::var("NATS_URL").unwrap_or_else(|_| "127.0.0.1:4222".to_owned());
    Broker::connect(&url)
        .await
        .map_err(|error| format!("cannot use NATS with JetStream at NATS_URL: {error}").into())
}
