//! The saga of an order: reserve the stock, charge the customer, book the order.

use std::time::Duration;

use mainstay::coordination::FencingToken;
use mainstay_saga::{Runner, Saga, SagaConfig, StepContext, StepError, log::SagaLog};
use reqwest::{Method, StatusCode};
use tower::BoxError;

use crate::clients::{Clients, Remote};

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Order {
    #[serde(default)]
    pub(crate) customer: String,
    pub(crate) item: String,
    /// The stock sets the price when it reserves the item.
    #[serde(default)]
    pub(crate) cents: i64,
}

/// The shop's own data.
pub(crate) trait Books: Clone + Send + Sync + 'static {
    /// Stores the order and its message. A second call with the same id changes nothing.
    fn book(&self, id: &str, order: &Order) -> impl Future<Output = Result<(), BoxError>> + Send;

    /// Updates the sales of each day, unless a later leader has begun.
    fn sum_up(&self, token: FencingToken) -> impl Future<Output = Result<(), BoxError>> + Send;
}

pub(crate) fn runner<L: SagaLog>(
    clients: &Clients,
    books: impl Books,
    log: L,
) -> Result<Runner<Order, L>, BoxError> {
    let run = |remote: Remote| move |step, order| run(remote.clone(), step, order);
    let undo = |remote: Remote| move |step, _| undo(remote.clone(), step);
    let (stock, payments) = (&clients.stock, &clients.payments);
    let saga = Saga::new("checkout", 1)
        .step("reserve", run(stock.clone()), undo(stock.clone()))
        .step("charge", run(payments.clone()), undo(payments.clone()))
        .then("book", move |step, order| book(books.clone(), step, order));
    // A customer waits, so a step that keeps failing is given up early.
    let config = SagaConfig::default().give_up(Duration::from_secs(5));
    let config = config.lease(crate::LEASE).max_delay(Duration::from_secs(2));
    Ok(Runner::new(saga, log, config)?)
}

async fn run(remote: Remote, step: StepContext, order: Order) -> Result<Order, StepError> {
    let json = serde_json::to_vec(&order)?;
    let response = remote.send(Method::PUT, step.key(), json).await?;
    if response.status() == StatusCode::CONFLICT {
        return Err(StepError::declined_for_good("declined"));
    }
    let json = response.error_for_status()?.bytes().await?;
    Ok(serde_json::from_slice(&json)?)
}

async fn undo(remote: Remote, step: StepContext) -> Result<(), StepError> {
    let response = remote.send(Method::DELETE, step.key(), Vec::new()).await?;
    Ok(response.error_for_status().map(drop)?)
}

async fn book(books: impl Books, step: StepContext, order: Order) -> Result<Order, StepError> {
    books.book(step.id(), &order).await?;
    Ok(order)
}
