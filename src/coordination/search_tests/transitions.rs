//! The state changes of acceptors and proposers, computed by the real code. Each change is computed
//! once and then looked up. A `World` stores only the ids of these states.

use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use crate::coordination::acceptor::AcceptorKey;
use crate::coordination::proposer::{ProposerKey, ReplyKind};
use crate::coordination::protocol::{
    Accept, Accepted, Acceptor, Answer, Ballot, Event, Live, Message, Nack, Promise, Proposer,
    Reply, Step,
};
use crate::coordination::{AcceptorId, FencingToken, Moment, TokenRecord};

use super::bounds::{ACCEPTORS, Bounds, EPOCH, INCARNATION_LIMIT, STEP};
use super::interner::{Interner, Map};

/// The invariant that was violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Invariant {
    /// Two proposers hold the lease at once.
    I1,
    /// A later term does not have a larger token.
    I2,
    /// A renewal has another token or an earlier end.
    I3,
    /// Fewer than a majority of acceptors granted a lease that is held.
    I4,
    /// An acceptor in quarantine responds.
    I5,
    /// A durable token decreases, or is granted before it is durable.
    I6,
}

/// The result of a request to an acceptor.
#[derive(Clone, Copy, Debug)]
pub(super) struct AcceptorStep {
    pub(super) next: u16,
    pub(super) reply: Option<u16>,
    pub(super) violation: Option<Invariant>,
}

/// The result of an event at a proposer.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProposerStep {
    pub(super) next: u16,
    pub(super) sends: Option<u8>,
    pub(super) event: Option<TermEvent>,
    pub(super) violation: Option<Invariant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TermEvent {
    Begun(FencingToken),
    Renewed(FencingToken),
}

/// An event at a proposer, except the passage of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum ProposerInput {
    Start,
    Seize,
    Receive { reply: u16, from: u8 },
    Wake,
    Resign,
}

/// The fields of a proposer's state that a `World` reads.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProposerView {
    /// The attempt and the kind of reply that it still waits for.
    pub(super) awaited_replies: Option<(Ballot, ReplyKind)>,
    pub(super) holds: Option<(Ballot, FencingToken)>,
    /// The highest counter and token, which rejections can raise.
    pub(super) highest_seen: (u64, Option<FencingToken>),
    /// The acceptors that agreed and those that rejected, as bits by index.
    pub(super) votes: (u64, u64),
    /// True if the proposer has counted any vote.
    pub(super) has_votes: bool,
    pub(super) restarts: u8,
}

/// The maximum number of distinct requests. A `World` stores them as a bit set of this size.
const MAX_REQUESTS: usize = 128;

pub(super) struct Transitions {
    pub(super) bounds: Bounds,
    /// Each state with the time at which it was first found.
    acceptors: Interner<(AcceptorKey, String), (Acceptor, Moment)>,
    proposers: Interner<(ProposerKey, String), (Proposer, Moment)>,
    views: Vec<ProposerView>,
    pub(super) requests: Interner<Message, Message>,
    pub(super) replies: Interner<Reply, Reply>,
    /// Sets of replies, sorted.
    pub(super) sets: Interner<Vec<u16>, Vec<u16>>,
    /// Indexed by acceptor and request. Most of the search consists of lookups here.
    acceptor_steps: Vec<[Option<AcceptorStep>; MAX_REQUESTS]>,
    proposer_steps: Map<(u16, ProposerInput), ProposerStep>,
    advanced: [Map<u16, u16>; 2],
    crashed: Map<u16, u16>,
    reordered: Map<(u16, [usize; ACCEPTORS]), u16>,
    extended_sets: Map<(u16, u16), u16>,
}

impl Transitions {
    pub(super) fn new(bounds: Bounds) -> Self {
        let mut transitions = Self {
            bounds,
            acceptors: Interner::new(),
            proposers: Interner::new(),
            views: Vec::new(),
            requests: Interner::new(),
            replies: Interner::new(),
            sets: Interner::new(),
            acceptor_steps: Vec::new(),
            proposer_steps: Map::default(),
            advanced: [Map::default(), Map::default()],
            crashed: Map::default(),
            reordered: Map::default(),
            extended_sets: Map::default(),
        };
        // The empty set has id 0.
        transitions.sets.id(Vec::new(), Vec::new);
        transitions
    }

    /// Returns extra data that keeps equal keys apart, if states are not merged.
    fn unmerged_key(&self, state: &impl Debug, now: Moment) -> String {
        if self.bounds.merged {
            return String::new();
        }
        format!("{state:?} at {now:?}")
    }

    /// For each acceptor and each proposer, returns the first one with the same key.
    pub(super) fn merged(&self) -> [Vec<u16>; 2] {
        let acceptors = self.acceptors.values.iter();
        let proposers = self.proposers.values.iter();
        [
            first_ids(acceptors.map(|(acceptor, now)| acceptor.key(*now))),
            first_ids(proposers.map(|(proposer, now)| proposer.key(*now))),
        ]
    }

    fn acceptor(&mut self, acceptor: Acceptor, now: Moment) -> u16 {
        let key = (acceptor.key(now), self.unmerged_key(&acceptor, now));
        self.acceptors.id(key, || (acceptor, now))
    }

    fn proposer(&mut self, proposer: Proposer, now: Moment) -> u16 {
        let held = proposer.held_until().filter(|until| now < *until);
        let view = ProposerView {
            awaited_replies: awaited_replies(&proposer, now),
            holds: held.and(proposer.held_lease()),
            highest_seen: proposer.highest_seen(),
            votes: proposer.voters(),
            has_votes: proposer.voters() != (0, 0),
            restarts: INCARNATION_LIMIT
                - u8::try_from(proposer.owner().incarnation.0 >> 8).unwrap(),
        };
        let usable = proposer.grant(now).map(|grant| grant.usable_until);
        let margin = self.bounds.timing().margin();
        assert!(usable.is_none_or(|until| Some(until.after(margin)) == held));
        let key = (proposer.key(now), self.unmerged_key(&proposer, now));
        let id = self.proposers.id(key, || (proposer, now));
        if self.views.len() == usize::from(id) {
            self.views.push(view);
        }
        id
    }

    pub(super) fn view(&self, proposer: u16) -> &ProposerView {
        &self.views[usize::from(proposer)]
    }

    /// An acceptor that has not granted a lease yet.
    pub(super) fn new_acceptor(&mut self) -> u16 {
        let timing = self.bounds.timing();
        let acceptor = Acceptor::embedded(AcceptorId(0), &timing, None);
        self.acceptor(acceptor, EPOCH)
    }

    pub(super) fn new_proposer(&mut self, node: usize, restarts: u8) -> u16 {
        self.proposer(self.bounds.new_proposer(node, restarts), EPOCH)
    }

    pub(super) fn durable(&self, acceptor: u16) -> Option<TokenRecord> {
        self.acceptors.get(acceptor).0.durable()
    }

    /// An acceptor crashes and restarts at once. A later restart would make no difference, because
    /// the acceptor does not respond in between.
    pub(super) fn crash(&mut self, acceptor: u16) -> u16 {
        if let Some(&next) = self.crashed.get(&acceptor) {
            return next;
        }
        let (timing, durable) = (self.bounds.timing(), self.durable(acceptor));
        let now = self.acceptors.get(acceptor).1;
        let restarted = if self.bounds.quarantine {
            Acceptor::new(AcceptorId(0), &timing, durable, now)
        } else {
            Acceptor::embedded(AcceptorId(0), &timing, durable)
        };
        let next = self.acceptor(restarted, now);
        self.crashed.insert(acceptor, next);
        next
    }

    pub(super) fn step_acceptor(&mut self, acceptor: u16, request: u8) -> AcceptorStep {
        let (row, index) = (usize::from(acceptor), usize::from(request));
        if self.acceptor_steps.len() <= row {
            self.acceptor_steps.resize(row + 1, [None; MAX_REQUESTS]);
        }
        if let Some(acceptor_step) = self.acceptor_steps[row][index] {
            return acceptor_step;
        }
        let message = *self.requests.get(u16::from(request));
        let (mut handling, now) = self.acceptors.get(acceptor).clone();
        let before = handling.durable();
        let reply = match handling.handle(message, now) {
            Answer::Silence => None,
            Answer::Reply(reply) => Some(reply),
            // A failed write is covered by other events: a lost request and a crash, or a lost
            // reply and a crash.
            Answer::Write(write) => Some(write.written()),
        };
        let durable = handling.durable().map(|durable| durable.token);
        let has_decreased = before.map(|before| before.token) > durable;
        let is_early = match (message, reply) {
            (Message::Accept(Accept { token, .. }), Some(Reply::Accepted(_))) => {
                durable < Some(token)
            }
            _ => false,
        };
        let acceptor_step = AcceptorStep {
            next: self.acceptor(handling, now),
            reply: reply.map(|reply| {
                let reply = normalized(reply);
                self.replies.id(reply, || reply)
            }),
            violation: (has_decreased || is_early).then_some(Invariant::I6),
        };
        self.acceptor_steps[row][index] = Some(acceptor_step);
        acceptor_step
    }

    pub(super) fn step_proposer(&mut self, proposer: u16, input: ProposerInput) -> ProposerStep {
        if let Some(&stepped) = self.proposer_steps.get(&(proposer, input)) {
            return stepped;
        }
        let (mut stepping, now) = self.proposers.get(proposer).clone();
        let step = match input {
            ProposerInput::Start => stepping.start(now, 0),
            ProposerInput::Seize => stepping.seize(now, 0),
            ProposerInput::Receive { reply, from } => {
                let reply = with_sender(*self.replies.get(reply), AcceptorId(u32::from(from)));
                stepping.handle(reply, now)
            }
            ProposerInput::Wake => stepping.tick(now, 0),
            ProposerInput::Resign => stepping.resign(),
        };
        let (event, violation) = self.check_event(proposer, step);
        let stepped = ProposerStep {
            next: self.proposer(stepping, now),
            sends: step.send.map(|message| {
                let id = self.requests.id(message, || message);
                u8::try_from(id)
                    .ok()
                    .filter(|id| usize::from(*id) < MAX_REQUESTS)
                    .expect("there are fewer than 128 distinct requests")
            }),
            event,
            violation,
        };
        self.proposer_steps.insert((proposer, input), stepped);
        stepped
    }

    fn check_event(&self, before: u16, step: Step) -> (Option<TermEvent>, Option<Invariant>) {
        match step.event {
            Some(Event::Elected(grant)) => (Some(TermEvent::Begun(grant.token)), None),
            Some(Event::Renewed(grant)) => {
                let (held, now) = self.proposers.get(before);
                let continues_term = held
                    .grant(*now)
                    .is_some_and(|last| last.token == grant.token && last.ends <= grant.ends);
                let violation = (!continues_term).then_some(Invariant::I3);
                (Some(TermEvent::Renewed(grant.token)), violation)
            }
            _ => (None, None),
        }
    }

    pub(super) fn advance_acceptor(&mut self, acceptor: u16) -> u16 {
        if let Some(&next) = self.advanced[0].get(&acceptor) {
            return next;
        }
        let (same, now) = self.acceptors.get(acceptor).clone();
        let next = self.acceptor(same, now.after(STEP));
        self.advanced[0].insert(acceptor, next);
        next
    }

    pub(super) fn advance_proposer(&mut self, proposer: u16) -> u16 {
        if let Some(&next) = self.advanced[1].get(&proposer) {
            return next;
        }
        let (same, now) = self.proposers.get(proposer).clone();
        let next = self.proposer(same, now.after(STEP));
        self.advanced[1].insert(proposer, next);
        next
    }

    pub(super) fn reorder_acceptors(&mut self, proposer: u16, to: [usize; ACCEPTORS]) -> u16 {
        if self.view(proposer).votes == (0, 0) {
            return proposer;
        }
        if let Some(&next) = self.reordered.get(&(proposer, to)) {
            return next;
        }
        let (same, now) = self.proposers.get(proposer).clone();
        let next = self.proposer(same.with_reordered_acceptors(&to), now);
        self.reordered.insert((proposer, to), next);
        next
    }

    /// Adds a reply to the set.
    pub(super) fn add_reply(&mut self, set: u16, reply: u16) -> u16 {
        if let Some(&extended) = self.extended_sets.get(&(set, reply)) {
            return extended;
        }
        let mut replies = self.sets.get(set).clone();
        if let Err(index) = replies.binary_search(&reply) {
            replies.insert(index, reply);
        }
        let extended = self.sets.id(replies.clone(), || replies);
        self.extended_sets.insert((set, reply), extended);
        extended
    }
}

fn first_ids<K: Hash + Eq>(keys: impl Iterator<Item = K>) -> Vec<u16> {
    let mut first_ids = Map::default();
    keys.zip(0..)
        .map(|(key, id)| *first_ids.entry(key).or_insert(id))
        .collect()
}

/// Returns the replies that the proposer waits for, or `None` if any reply would now be too late.
fn awaited_replies(proposer: &Proposer, now: Moment) -> Option<(Ballot, ReplyKind)> {
    let (ballot, phase) = proposer.awaited_replies()?;
    let mut woken = proposer.clone();
    let given_up = woken.tick(now, 0);
    if woken.awaited_replies().is_some() {
        return Some((ballot, phase));
    }
    let from = AcceptorId(0);
    let mut replied = proposer.clone();
    let step = replied.handle(Reply::Accepted(Accepted { ballot, from }), now);
    assert!(step.send == given_up.send && replied.key(now) == woken.key(now));
    None
}

/// Clears two fields, so that equivalent replies are equal. The `World` stores the sender
/// separately, and the remaining time of a lease only affects when to try again.
fn normalized(reply: Reply) -> Reply {
    let without_remaining = |live: Option<Live>| {
        live.map(|live| Live {
            remaining: Duration::ZERO,
            ..live
        })
    };
    let reply = match reply {
        Reply::Promise(promise) => Reply::Promise(Promise {
            live: without_remaining(promise.live),
            ..promise
        }),
        Reply::Nack(nack) => Reply::Nack(Nack {
            live: without_remaining(nack.live),
            ..nack
        }),
        Reply::Accepted(_) => reply,
    };
    with_sender(reply, AcceptorId(0))
}

fn with_sender(reply: Reply, from: AcceptorId) -> Reply {
    match reply {
        Reply::Promise(promise) => Reply::Promise(Promise { from, ..promise }),
        Reply::Accepted(accepted) => Reply::Accepted(Accepted { from, ..accepted }),
        Reply::Nack(nack) => Reply::Nack(Nack { from, ..nack }),
    }
}
