//! Budgets that limit retries and hedges.
//!
//! Retries add load when the service can bear it least. With `n` attempts, a service that fails
//! every call receives `n` times the load, and the retries alone can keep it down after the cause
//! is gone. A [`Budget`] limits the extra load to a share of the calls, whatever the settings of
//! each call.
//!
//! | Budget | Extra attempts that it allows | Clock | Use it when |
//! |---|---|---|---|
//! | [`WindowedBudget`] (default) | 20 % of the calls of the last 10 s, or 2 a second if that is more; and a reserve of 20, or of 100 if the service asks for a wait. Most retries that succeed are [refunded](WindowedBudget#refunds) | yes | there is no reason for another one |
//! | [`TokenBudget`] | until 500 tokens are spent; successes return them | no | you want the behaviour of the AWS SDKs |
//! | [`ThrottleBudget`] | while failures stay below a share of the successes | no | you want the behaviour of gRPC clients |
//! | [`ConcurrencyBudget`] | 20 % of the calls in flight, at least 3 at once | no | there are many long calls |
//! | [`Unlimited`] | all | no | an outer layer limits retries |
//!
//! As their specifications require, only successes refill a `TokenBudget` or a `ThrottleBudget`. So
//! after an outage, a client with few calls may have no retries for hours.
//!
//! To share a budget between layers, pass the same `Arc` to each of them.

mod bucket;
mod concurrency;
#[cfg(all(test, mainstay_loom))]
mod loom_tests;
mod retry_times;
mod throttle;
mod token;
mod window;
mod windowed;

use std::fmt;
use std::sync::Arc;

use crate::classify::{Failure, Outcome};
use crate::time::Instant;

pub use concurrency::{ConcurrencyBudget, ConcurrencyConfig};
pub use throttle::{ThrottleBudget, ThrottleBudgetConfig};
pub use token::{TokenBudget, TokenConfig};
pub use windowed::{WindowedBudget, WindowedConfig};

/// Decides which extra attempts are allowed. Every attempt after the first of a call is an extra
/// one: a retry, or a hedge.
///
/// A layer reports each call as it proceeds:
///
/// ```text
/// enter ── settle(None) ─┬──────────────────────────────────────────┬── leave
///          first attempt └─ withdraw ─┬─ settle(receipt) ─┬─ again? ┘
///                                     └─ refund ──────────┘
/// ```
///
/// Each `enter` is followed by one `leave`. Each receipt is returned by one `settle` or one
/// `refund`, even if the call is dropped or panics.
///
/// All methods may be called from any thread at any time, and must not block. `enter`, `settle` and
/// `leave` run on every healthy call.
pub trait Budget: fmt::Debug + Send + Sync + 'static {
    /// Reports the start of a call. Called once for each call, whatever the number of its attempts.
    fn enter(&self);

    /// Asks at `now` for an extra attempt. Returns `None` if the budget denies it.
    ///
    /// `failure` is how the previous attempt ended. It is `None` if that attempt is still running,
    /// as for a hedge.
    fn withdraw(&self, now: Instant, failure: Option<Failure>) -> Option<Receipt>;

    /// Returns the receipt of an extra attempt that was not sent.
    fn refund(&self, receipt: Receipt);

    /// Records the outcome of an attempt: [`Outcome::Ignored`] if it was dropped. `receipt` is
    /// `Some` for an extra attempt, and `None` for a first attempt.
    fn settle(&self, _receipt: Option<Receipt>, _outcome: Outcome) {}

    /// Reports the end of a call, however it ended.
    fn leave(&self) {}
}

/// Proof that a budget allowed an extra attempt. The layer returns it when the attempt ends.
///
/// It holds a number, the *note*, which has a meaning only for the budget that created it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Receipt {
    note: u64,
    /// The time at which a [`WindowedBudget`] allowed a retry whose success it may refund.
    refundable_since: Option<Instant>,
}

impl Receipt {
    /// Creates a receipt with a note for the budget's own use.
    pub const fn new(note: u64) -> Self {
        Self {
            note,
            refundable_since: None,
        }
    }

    /// Returns the note.
    pub const fn note(self) -> u64 {
        self.note
    }
}

/// All clones of the `Arc` share the budget.
impl<B: Budget + ?Sized> Budget for Arc<B> {
    fn enter(&self) {
        (**self).enter();
    }

    fn withdraw(&self, now: Instant, failure: Option<Failure>) -> Option<Receipt> {
        (**self).withdraw(now, failure)
    }

    fn refund(&self, receipt: Receipt) {
        (**self).refund(receipt);
    }

    fn settle(&self, receipt: Option<Receipt>, outcome: Outcome) {
        (**self).settle(receipt, outcome);
    }

    fn leave(&self) {
        (**self).leave();
    }
}

/// No budget: allows every extra attempt.
///
/// If a service fails every call, its load is multiplied by the number of attempts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Unlimited;

impl Budget for Unlimited {
    fn enter(&self) {}

    fn withdraw(&self, _now: Instant, _failure: Option<Failure>) -> Option<Receipt> {
        Some(Receipt::new(0))
    }

    fn refund(&self, _receipt: Receipt) {}
}
