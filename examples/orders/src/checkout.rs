//! The saga of an order: reserve the item, charge the customer, book the order.
//!
//! An idempotency key expires after a day, and a saga is forgotten after a week. A very late
//! duplicate then starts a second saga with the same id. Only the books last, so they decide:
//!
//! - No step runs for an order that is already booked, so it is never charged again.
//! - No undo runs for a booked order, so it is never refunded.
//! - A booked order is reported as booked, whatever has become of its saga.

use std::sync::Arc;
use std::time::Duration;

use mainstay::ConfigError;
use mainstay::coordination::FencingToken;
use mainstay_saga::log::SagaLog;
use mainstay_saga::{Ended, Error, Runner, Saga, SagaConfig, StepContext, StepError};
use reqwest::{Response, StatusCode};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tower::BoxError;

use crate::LEASE;
use crate::clients::{Clients, Provider};
use crate::postgres::CONNECTIONS;
use crate::telemetry::with_causes;

/// The longest time for which a request waits for its saga. The order is then pending.
const WAIT: Duration = Duration::from_secs(2);

// The statuses with which a provider declines an order. Take them from your provider's manual.
// List a status only if it proves that no request with this key has an effect, because the undo
// may be skipped. Any other failure is safe: the step is retried, and in the end undone.
//
// Do not list 409. Providers also send it if the first request with a key is still running, or if
// its outcome is unknown.
const STOCK_DECLINES: &[StatusCode] = &[
    StatusCode::BAD_REQUEST,
    StatusCode::NOT_FOUND,
    StatusCode::GONE,
    StatusCode::UNPROCESSABLE_ENTITY,
];
const PAYMENT_DECLINES: &[StatusCode] = &[StatusCode::PAYMENT_REQUIRED, StatusCode::GONE];

/// The state of the saga. It is stored as JSON: if you change it, raise the saga's version.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) customer: String,
    pub(crate) item: String,
    /// Zero until the stock has reserved the item, and named its price.
    pub(crate) cents: i64,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum OrderState {
    Booked,
    Cancelled,
    Pending,
}

pub(crate) enum OrderError {
    NotFound,
    /// The id belongs to an order for another item.
    OtherItem,
    /// The database has failed. The order may still have started.
    Unavailable,
}

/// The shop's own data.
pub(crate) trait Books: Clone + Send + Sync + 'static {
    /// Returns the item of the order, if it is booked.
    fn booked_item(
        &self,
        id: &str,
    ) -> impl Future<Output = Result<Option<String>, BoxError>> + Send;

    /// Stores the order and its message. A second call with the same id changes nothing. Declines
    /// an order that can never be stored.
    fn book(&self, id: &str, order: &Order) -> impl Future<Output = Result<(), StepError>> + Send;

    /// Updates the sales of each day, unless a later leader has begun.
    fn sum_up(&self, token: FencingToken) -> impl Future<Output = Result<(), BoxError>> + Send;
}

/// Places orders, and reports their state.
pub(crate) struct Checkout<B, L> {
    sagas: Runner<Order, L>,
    books: B,
}

impl<B: Books, L: SagaLog> Checkout<B, L> {
    pub(crate) fn new(clients: &Clients, books: B, log: L) -> Result<Self, ConfigError> {
        let steps = Arc::new(Steps {
            stock: clients.stock.clone(),
            payments: clients.payments.clone(),
            books: books.clone(),
        });
        // The booking is last, because it cannot be undone. It is retried until it succeeds.
        let saga = Saga::new("checkout", 1)
            .step(
                "reserve",
                steps.call(Steps::reserve),
                steps.call(Steps::release),
            )
            .step(
                "charge",
                steps.call(Steps::charge),
                steps.call(Steps::refund),
            )
            .then("book", steps.call(Steps::book));
        let config = SagaConfig::default()
            .lease(LEASE)
            // A saga outlasts its request, so the bulkhead does not limit it. With many more sagas
            // than connections, they lose their leases and start over. The excess waits in the log.
            .concurrency(3 * CONNECTIONS)
            // A customer waits, so a failing provider cancels the order soon. Choose minutes if
            // your customers prefer a late order to none.
            .give_up(Duration::from_secs(5))
            .max_delay(Duration::from_secs(2));
        Ok(Self {
            sagas: Runner::new(saga, log, config)?,
            books,
        })
    }

    pub(crate) fn sagas(&self) -> &Runner<Order, L> {
        &self.sagas
    }

    /// Starts the order unless it has started before, and waits a short time for its end.
    pub(crate) async fn place(
        &self,
        id: &str,
        customer: &str,
        item: &str,
    ) -> Result<OrderState, OrderError> {
        let order = Order {
            customer: customer.to_owned(),
            item: item.to_owned(),
            cents: 0,
        };
        let of_saga = match self.sagas.start(id, order).await {
            Ok(saga) => wait_for(saga.outcome()).await,
            Err(error) => Err(error.into()),
        };
        // After a failure, the client sends the order again. A second query would only add load.
        if let Ok(OrderState::Booked) | Err(OrderError::Unavailable) = of_saga {
            return of_saga;
        }
        match self.booked_item(id).await? {
            Some(booked) if booked == item => Ok(OrderState::Booked),
            Some(_) => Err(OrderError::OtherItem),
            None => of_saga,
        }
    }

    /// Returns the state of an order. Waits a short time if it is pending.
    pub(crate) async fn state(&self, id: &str) -> Result<OrderState, OrderError> {
        // All ids are hexadecimal, and some other texts would fail the query.
        if !id.chars().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(OrderError::NotFound);
        }
        let of_saga = wait_for(self.sagas.outcome(id)).await;
        if let Ok(OrderState::Booked) = of_saga {
            return of_saga;
        }
        // Also after a failure: the books still have an old order whose saga cannot be read.
        match self.booked_item(id).await? {
            Some(_) => Ok(OrderState::Booked),
            None => of_saga,
        }
    }

    async fn booked_item(&self, id: &str) -> Result<Option<String>, OrderError> {
        self.books.booked_item(id).await.map_err(|error| {
            tracing::warn!(id, error = with_causes(&*error), "the books cannot be read");
            OrderError::Unavailable
        })
    }
}

/// Manual impl: the derived one would require `L: Clone`.
impl<B: Clone, L> Clone for Checkout<B, L> {
    fn clone(&self) -> Self {
        Self {
            sagas: self.sagas.clone(),
            books: self.books.clone(),
        }
    }
}

/// Waits a short time for the end of a saga. The saga continues in its own task either way.
async fn wait_for(
    outcome: impl Future<Output = Result<Ended<Order>, Error>>,
) -> Result<OrderState, OrderError> {
    let Ok(ended) = timeout(WAIT, outcome).await else {
        return Ok(OrderState::Pending);
    };
    match ended? {
        Ended::Done(_) => Ok(OrderState::Booked),
        Ended::Undone(_) => Ok(OrderState::Cancelled),
        // It continues when an operator has repaired it.
        Ended::Stuck(_) => Ok(OrderState::Pending),
    }
}

impl From<Error> for OrderError {
    fn from(error: Error) -> Self {
        match error {
            Error::NotFound | Error::InvalidId(_) => Self::NotFound,
            Error::OtherInput => Self::OtherItem,
            // The runner logs the failures of its log.
            _ => Self::Unavailable,
        }
    }
}

/// The steps and their undos. Each may run more than once, always with the same `step.key()`.
struct Steps<B> {
    stock: Provider,
    payments: Provider,
    books: B,
}

/// The response of the stock.
#[derive(Deserialize)]
struct Reservation {
    cents: i64,
}

impl<B: Books> Steps<B> {
    /// Turns one of the methods below into the closure that a saga takes: the closure passes its
    /// own clone of the `Arc` to `method`. `use<..>` states that it does not borrow `self`.
    fn call<M, F>(self: &Arc<Self>, method: M) -> impl Fn(StepContext, Order) -> F + use<B, M, F>
    where
        M: Fn(Arc<Self>, StepContext, Order) -> F,
    {
        let steps = Arc::clone(self);
        move |step, order| method(Arc::clone(&steps), step, order)
    }

    async fn reserve(self: Arc<Self>, step: StepContext, order: Order) -> Result<Order, StepError> {
        // An id has one saga at a time, so no booking can come between this check and the charge.
        // A check before the start of the saga could not promise that.
        if self.is_booked(&step).await? {
            // `declined_for_good` skips this step's undo. `declined` would run it after a failed
            // attempt.
            return Err(StepError::declined_for_good("the order is already booked"));
        }
        let response = self
            .stock
            .put(step.key(), serde_json::to_vec(&order)?)
            .await?;
        let body = accepted(response, STOCK_DECLINES)?.bytes().await?;
        let reservation: Reservation = serde_json::from_slice(&body)?;
        Ok(Order {
            cents: reservation.cents,
            ..order
        })
    }

    async fn release(self: Arc<Self>, step: StepContext, _: Order) -> Result<(), StepError> {
        self.undo(&self.stock, &step).await
    }

    async fn charge(self: Arc<Self>, step: StepContext, order: Order) -> Result<Order, StepError> {
        let response = self
            .payments
            .put(step.key(), serde_json::to_vec(&order)?)
            .await?;
        accepted(response, PAYMENT_DECLINES)?;
        Ok(order)
    }

    async fn refund(self: Arc<Self>, step: StepContext, _: Order) -> Result<(), StepError> {
        self.undo(&self.payments, &step).await
    }

    async fn book(self: Arc<Self>, step: StepContext, order: Order) -> Result<Order, StepError> {
        self.books.book(step.id(), &order).await?;
        Ok(order)
    }

    async fn undo(&self, provider: &Provider, step: &StepContext) -> Result<(), StepError> {
        // A late duplicate starts a second saga for an order that is already booked. If the books
        // are down, that saga gives up and runs its undos, with the same keys as the first saga.
        // Without this check, it would refund the booked order.
        if self.is_booked(step).await? {
            return Ok(());
        }
        accepted(provider.delete(step.key()).await?, &[])?;
        Ok(())
    }

    async fn is_booked(&self, step: &StepContext) -> Result<bool, BoxError> {
        let item = self.books.booked_item(step.id()).await?;
        Ok(item.is_some())
    }
}

/// Returns a successful response. After a decline, the saga undoes its earlier steps at once.
/// After any other error, it retries this step.
fn accepted(response: Response, declines: &[StatusCode]) -> Result<Response, StepError> {
    let status = response.status();
    if status.is_success() {
        Ok(response)
    } else if declines.contains(&status) {
        // Not `declined_for_good`: if an earlier attempt has failed, this step's undo runs too.
        Err(StepError::declined(status))
    } else {
        Err(format!("the provider responded with {status}").into())
    }
}
