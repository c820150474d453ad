//! Scripted schedules over the real acceptors and proposers, for rules that random schedules may
//! take long to test. `.ci/mutants.py` breaks these rules, and checks that the scripts notice it.
//!
//! The schedules from `PaxosLease` Revisited start with a holder whose floor was raised. Acceptors
//! reject a delayed message with a low token, so only one with a high token can do harm.

use std::time::Duration;

use super::protocol::{Acceptor, Answer, Event, Message, Proposer, Reply};
use super::*;

const TTL: Duration = Duration::from_secs(10);

/// Three acceptors, some proposers and one exact clock. Only the script delivers messages.
struct World {
    now: Moment,
    timing: Timing,
    members: Members,
    acceptors: Vec<Acceptor>,
    proposers: Vec<Proposer>,
    /// The token of the last term.
    last: Option<FencingToken>,
}

const X: u32 = 0;
const Y: u32 = 1;
const Z: u32 = 2;

impl World {
    fn new() -> Self {
        let config = TimingConfig::default();
        let config = config.ttl(TTL).drift(0.0).margin(Duration::ZERO);
        let timing = Timing::new(config).unwrap();
        let ids = [X, Y, Z].map(AcceptorId);
        let fresh = |id| Acceptor::embedded(id, &timing, None);
        Self {
            now: Moment::ORIGIN,
            timing,
            members: Members::new(MembersConfig::new(ids)).unwrap(),
            acceptors: ids.into_iter().map(fresh).collect(),
            proposers: Vec::new(),
            last: None,
        }
    }

    fn proposer(&mut self, node: u32, floor: u64) -> usize {
        let incarnation = Incarnation(self.proposers.len() as u128);
        let node = NodeId(node);
        let me = Owner { node, incarnation };
        let mut proposer = Proposer::new(me, self.members.clone(), self.timing);
        if let Some(floor) = FencingToken::from_number(floor) {
            proposer.raise_floor(floor);
        }
        self.proposers.push(proposer);
        self.proposers.len() - 1
    }

    fn advance(&mut self, wait: Duration) {
        self.now = self.now.after(wait);
    }

    fn advance_past_quarantine(&mut self) {
        self.advance(self.timing.quarantine());
    }

    fn crash(&mut self, at: u32) {
        let id = AcceptorId(at);
        let durable = self.acceptors[at as usize].durable();
        self.acceptors[at as usize] = Acceptor::new(id, &self.timing, durable, self.now);
    }

    fn start(&mut self, p: usize) -> Message {
        let step = self.proposers[p].start(self.now, 0);
        step.send.expect("the attempt sends a message")
    }

    fn deliver(&mut self, at: u32, message: Message) -> Option<Reply> {
        match self.acceptors[at as usize].handle(message, self.now) {
            Answer::Silence => None,
            Answer::Reply(reply) => Some(reply),
            Answer::Write(write) => Some(write.written()),
        }
    }

    fn reply(&mut self, p: usize, reply: Option<Reply>) -> Option<Message> {
        let step = self.proposers[p].handle(reply?, self.now);
        let holders = self.holders();
        assert!(holders.len() < 2, "I1: {holders:?} hold the lease");
        if let Some(Event::Elected(grant)) = step.event {
            let last = self.last.replace(grant.token);
            assert!(
                last < Some(grant.token),
                "I2: {} after {last:?}",
                grant.token
            );
        }
        step.send
    }

    fn holders(&self) -> Vec<usize> {
        let holds = |p: &usize| {
            let until = self.proposers[*p].held_until();
            until.is_some_and(|until| self.now < until)
        };
        (0..self.proposers.len()).filter(holds).collect()
    }

    /// Delivers the message to all of `at`, and their replies to the proposer. Returns its next
    /// message.
    fn exchange(&mut self, p: usize, message: Message, at: &[u32]) -> Option<Message> {
        let mut next = None;
        for &at in at {
            let reply = self.deliver(at, message);
            next = self.reply(p, reply).or(next);
        }
        next
    }

    /// Runs a whole attempt with all of `at`. Returns the accept message, if the attempt got that
    /// far.
    fn acquire(&mut self, p: usize, at: &[u32]) -> Option<Message> {
        let prepare = self.start(p);
        let accept = self.exchange(p, prepare, at)?;
        self.exchange(p, accept, at);
        Some(accept)
    }
}

/// An acceptor forgets a promise. A lease that replaced another one under this promise is renewed
/// beyond the quarantine. Then the accept of the other proposer completes its majority.
#[test]
fn candidate_cannot_replace_an_active_lease() {
    let world = &mut World::new();
    let (low, high) = (world.proposer(1, 0), world.proposer(2, 5));
    let high_prepare = world.start(high);
    world.exchange(high, high_prepare, &[Z]);
    world.advance(TTL / 100);
    world.crash(Z);
    world.advance(TTL / 100);
    let low_prepare = world.start(low);
    let low_accept = world.exchange(low, low_prepare, &[X, Y]).unwrap();
    world.exchange(low, low_accept, &[X]);
    let Some(high_accept) = world.exchange(high, high_prepare, &[Y]) else {
        return;
    };
    world.exchange(high, high_accept, &[X, Y]);
    world.advance(TTL / 2);
    world.acquire(high, &[X, Y]);
    // `Z` leaves its quarantine just before the attempt with the lower ballot ends.
    world.advance(TTL * 99 / 200);
    world.exchange(low, low_accept, &[Z]);
}

/// Promises are delayed until the acceptors have crashed, forgotten them and left the quarantine.
#[test]
fn late_promises_elect_only_one_holder() {
    let world = &mut World::new();
    let (one, two) = (world.proposer(1, 0), world.proposer(2, 5));
    let promises = [one, two].map(|p| {
        let prepare = world.start(p);
        [X, Y].map(|at| (p, world.deliver(at, prepare)))
    });
    world.crash(X);
    world.crash(Y);
    world.advance_past_quarantine();
    for (p, promise) in promises.into_iter().flatten() {
        if let Some(accept) = world.reply(p, promise) {
            world.exchange(p, accept, &[X, Y]);
        }
    }
}

/// Accepts of an abandoned attempt arrive after another owner got the lease. Their sender then sees
/// them as its own lease.
#[test]
fn stale_accept_does_not_count_as_own_lease() {
    let world = &mut World::new();
    let (one, two) = (world.proposer(1, 0), world.proposer(2, 5));
    let prepare = world.start(two);
    let delayed = world.exchange(two, prepare, &[X, Y]).unwrap();
    world.crash(X);
    world.crash(Y);
    world.advance_past_quarantine();
    world.acquire(one, &[X, Y]);
    assert_eq!(world.holders(), [one]);
    world.deliver(X, delayed);
    world.deliver(Y, delayed);
    world.acquire(two, &[X, Y]);
}

/// The first incarnation of a node resigns. Its accept and its release reach one acceptor late. By
/// then, that acceptor has granted the lease to the second incarnation, which has a lower ballot.
#[test]
fn stale_accept_of_earlier_incarnation_is_harmless() {
    let world = &mut World::new();
    let old = world.proposer(1, 0);
    world.start(old);
    let delayed = world.acquire(old, &[X, Y]).unwrap();
    let release = world.proposers[old].resign().send.unwrap();
    world.deliver(X, release);
    world.deliver(Y, release);
    world.crash(Y);
    world.advance_past_quarantine();
    let (new, other) = (world.proposer(1, 0), world.proposer(2, 0));
    world.acquire(new, &[Y, Z]);
    assert_eq!(world.holders(), [new]);
    world.deliver(Z, delayed);
    world.deliver(Z, release);
    for _ in 0..3 {
        world.start(other);
    }
    world.acquire(other, &[X, Z]);
}

/// Two acceptors forget their promises. One term begins with the acceptor that still knows its
/// promise, and another with the two that do not. In neither case do the promises report the token
/// of the other term. One acceptor has accepted both.
fn two_terms_after_forgotten_promises(nodes: [u32; 2]) {
    let world = &mut World::new();
    let (low, high) = (world.proposer(nodes[0], 0), world.proposer(nodes[1], 0));
    world.start(high);
    let prepare = world.start(high);
    let accept = world.exchange(high, prepare, &[Y, Z]).unwrap();
    world.exchange(high, accept, &[Y]);
    world.crash(Y);
    world.crash(Z);
    world.advance(TTL / 2);
    let low_prepare = world.start(low);
    world.exchange(low, low_prepare, &[X]);
    world.exchange(high, accept, &[X]);
    assert_eq!(world.holders(), [high]);
    world.advance(world.timing.quarantine().saturating_sub(TTL / 2));
    assert_eq!(world.holders(), [] as [usize; 0]);
    let low_accept = world.exchange(low, low_prepare, &[Z]).unwrap();
    world.exchange(low, low_accept, &[Z, Y]);
}

#[test]
fn terms_of_two_nodes_have_increasing_tokens() {
    two_terms_after_forgotten_promises([1, 2]);
}

#[test]
fn terms_of_one_node_have_increasing_tokens() {
    two_terms_after_forgotten_promises([1, 1]);
}

/// The first term begins with a high ballot, and the acceptors forget it.
#[test]
fn tokens_increase_although_ballots_decrease() {
    let world = &mut World::new();
    let (high, low) = (world.proposer(1, 0), world.proposer(2, 0));
    world.start(high);
    world.acquire(high, &[X, Y]);
    assert_eq!(world.holders(), [high]);
    for acceptor in [X, Y, Z] {
        world.crash(acceptor);
    }
    world.advance_past_quarantine();
    world.acquire(low, &[X, Y]);
}

/// The replies of one acceptor arrive twice.
#[test]
fn duplicate_replies_do_not_elect() {
    let world = &mut World::new();
    let (one, two) = (world.proposer(1, 0), world.proposer(2, 5));
    world.acquire(two, &[Y, Z]);
    let prepare = world.start(one);
    if let Some(accept) = world.exchange(one, prepare, &[X, X]) {
        world.exchange(one, accept, &[X, X]);
    }
}

/// A release arrives again after its sender was elected again.
#[test]
fn late_release_does_not_end_a_new_lease() {
    let world = &mut World::new();
    let (one, two) = (world.proposer(1, 0), world.proposer(2, 0));
    world.acquire(one, &[X, Y]);
    let release = world.proposers[one].resign().send.unwrap();
    world.deliver(X, release);
    world.acquire(one, &[X, Z]);
    assert_eq!(world.holders(), [one]);
    world.deliver(X, release);
    world.deliver(Y, release);
    world.start(two);
    world.start(two);
    world.acquire(two, &[X, Y]);
}
