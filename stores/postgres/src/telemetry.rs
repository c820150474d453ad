//! Metrics. They are described on the page of the crate.

use std::time::Duration;

use metrics::{counter, histogram};

use crate::Error;

/// Records an operation that has ended.
pub(crate) fn ended<T>(operation: &'static str, took: Duration, result: &Result<T, Error>) {
    match result {
        Ok(_) => histogram!("mainstay_postgres_operation_seconds", "operation" => operation)
            .record(took.as_secs_f64()),
        Err(error) => {
            let labels = [("operation", operation), ("error", error.label())];
            counter!("mainstay_postgres_errors_total", &labels).increment(1);
        }
    }
}

pub(crate) fn removed(keys: u64) {
    counter!("mainstay_postgres_expired_keys_total").increment(keys);
}

/// Counts a connection that did not work after an operation had failed.
pub(crate) fn closed() {
    counter!("mainstay_postgres_connections_closed_total").increment(1);
}

/// Logs that a pool has lent a connection with an open transaction.
pub(crate) fn found_transaction(fate: &str) {
    tracing::warn!(
        target: "mainstay",
        "the pool lent a connection inside a transaction, which {fate}; \
         sqlx before 0.9.1 leaves one open if `begin` is cancelled"
    );
}
