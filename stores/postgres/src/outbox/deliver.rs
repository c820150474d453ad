//! Sends the messages of a claim to the service.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt as _;
use mainstay::Deadline;
use tokio::time::{Instant, timeout};
use tower::{Service, ServiceExt as _};

use crate::Error;

use super::Delivery;
use super::claims::{Claim, Claimed, Content, Queues};

/// A claim whose deliveries have ended.
pub(super) struct Ended<E> {
    pub(super) claim: Claim,
    pub(super) began: Instant,
    pub(super) delivered: usize,
    /// The id, the attempt and the end of the delivery that failed.
    pub(super) failed: Option<(String, u32, Unsent<E>)>,
}

/// Why a delivery failed.
pub(super) enum Unsent<E> {
    Error(E),
    /// The row is not a valid message.
    Invalid(&'static str),
    /// The database did not return the payload.
    Unread(Error),
    Panic,
    TimedOut,
}

/// Delivers the messages of a claim one after another, until one fails.
///
/// Each has half of the lease. None begins after a quarter of it, so that the results are recorded
/// before the lease ends.
pub(super) async fn deliver<S>(
    service: S,
    queues: Queues,
    claim: Claim,
    messages: Vec<Claimed>,
    began: Instant,
    lease: Duration,
) -> Ended<S::Error>
where
    S: Service<Delivery, Response = ()> + Clone,
{
    let mut delivered: usize = 0;
    let mut failed = None;
    for message in messages {
        if delivered > 0 && began.elapsed() > lease.mul_f64(0.25) {
            break;
        }
        let (id, attempt) = (message.delivery.id.clone(), message.delivery.attempt);
        match send(service.clone(), &queues, message, lease.mul_f64(0.5)).await {
            Ok(()) => delivered = delivered.saturating_add(1),
            Err(unsent) => {
                failed = Some((id, attempt, unsent));
                break;
            }
        }
    }
    Ended {
        claim,
        began,
        delivered,
        failed,
    }
}

/// Delivers a message in its trace, and cancels the delivery after `limit`.
async fn send<S>(
    service: S,
    queues: &Queues,
    message: Claimed,
    limit: Duration,
) -> Result<(), Unsent<S::Error>>
where
    S: Service<Delivery, Response = ()>,
{
    let mut delivery = message.delivery;
    let deadline = Deadline::within(limit);
    let call = async {
        match message.content {
            Content::Whole => {}
            Content::Invalid(reason) => return Err(Unsent::Invalid(reason)),
            Content::Large { number } => {
                let payload = queues.payload(number).await;
                delivery.message.payload = payload.map_err(Unsent::Unread)?;
            }
        }
        let trace = delivery.trace.clone();
        let call = deadline.scope(async { service.oneshot(delivery).await });
        let result = match trace {
            Some(trace) => trace.in_scope(call).await,
            None => call.await,
        };
        result.map_err(Unsent::Error)
    };
    match timeout(limit, AssertUnwindSafe(call).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(_panic)) => Err(Unsent::Panic),
        Err(_elapsed) => Err(Unsent::TimedOut),
    }
}
