//! The state of all nodes and the network, and the events that can follow.

use std::hash::{Hash, Hasher};

use crate::coordination::proposer::ReplyKind;
use crate::coordination::protocol::Reply;

use super::bounds::{ACCEPTORS, NODES, UNLIMITED};
use super::branch::{Action, Branch, Burst};
use super::transitions::{Invariant, ProposerInput, ProposerStep, TermEvent, Transitions};

/// One state of the search. Equal worlds behave the same from then on.
///
/// The network is the set of all messages that were sent. A request can arrive at any acceptor at
/// any time, any number of times or never. The same is true for replies, as long as the proposer
/// waits for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct World {
    pub(super) proposers: [u16; NODES],
    pub(super) acceptors: [AcceptorEntry; ACCEPTORS],
    requests: u128,
    /// The token of the last term.
    last: u16,
    steps: u8,
    crashes: u8,
    resigns: u8,
}

/// An acceptor and its replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AcceptorEntry {
    pub(super) acceptor: u16,
    /// The set of its replies to each proposer.
    replies: [u16; NODES],
    /// The number of steps until the quarantine ends.
    quarantine_left: u8,
}

impl Hash for World {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u128(self.requests);
        for entry in &self.acceptors {
            let [one, other] = entry.replies;
            state.write_u64(packed([
                entry.acceptor,
                one,
                other,
                u16::from(entry.quarantine_left),
            ]));
        }
        let [one, other] = self.proposers;
        let counted = u16::from(self.resigns) << 8 | u16::from(self.crashes);
        state.write_u64(packed([one, other, self.last, counted]));
        state.write_u8(self.steps);
    }
}

const fn packed([a, b, c, d]: [u16; 4]) -> u64 {
    (a as u64) << 48 | (b as u64) << 32 | (c as u64) << 16 | d as u64
}

impl World {
    pub(super) fn first(transitions: &mut Transitions) -> Self {
        let entry = AcceptorEntry {
            acceptor: transitions.new_acceptor(),
            replies: [0; NODES],
            quarantine_left: 0,
        };
        Self {
            proposers: std::array::from_fn(|node| transitions.new_proposer(node, 0)),
            acceptors: [entry; ACCEPTORS],
            requests: 0,
            last: 0,
            steps: 0,
            crashes: 0,
            resigns: 0,
        }
    }

    /// The number of proposers that hold the lease.
    pub(super) fn holders(&self, transitions: &Transitions) -> usize {
        let holds = |&&proposer: &&u16| transitions.view(proposer).holds.is_some();
        self.proposers.iter().filter(holds).count()
    }

    /// Returns true if a proposer has counted votes but has no majority yet.
    pub(super) fn has_partial_votes(&self, transitions: &Transitions) -> bool {
        let has_votes = |&proposer: &u16| transitions.view(proposer).has_votes;
        self.proposers.iter().any(has_votes)
    }

    /// Returns the same world with its acceptors in a fixed order.
    pub(super) fn sorted(&self, transitions: &mut Transitions) -> Self {
        if !transitions.bounds.symmetric {
            return *self;
        }
        let votes = self
            .proposers
            .map(|proposer| transitions.view(proposer).votes);
        let [x, y, z] = &self.acceptors;
        if x <= y && y <= z && votes == [(0, 0); NODES] {
            return *self;
        }
        let rank = |at: usize| {
            let own = votes.map(|(yes, no)| (yes >> at & 1, no >> at & 1));
            (self.acceptors[at], own)
        };
        let mut order: [usize; ACCEPTORS] = std::array::from_fn(|at| at);
        order.sort_by_key(|&at| rank(at));
        let mut to = [0; ACCEPTORS];
        for (index, &at) in order.iter().enumerate() {
            to[at] = index;
        }
        Self {
            acceptors: order.map(|at| self.acceptors[at]),
            proposers: self
                .proposers
                .map(|proposer| transitions.reorder_acceptors(proposer, to)),
            ..*self
        }
    }

    /// Collects all events that can follow and change the state.
    pub(super) fn next(&self, transitions: &mut Transitions, next: &mut Vec<Branch>) {
        next.clear();
        self.advance_time(transitions, next);
        for node in 0..NODES {
            self.add_proposer_actions(node, transitions, next);
            let burst = Burst::empty(self.proposers[node]);
            self.deliver_replies(node, burst, &mut Vec::new(), transitions, next);
        }
        for acceptor_index in 0..ACCEPTORS {
            // If two acceptors are equal, only one of them is tried.
            let is_duplicate = transitions.bounds.symmetric
                && acceptor_index > 0
                && self.acceptors[acceptor_index - 1] == self.acceptors[acceptor_index]
                && !self.has_partial_votes(transitions);
            if !is_duplicate {
                self.deliver_requests(acceptor_index, transitions, next);
                self.crash(acceptor_index, transitions, next);
            }
        }
    }

    fn advance_time(&self, transitions: &mut Transitions, next: &mut Vec<Branch>) {
        let limit = transitions.bounds.steps;
        if self.steps == limit && limit != UNLIMITED {
            return;
        }
        let acceptors = self.acceptors.map(|entry| AcceptorEntry {
            acceptor: transitions.advance_acceptor(entry.acceptor),
            quarantine_left: entry.quarantine_left.saturating_sub(1),
            ..entry
        });
        let mut world = Self {
            proposers: self
                .proposers
                .map(|proposer| transitions.advance_proposer(proposer)),
            acceptors,
            steps: count_use(self.steps, limit),
            ..*self
        };
        for node in 0..NODES {
            if transitions
                .view(world.proposers[node])
                .awaited_replies
                .is_none()
            {
                world.drop_replies(node);
            }
        }
        next.push(Branch {
            action: Action::AdvanceTime,
            world,
            event: None,
            violation: None,
        });
    }

    /// Adds the events that a proposer starts itself.
    fn add_proposer_actions(
        &self,
        node: usize,
        transitions: &mut Transitions,
        next: &mut Vec<Branch>,
    ) {
        let (proposer, name) = (self.proposers[node], u8::try_from(node).unwrap());
        let view = *transitions.view(proposer);
        if view.highest_seen.0 < transitions.bounds.ballots[node] {
            let stepped = transitions.step_proposer(proposer, ProposerInput::Start);
            next.push(self.after_proposer_step(node, stepped, Action::Start(name), transitions));
            if transitions.bounds.skips_prepare {
                let stepped = transitions.step_proposer(proposer, ProposerInput::Seize);
                next.push(self.after_proposer_step(
                    node,
                    stepped,
                    Action::Seize(name),
                    transitions,
                ));
            }
        }
        // Skip a wake-up that sends no new message, because it makes no new state possible.
        let stepped = transitions.step_proposer(proposer, ProposerInput::Wake);
        if self.is_unsent(stepped.sends) {
            next.push(self.after_proposer_step(node, stepped, Action::Wake(name), transitions));
        }
        let stepped = transitions.step_proposer(proposer, ProposerInput::Resign);
        let limit = transitions.bounds.resigns;
        if stepped.sends.is_some() && (self.resigns < limit || limit == UNLIMITED) {
            let mut branch =
                self.after_proposer_step(node, stepped, Action::Resign(name), transitions);
            branch.world.resigns = count_use(self.resigns, limit);
            next.push(branch);
        }
        let restarts = view.restarts + 1;
        if restarts < transitions.bounds.incarnations[node] && view.highest_seen.0 > 0 {
            let mut world = *self;
            world.proposers[node] = transitions.new_proposer(node, restarts);
            world.drop_replies(node);
            next.push(Branch {
                action: Action::Restart(name),
                world,
                event: None,
                violation: None,
            });
        }
    }

    /// Returns true if the message was not sent before.
    fn is_unsent(&self, sends: Option<u8>) -> bool {
        sends.is_some_and(|sends| self.requests >> sends & 1 == 0)
    }

    /// Delivers replies to a proposer, one after the other, until they change its behaviour.
    fn deliver_replies(
        &self,
        node: usize,
        burst: Burst,
        visited: &mut Vec<u16>,
        transitions: &mut Transitions,
        next: &mut Vec<Branch>,
    ) {
        visited.push(burst.proposer);
        let bursts = transitions.bounds.bursts;
        let before = *transitions.view(burst.proposer);
        for (at, entry) in self.acceptors.iter().enumerate() {
            let from = u8::try_from(at).unwrap();
            for index in 0..transitions.sets.get(entry.replies[node]).len() {
                let reply = transitions.sets.get(entry.replies[node])[index];
                let stepped = transitions
                    .step_proposer(burst.proposer, ProposerInput::Receive { reply, from });
                let after = *transitions.view(stepped.next);
                let still_waits = after.awaited_replies == before.awaited_replies;
                let has_learned = still_waits && after.highest_seen != before.highest_seen;
                let is_silent = stepped.sends.is_none() && stepped.event.is_none();
                if visited.contains(&stepped.next)
                    // The proposer gives up without a message. This is the same as if the reply was
                    // lost.
                    || (after.awaited_replies.is_none() && is_silent)
                    // This reply reveals a higher ballot or token. The search also tries it as the
                    // first reply of a burst, which covers this case.
                    || (bursts && has_learned && burst.count > 0)
                {
                    continue;
                }
                let burst = burst.with(stepped.next, (from, reply));
                if bursts && still_waits && !has_learned {
                    self.deliver_replies(node, burst, visited, transitions, next);
                } else {
                    let action = Action::Receive {
                        node: u8::try_from(node).unwrap(),
                        replies: burst.replies,
                    };
                    next.push(self.after_proposer_step(node, stepped, action, transitions));
                }
            }
        }
    }

    fn deliver_requests(
        &self,
        acceptor_index: usize,
        transitions: &mut Transitions,
        next: &mut Vec<Branch>,
    ) {
        let entry = self.acceptors[acceptor_index];
        let mut left = self.requests;
        while left != 0 {
            let request = u8::try_from(left.trailing_zeros()).unwrap();
            left &= left - 1;
            let step = transitions.step_acceptor(entry.acceptor, request);
            let mut violation = step.violation;
            if entry.quarantine_left > 0 && step.reply.is_some() {
                violation = Some(Invariant::I5);
            }
            let mut world = *self;
            world.acceptors[acceptor_index].acceptor = step.next;
            if let Some(reply) = step.reply {
                self.queue_reply(reply, acceptor_index, &mut world, transitions);
            }
            if world != *self || violation.is_some() {
                next.push(Branch {
                    action: Action::Request {
                        request,
                        acceptor_index: u8::try_from(acceptor_index).unwrap(),
                    },
                    world,
                    event: None,
                    violation,
                });
            }
        }
    }

    /// Puts a reply into the network if a proposer waits for it.
    fn queue_reply(
        &self,
        reply: u16,
        acceptor_index: usize,
        world: &mut Self,
        transitions: &mut Transitions,
    ) {
        let (ballot, phase) = match transitions.replies.get(reply) {
            Reply::Promise(promise) => (promise.ballot, Some(ReplyKind::Promises)),
            Reply::Accepted(accepted) => (accepted.ballot, Some(ReplyKind::Grants)),
            Reply::Nack(nack) if transitions.bounds.rejections => (nack.ballot, None),
            Reply::Nack(_) => return,
        };
        for node in 0..NODES {
            let awaited_replies = transitions.view(self.proposers[node]).awaited_replies;
            if awaited_replies.is_some_and(|(own, awaited_replies)| {
                own == ballot && phase.is_none_or(|phase| phase == awaited_replies)
            }) {
                let replies = &mut world.acceptors[acceptor_index].replies[node];
                *replies = transitions.add_reply(*replies, reply);
            }
        }
    }

    fn crash(&self, acceptor_index: usize, transitions: &mut Transitions, next: &mut Vec<Branch>) {
        let limit = transitions.bounds.crashes;
        if self.crashes == limit && limit != UNLIMITED {
            return;
        }
        let mut world = *self;
        world.crashes = count_use(self.crashes, limit);
        let entry = &mut world.acceptors[acceptor_index];
        entry.acceptor = transitions.crash(entry.acceptor);
        entry.quarantine_left = u8::try_from(transitions.bounds.ttl).unwrap();
        let action = Action::Crash(u8::try_from(acceptor_index).unwrap());
        next.push(Branch {
            action,
            world,
            event: None,
            violation: None,
        });
    }

    /// Removes all replies to a proposer, because it no longer waits for them.
    fn drop_replies(&mut self, node: usize) {
        for entry in &mut self.acceptors {
            entry.replies[node] = 0;
        }
    }

    /// Returns the world after a proposer has handled an event.
    fn after_proposer_step(
        &self,
        node: usize,
        stepped: ProposerStep,
        action: Action,
        transitions: &Transitions,
    ) -> Branch {
        let mut world = *self;
        let before = *transitions.view(self.proposers[node]);
        world.proposers[node] = stepped.next;
        if let Some(request) = stepped.sends {
            world.requests |= 1 << request;
        }
        if transitions.view(stepped.next).awaited_replies != before.awaited_replies {
            world.drop_replies(node);
        }
        let mut violation = stepped.violation;
        if let Some(TermEvent::Begun(token)) = stepped.event {
            let token = u16::try_from(token.number()).unwrap();
            if token <= self.last {
                violation = violation.or(Some(Invariant::I2));
            }
            world.last = token;
        }
        if stepped.event.is_some() && self.grants(node, transitions) < ACCEPTORS / 2 + 1 {
            violation = violation.or(Some(Invariant::I4));
        }
        Branch {
            action,
            world,
            event: stepped.event,
            violation,
        }
    }

    /// The number of acceptors that granted the running attempt.
    fn grants(&self, node: usize, transitions: &Transitions) -> usize {
        let is_grant = |&reply: &u16| matches!(transitions.replies.get(reply), Reply::Accepted(_));
        let sets = self.acceptors.iter().map(|entry| entry.replies[node]);
        sets.filter(|&set| transitions.sets.get(set).iter().any(is_grant))
            .count()
    }
}

/// Counts one use, unless there is no limit.
fn count_use(so_far: u8, limit: u8) -> u8 {
    if limit == UNLIMITED { 0 } else { so_far + 1 }
}
