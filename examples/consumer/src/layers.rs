//! The six layers around the ledger.

use std::time::Duration;

use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::idempotency::{
    ByMessageId, Fingerprint, Hasher, IdempotencyConfig, IdempotencyLayer,
};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::Registry;
use mainstay::timeout::TimeoutLayer;
use mainstay::trace::TraceServerLayer;
use mainstay::{ConfigError, Error, Failure, Outcome};
use tower::ServiceBuilder;
use tower::util::BoxCloneSyncService;

use crate::ledger::{Ledger, LedgerError, RECORDS};
use crate::payment::{Payment, Receipt};

/// The number of payments that are booked at once.
pub(crate) const CONCURRENCY: u32 = 8;

/// The time after which another consumer continues the payment of a crashed consumer.
const LEASE: Duration = Duration::from_secs(5);

/// Longer than the pool's wait of 5 s and two statements of 2 s, which the database limits itself.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The ledger with its layers, as the type of a field.
pub(crate) type Payments = BoxCloneSyncService<Payment, Receipt, Error<LedgerError>>;

pub(crate) fn around(ledger: Ledger, registry: &Registry) -> Result<Payments, ConfigError> {
    let keys = ByMessageId::borrowed(|payment: &Payment| Some(&payment.id))
        .fingerprint_by(fingerprint)
        .required();
    // A payment that has not committed was rolled back, so it may run again.
    // A key lasts 24 h by default. After that, the ledger's unique column stops a duplicate.
    let config = IdempotencyConfig::at_least_once().lease(LEASE);
    let store = ledger.keys().clone();
    let once = IdempotencyLayer::new("payments", config, keys, RECORDS, store)?;
    registry.add("payments", [once.handle().into()]); // lets the shutdown wait for running payments

    // After a timeout the query may still run, so a retry would take a second connection.
    let retry = RetryConfig::default().retry_timeouts(false);
    let capacity = BulkheadConfig::default().concurrency(CONCURRENCY);
    let service = ServiceBuilder::new()
        .layer(TraceServerLayer::new("payments"))
        // Outside the retry, so that all attempts for a message run under one claim of its key.
        .layer(once.single_tenant())
        .layer(RetryLayer::new("ledger", retry)?.classify(classify))
        .layer(BulkheadLayer::new("ledger", capacity)?)
        .layer(BreakerLayer::new("ledger", BreakerConfig::default())?.classify(classify))
        .layer(TimeoutLayer::new("ledger", TIMEOUT)?)
        // Turns `LedgerError` into `Error<LedgerError>`, which can also hold a layer's rejection.
        .layer(mainstay::error::layer())
        .service_fn(move |payment| ledger.clone().book(payment));
    Ok(BoxCloneSyncService::new(service))
}

/// An invalid payment is the producer's mistake: it is not retried, and does not open the circuit.
fn classify(result: Result<&Receipt, &Error<LedgerError>>) -> Outcome {
    match result {
        Ok(_) => Outcome::Success,
        Err(Error::Inner(LedgerError::Invalid(_))) => Outcome::Failure(Failure::caller_mistake()),
        Err(error) => mainstay::classify::of_error(error),
    }
}

/// An id that arrives again with another account or amount is rejected.
fn fingerprint(payment: &Payment) -> Fingerprint {
    let parts = Hasher::new("payment")
        .part(payment.account.as_bytes())
        .part(&payment.cents.to_be_bytes());
    Fingerprint::hashed(parts)
}
