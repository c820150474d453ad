//! Delivers messages to a service.

use std::time::Duration;

use mainstay::classify::ByError;
use mainstay::{Classify, ConfigError, Name, StackError};
use tokio::time::sleep;
use tower::{BoxError, Service};

use crate::Driver;

use super::claims::Queues;
use super::telemetry::Telemetry;
use super::worker::Worker;
use super::{Delivery, Outbox, RelayConfig};

/// The time between two rounds of cleanup.
const CLEAN_UP_INTERVAL: Duration = Duration::from_secs(10);
/// The number of messages that one statement deletes.
const BATCH: u32 = 1000;

/// Delivers the messages of an outbox to a service, at least once and in the order of their keys.
///
/// Any number of relays may run at once, in any number of processes.
///
/// # Limits
/// A message that crashes the process also counts as a crash for the other relays in that process.
/// So a healthy message of another outbox can be set aside with it.
#[derive(Clone, Debug)]
#[must_use = "a relay delivers only while it runs"]
pub struct Relay<S, P = deadpool_postgres::Pool, C = ByError> {
    pub(super) outbox: Outbox<P>,
    pub(super) service: S,
    pub(super) config: RelayConfig,
    pub(super) classifier: C,
    pub(super) telemetry: Telemetry,
}

impl<S, P: Driver> Relay<S, P> {
    /// Creates a relay. `name` is only the label of its metrics and events: the relay takes all
    /// messages of `outbox`. To keep messages apart, use [`Outbox::named`].
    ///
    /// A message counts as delivered when `service` returns `Ok`. The response is `()`, so that the
    /// service has to turn a response such as a status 503 into an error.
    ///
    /// # Errors
    /// Returns the first setting that is out of range.
    pub fn new(
        name: impl Into<Name>,
        outbox: Outbox<P>,
        service: S,
        config: RelayConfig,
    ) -> Result<Self, ConfigError> {
        config.validate()?;
        Ok(Self {
            outbox,
            service,
            config,
            classifier: ByError,
            telemetry: Telemetry::new(name.into()),
        })
    }
}

impl<S, P: Driver, C> Relay<S, P, C> {
    /// Sets which errors are worth another attempt. By default, all are.
    ///
    /// After a permanent failure, the message is set aside at once. An ignored result is that of a
    /// service that did not try: it does not count as an attempt.
    pub fn classifier<D>(self, classifier: D) -> Relay<S, P, D> {
        Relay {
            outbox: self.outbox,
            service: self.service,
            config: self.config,
            classifier,
            telemetry: self.telemetry,
        }
    }

    /// Delivers messages until `shutdown` is ready. Then it claims no more messages, and returns
    /// when the running deliveries have ended, at the latest after the time of a lease.
    ///
    /// It continues after errors of the database. If the future is dropped, its messages are
    /// delivered again when their leases have ended.
    pub async fn run(self, shutdown: impl Future<Output = ()>)
    where
        S: Service<Delivery, Response = ()> + Clone + Send + 'static,
        S::Error: StackError + Into<BoxError> + Send + 'static,
        S::Future: Send,
        C: Classify<(), S::Error>,
    {
        self.outbox.measure(&self.telemetry, self.config.poisoned);
        let cleanup = cleanup(self.outbox.queues.clone(), self.config.retention);
        tokio::select! {
            () = Worker::new(self).run(shutdown) => {}
            () = cleanup => {}
        }
    }
}

/// Deletes old messages, indefinitely.
async fn cleanup(queues: Queues, retention: Duration) {
    loop {
        // The worker reports errors, and the next round tries again.
        while let Ok(BATCH..) = queues.clean_up(retention, BATCH).await {}
        sleep(CLEAN_UP_INTERVAL).await;
    }
}
