//! The proposer's output: messages to send, and changes of the lease.

use std::time::Duration;

use crate::coordination::protocol::Message;
use crate::coordination::{FencingToken, Moment, Owner, Timing};

/// The result of a call to the proposer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Step {
    /// A message to send to every acceptor.
    pub send: Option<Message>,
    /// A change of the lease, or the end of an attempt.
    pub event: Option<Event>,
}

/// A lease that was granted to this proposer. The lease ends when its time is over, even without a
/// release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Grant {
    /// The fencing token of the term.
    pub token: FencingToken,
    /// The holder must stop at this time, which is the margin before the lease ends. On the
    /// proposer's clock.
    pub usable_until: Moment,
    /// The end of the lease, on the proposer's clock.
    pub ends: Moment,
}

impl Grant {
    /// Returns the grant of a lease that was requested at `requested`. It ends one
    /// [ttl](Timing::ttl) later.
    ///
    /// Read the clock before the request is sent. The store may have granted the lease at any time
    /// after that.
    pub fn new(token: FencingToken, requested: Moment, timing: &Timing) -> Self {
        let ends = requested.after(timing.ttl());
        Self {
            token,
            usable_until: ends.before(timing.margin()),
            ends,
        }
    }
}

/// A change of the lease, or the end of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Event {
    /// A new term begins.
    Elected(Grant),
    /// The lease was renewed. The term continues with the same token.
    Renewed(Grant),
    /// The holder released the lease.
    Resigned(FencingToken),
    /// An attempt failed. A lease that is held stays valid.
    Abandoned {
        /// The reason.
        why: Abandoned,
        /// How long to wait before the next attempt to be elected.
        retry: Duration,
    },
}

/// Why an attempt failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Abandoned {
    /// Another owner holds the lease, or held it until an acceptor restarted and forgot it.
    Taken {
        /// The owner with the longest remaining lease, as reported by the acceptors. This is a
        /// hint.
        by: Owner,
    },
    /// Too many acceptors rejected the attempt, because another proposer was faster.
    Refused,
    /// No majority responded within the ttl.
    TimedOut,
    /// The lease to renew is in its margin or has ended.
    Expiring,
    /// No token or ballot is left. No attempt can succeed again.
    Exhausted,
}

impl Step {
    pub(super) const NONE: Self = Self {
        send: None,
        event: None,
    };

    pub(super) const fn send(message: Message) -> Self {
        Self {
            send: Some(message),
            event: None,
        }
    }

    pub(super) const fn event(event: Event) -> Self {
        Self {
            send: None,
            event: Some(event),
        }
    }
}
