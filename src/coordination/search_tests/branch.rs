//! Events that lead from one state to the next.

use super::transitions::{Invariant, TermEvent, Transitions};
use super::world::World;

/// The most replies in one burst: two different promises from each acceptor, and one more reply.
const MAX_BURST: usize = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    AdvanceTime,
    Start(u8),
    Seize(u8),
    Wake(u8),
    Resign(u8),
    /// The node crashes, and its next incarnation starts.
    Restart(u8),
    Crash(u8),
    Request {
        request: u8,
        acceptor_index: u8,
    },
    Receive {
        node: u8,
        replies: [Option<(u8, u16)>; MAX_BURST],
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Branch {
    pub(super) action: Action,
    pub(super) world: World,
    pub(super) event: Option<TermEvent>,
    pub(super) violation: Option<Invariant>,
}

impl Branch {
    pub(super) fn violations(
        &self,
        transitions: &Transitions,
    ) -> impl Iterator<Item = Invariant> + use<> {
        let has_two_holders = self.world.holders(transitions) > 1;
        let two_holders = has_two_holders.then_some(Invariant::I1);
        two_holders.into_iter().chain(self.violation)
    }
}

/// Replies that are delivered in one step, and the id of the proposer's state after them.
#[derive(Clone, Copy)]
pub(super) struct Burst {
    pub(super) proposer: u16,
    pub(super) count: usize,
    pub(super) replies: [Option<(u8, u16)>; MAX_BURST],
}

impl Burst {
    pub(super) const fn empty(proposer: u16) -> Self {
        Self {
            proposer,
            count: 0,
            replies: [None; MAX_BURST],
        }
    }

    pub(super) fn with(mut self, proposer: u16, this: (u8, u16)) -> Self {
        self.replies[self.count] = Some(this);
        self.count += 1;
        Self { proposer, ..self }
    }
}
