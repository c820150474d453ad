//! Sends the messages of a claim to the service.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt as _;
use mainstay::Deadline;
use tokio::time::{Instant, timeout};
use tower::{Service, ServiceExt as _};
use tracing::{Instrument as _, field::Empty};

use crate::Error;

use super::Delivery;
use super::claims::{Claimed, Content, QueueClaim, Queues};

/// A delivery that fails after this share of its limit counts as cut off. A client that sends the
/// deadline subtracts a margin, 5 ms by default. A tenth allows for 50 ms with a lease of 1 s.
const CUT_OFF_SHARE: f64 = 0.9;

/// A claim whose deliveries have ended.
pub(super) struct Ended<E> {
    pub(super) claim: QueueClaim,
    pub(super) began: Instant,
    pub(super) delivered: usize,
    /// The message id, the attempt number and the error of the delivery that failed.
    pub(super) failed: Option<(String, u32, DeliveryError<E>)>,
    /// The time that the last delivery took.
    pub(super) took: Duration,
    /// True if the failed delivery has used all or nearly all of its time. A service that reads
    /// the deadline returns its own error then.
    pub(super) is_cut_off: bool,
}

/// Why a delivery failed.
pub(super) enum DeliveryError<E> {
    Error(E),
    /// The row is not a valid message.
    Invalid(&'static str),
    /// The database did not return the payload.
    Unread(Error),
    Panic,
    TimedOut,
}

impl<E> DeliveryError<E> {
    /// Returns the `error.type` of the delivery's span.
    const fn label(&self) -> &'static str {
        match self {
            Self::Error(_) => "service_error",
            Self::Invalid(_) => "invalid",
            Self::Unread(_) => "unread",
            Self::Panic => "panic",
            Self::TimedOut => "timeout",
        }
    }
}

/// Delivers the messages of a claim one after another, until one fails.
///
/// Each delivery may take half of the lease. None begins after a quarter of the lease, so that the
/// results are recorded before the lease expires.
pub(super) async fn deliver<S>(
    service: S,
    queues: Queues,
    claim: QueueClaim,
    messages: Vec<Claimed>,
    began: Instant,
    lease: Duration,
) -> Ended<S::Error>
where
    S: Service<Delivery, Response = ()> + Clone,
{
    let mut delivered: usize = 0;
    let mut failed = None;
    let mut took = Duration::ZERO;
    let limit = lease.mul_f64(0.5);
    for message in messages {
        if delivered > 0 && began.elapsed() > lease.mul_f64(0.25) {
            break;
        }
        let (id, attempt) = (message.delivery.id.clone(), message.delivery.attempt);
        let (span, trace) = (span(&message.delivery), message.delivery.trace.clone());
        let sent_at = Instant::now();
        let sending = send(service.clone(), &queues, message, limit);
        let sent = match trace {
            Some(trace) => trace.in_span(span.clone(), sending).await,
            None => sending.instrument(span.clone()).await,
        };
        took = sent_at.elapsed();
        match sent {
            Ok(()) => delivered = delivered.saturating_add(1),
            Err(failure) => {
                span.record("otel.status_code", "error");
                span.record("error.type", failure.label());
                failed = Some((id, attempt, failure));
                break;
            }
        }
    }
    Ended {
        claim,
        began,
        delivered,
        is_cut_off: failed.is_some() && took >= limit.mul_f64(CUT_OFF_SHARE),
        failed,
        took,
    }
}

/// Returns the span of one attempt, with the fields of OpenTelemetry's conventions for messaging.
fn span(delivery: &Delivery) -> tracing::Span {
    let topic = delivery.message.topic();
    tracing::info_span!(
        "outbox_delivery",
        otel.name = %format_args!("process {topic}"),
        otel.kind = "consumer",
        otel.status_code = Empty,
        error.type = Empty,
        messaging.system = "outbox",
        messaging.operation.name = "process",
        messaging.destination.name = topic,
        messaging.message.id = delivery.id,
        outbox.attempt = i64::from(delivery.attempt),
    )
}

/// Delivers a message, and cancels the delivery after `limit`.
async fn send<S>(
    service: S,
    queues: &Queues,
    message: Claimed,
    limit: Duration,
) -> Result<(), DeliveryError<S::Error>>
where
    S: Service<Delivery, Response = ()>,
{
    let mut delivery = message.delivery;
    let deadline = Deadline::within(limit);
    let call = async {
        match message.content {
            Content::Whole => {}
            Content::Invalid(reason) => return Err(DeliveryError::Invalid(reason)),
            Content::Large { number } => {
                let payload = queues.payload(number).await;
                delivery.message.payload = payload.map_err(DeliveryError::Unread)?;
            }
        }
        let call = deadline.scope(async { service.oneshot(delivery).await });
        call.await.map_err(DeliveryError::Error)
    };
    match timeout(limit, AssertUnwindSafe(call).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(_panic)) => Err(DeliveryError::Panic),
        Err(_elapsed) => Err(DeliveryError::TimedOut),
    }
}
