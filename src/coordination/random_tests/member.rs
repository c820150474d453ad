//! The nodes of the simulated election, and their messages.

use std::time::Duration;

use crate::coordination::protocol::{Accepted, Ballot, Event, Message, Prepare, Reply};
use crate::coordination::{FencingToken, Moment, TokenRecord};
use crate::test_util::simulator::{Context, Input, Machine};

use super::acceptor_node::AcceptorNode;
use super::candidate::Candidate;
use super::resource::Resource;

#[expect(clippy::large_enum_variant, reason = "there are only eight values")]
pub(super) enum Member {
    AcceptorNode(AcceptorNode),
    Candidate(Candidate),
    Resource(Resource),
    /// An acceptor that lost its disk. It stays in the fixed list of members, but never responds.
    Gone,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum NodeMessage {
    Request(Message),
    Reply(Reply),
    /// Asks for a hint when the lease that blocked this attempt is released.
    Wait(Prepare),
    /// The hint that the lease is free, with the current reply of the acceptor.
    Freed(Reply),
    Seal(FencingToken),
    Sealed(FencingToken),
    Write(FencingToken),
}

/// An event in a node's last step. `Election` checks it against the invariants.
#[derive(Clone, Copy, Debug)]
pub(super) enum Report {
    Granted(Accepted),
    RepliedInQuarantine,
    /// An event of a proposer, the token that was usable before it, and the attempt that got the
    /// lease.
    Changed {
        event: Event,
        token_before: Option<FencingToken>,
        attempt: Option<(Ballot, Moment)>,
    },
    /// A holder considers its lease usable when it is not.
    UsedOutsideLease(FencingToken),
    Sealed(FencingToken),
    Wrote(FencingToken),
    Rejected,
}

impl Machine for Member {
    type Message = NodeMessage;
    type Record = TokenRecord;

    fn handle(&mut self, input: Input<NodeMessage>, cx: &mut Context<'_, Self>) {
        match self {
            Self::AcceptorNode(acceptor) => acceptor.handle(input, cx),
            Self::Candidate(candidate) => candidate.handle(input, cx),
            Self::Resource(resource) => resource.handle(input, cx),
            Self::Gone => {}
        }
    }

    fn wakes(&self) -> Option<Duration> {
        let moment = match self {
            Self::AcceptorNode(_) | Self::Gone => None,
            Self::Candidate(candidate) => candidate.wakes(),
            Self::Resource(resource) => resource.wakes(),
        };
        moment.map(|moment| moment.since(Moment::ORIGIN))
    }
}

impl Member {
    pub(super) fn reports(&self) -> &[Report] {
        match self {
            Self::AcceptorNode(acceptor) => &acceptor.reports,
            Self::Candidate(candidate) => &candidate.reports,
            Self::Resource(resource) => &resource.reports,
            Self::Gone => &[],
        }
    }

    pub(super) const fn candidate(&self) -> Option<&Candidate> {
        match self {
            Self::Candidate(candidate) => Some(candidate),
            _ => None,
        }
    }
}

pub(super) fn random_duration(cx: &Context<'_, Member>, limit: Duration) -> Duration {
    let nanos = u64::try_from(limit.as_nanos()).unwrap();
    Duration::from_nanos(cx.random() % nanos.max(1))
}

pub(super) fn percent_chance(cx: &Context<'_, Member>, percent: u64) -> bool {
    cx.random() % 100 < percent
}
