//! Receives messages, and settles each one with the broker.

use std::time::Duration;

use async_nats::jetstream::{AckKind, Message};
use futures::StreamExt as _;
use mainstay::shutdown::Stop;
use mainstay::{Error, Kind};
use tower::{BoxError, ServiceExt as _};

use crate::broker::{Broker, RECEIPTS, SET_ASIDE, trace_headers};
use crate::layers::{CONCURRENCY, Payments};
use crate::ledger::LedgerError;
use crate::payment::{Payment, Receipt};

/// A message waits one second for each of its deliveries so far, up to this time.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// The copy of a message must fit into the broker's limit with its new headers. The whole message
/// stays in its stream, under the number in the header `sequence`.
const COPY_MAX: usize = 64 * 1024;

/// The decision about a message, which is sent to the broker.
enum Settlement {
    /// The payment is booked, by this delivery or by an earlier one.
    Acknowledge(Receipt),
    /// A later delivery can succeed.
    DeliverLater { reason: String },
    /// No delivery can succeed, so a person must look at the message.
    SetAside { reason: String },
}

impl Settlement {
    fn of(result: Result<Receipt, Error<LedgerError>>) -> Self {
        let error = match result {
            Ok(receipt) => return Self::Acknowledge(receipt),
            Err(error) => error,
        };
        let is_final = match &error {
            Error::Inner(error) => matches!(error, LedgerError::Invalid(_)),
            Error::Rejected(rejection) => matches!(
                rejection.kind(),
                Kind::KeyMissing | Kind::KeyReused | Kind::ResultUnavailable
            ),
        };
        let reason = error.to_string();
        if is_final {
            Self::SetAside { reason }
        } else {
            Self::DeliverLater { reason }
        }
    }
}

pub(crate) struct Consumer {
    pub(crate) broker: Broker,
    pub(crate) payments: Payments,
}

impl Consumer {
    /// Takes no further message after `stop`, and returns when the running ones are settled.
    pub(crate) async fn run(self, stop: Stop) -> Result<(), BoxError> {
        let at_once = CONCURRENCY as usize;
        let mut messages = self.broker.payments(at_once).await?.take_until(stop);
        let consumer = &self;
        let receive = |message| async move {
            let settled = match message {
                Ok(message) => consumer.settle(message).await,
                Err(error) => Err(BoxError::from(error)),
            };
            // The broker delivers each message again that was not settled.
            if let Err(error) = settled {
                tracing::warn!(%error, "the broker has failed");
            }
        };
        messages
            .by_ref()
            .for_each_concurrent(at_once, receive)
            .await;
        match messages.take_result() {
            Some(()) => Ok(()),
            None => Err("the broker has ended the subscription".into()),
        }
    }

    /// Publishes the result before it settles the message, so that a crash between both loses
    /// nothing. A receipt can therefore be published twice.
    async fn settle(&self, message: Message) -> Result<(), BoxError> {
        let mut headers = trace_headers(&message);
        let acknowledgement = match self.book(&message).await {
            Settlement::Acknowledge(receipt) => {
                tracing::info!(receipt.payment, receipt.entry, "booked");
                let json = serde_json::to_vec(&receipt)?;
                self.broker.publish(RECEIPTS, headers, json).await?;
                AckKind::Ack
            }
            Settlement::DeliverLater { reason } => {
                tracing::warn!(reason, "delivering later");
                let deliveries = message.info()?.delivered.unsigned_abs();
                AckKind::Nak(Some(Duration::from_secs(deliveries).min(DELAY_MAX)))
            }
            Settlement::SetAside { reason } => {
                tracing::error!(reason, "setting aside");
                // Shortened, because an error can quote a message of any size.
                headers.push(("reason".to_owned(), reason.chars().take(200).collect()));
                let sequence = message.info()?.stream_sequence;
                headers.push(("sequence".to_owned(), sequence.to_string()));
                let payload = message.payload.iter().copied().take(COPY_MAX).collect();
                self.broker.publish(SET_ASIDE, headers, payload).await?;
                AckKind::Term
            }
        };
        message.double_ack_with(acknowledgement).await
    }

    async fn book(&self, message: &Message) -> Settlement {
        match serde_json::from_slice::<Payment>(&message.payload) {
            Ok(mut payment) => {
                payment.headers = trace_headers(message);
                Settlement::of(self.payments.clone().oneshot(payment).await)
            }
            Err(error) => Settlement::SetAside {
                reason: format!("the message is not a payment: {error}"),
            },
        }
    }
}
