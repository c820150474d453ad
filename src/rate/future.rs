//! The response future: one call from its wait to its response.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use pin_project::pin_project;
use tower::Service;

use crate::classify::Outcome;
use crate::error::{Executed, Kind, Rejection, StackError};
use crate::layer::{Admission, Claim};
use crate::sync::ShardedRef;
use crate::telemetry::Tally;
use crate::time::{self, Instant};

use super::bucket::Bucket;
use super::layer::Shared;
use super::policy::Payment;
use super::remote::Applicant;
use super::{RateExceeded, Report};

/// The response future of a [`RateLimit`](super::RateLimit).
///
/// # Cancel safety
/// Can be dropped at any time. A call that still waits for its turn gives its price back, unless
/// another call waits behind it. The call counts as cancelled.
#[pin_project]
pub struct ResponseFuture<S: Service<Req>, Req, R> {
    #[pin]
    pub(super) call: Admission<S, Req, Admitted>,
    pub(super) report: R,
}

impl<S, Req, R> Future for ResponseFuture<S, Req, R>
where
    S: Service<Req>,
    S::Error: StackError,
    R: Report<S::Response>,
{
    type Output = Result<S::Response, S::Error>;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        this.call.poll(
            cx,
            |_| Outcome::Success,
            |mut result, Admitted { tally, bucket }| {
                if let (Some(bucket), Ok(response)) = (&bucket, &mut result) {
                    this.report.report(&tally.remaining(bucket), response);
                }
                result
            },
        )
    }
}

impl<S: Service<Req>, Req, R> fmt::Debug for ResponseFuture<S, Req, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.call.fmt(f)
    }
}

/// A call that has paid, or that asks a store.
pub(super) struct Admitted {
    pub(super) tally: Tally<Shared, ShardedRef<Shared>>,
    /// Only if the layer reports.
    pub(super) bucket: Option<Arc<Bucket>>,
}

impl Admitted {
    /// Asks the store of a shared limit, and waits for the turn that the call gets.
    pub(super) async fn ask(mut self, applicant: Applicant) -> Result<Self, Rejection> {
        match applicant.apply().await {
            Ok(None) => Ok(self),
            Ok(Some(turn)) => self.wait(turn).await,
            Err(exceeded) => {
                let rejection = self.reject(Kind::RateLimited, exceeded.cost);
                Err(rejection.with_retry_after(exceeded.retry_after))
            }
        }
    }

    pub(super) async fn wait(self, mut turn: Turn) -> Result<Self, Rejection> {
        match turn.at {
            Some(at) => time::sleep_until(Self::LAYER, at).await,
            None => std::future::pending().await,
        }
        turn.payment = None;
        Ok(self)
    }

    /// Returns a rejection, with the exceeded limits if the layer reports them.
    pub(super) fn reject(&mut self, kind: Kind, cost: u32) -> Rejection {
        let rejection = self.tally.reject(kind, Executed::No);
        let Some(bucket) = &self.bucket else {
            return rejection;
        };
        let limits = RateExceeded::new(self.tally.remaining(bucket), cost);
        rejection.with_source(Arc::new(limits))
    }
}

impl Claim for Admitted {
    const LAYER: &'static str = "rate";

    type Shared = Shared;

    #[inline]
    fn tally(&mut self) -> &mut Tally<Shared, ShardedRef<Shared>> {
        &mut self.tally
    }
}

/// The time at which a waiting call may pass. If it is dropped before, the price is given back.
pub(super) struct Turn {
    at: Option<Instant>,
    bucket: Arc<Bucket>,
    payment: Option<Payment>,
    shared: ShardedRef<Shared>,
}

impl Turn {
    pub(super) fn new(
        bucket: Arc<Bucket>,
        payment: Option<Payment>,
        shared: ShardedRef<Shared>,
        at: Option<Instant>,
    ) -> Self {
        shared.waiting.increment(1.0);
        Self {
            at,
            bucket,
            payment,
            shared,
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.shared.waiting.decrement(1.0);
        if let Some(payment) = self.payment {
            self.bucket.undo(payment);
        }
    }
}
