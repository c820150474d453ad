//! A node with a proposer. It campaigns, renews, writes to the resource, and sometimes resigns.

use std::time::Duration;

use crate::coordination::protocol::{
    Ballot, Due, Event, Message, Prepare, Proposer, Reply, Step, Tenure,
};
use crate::coordination::{
    Abandoned, FencingToken, Incarnation, Members, Moment, NodeId, Owner, Timing, TokenRecord,
};
use crate::test_util::simulator::{Birth, Context, Input};

use super::member::{Member, NodeMessage, Report, percent_chance, random_duration};
use super::settings::{Broken, PlannedEnd, Settings, TTL};

pub(super) struct Candidate {
    pub(super) proposer: Proposer,
    tenure: Option<Tenure>,
    timing: Timing,
    acceptors: usize,
    resource: Option<usize>,
    retries_eagerly: bool,
    /// Sends a shorter ttl than it uses.
    understates_ttl: bool,
    planned_end: PlannedEnd,
    /// The attempts that may still get the lease, with their start times.
    attempts: [Option<(Ballot, Moment)>; 2],
    waiting: Option<Waiting>,
    /// Requests the lease without the prepare phase after a release hint.
    skips_prepare: bool,
    starts_at: Option<Moment>,
    resigns_at: Option<Moment>,
    crashes_at: Option<Moment>,
    writes_at: Option<Moment>,
    pub(super) reports: Vec<Report>,
}

/// A wait for the release of the lease.
struct Waiting {
    /// The attempt that the lease has blocked.
    ballot: Ballot,
    since: Moment,
    /// The acceptors that reported the lease as free, as bits.
    free_votes: u64,
}

impl Candidate {
    pub(super) fn new(settings: &Settings, members: &Members, birth: &Birth<TokenRecord>) -> Self {
        let number = birth.node() - settings.acceptors;
        let me = Owner {
            node: NodeId(u32::try_from(number).unwrap()),
            incarnation: Incarnation(u128::from(birth.random())),
        };
        let timing = settings.timing(settings.proposer_ttl(number));
        let wait = Duration::from_nanos(birth.random() % 500_000_000);
        Self {
            proposer: Proposer::new(me, members.clone(), timing),
            tenure: None,
            timing,
            acceptors: settings.acceptors,
            resource: settings
                .has_gate
                .then_some(settings.acceptors + settings.proposers),
            retries_eagerly: settings.retries_eagerly,
            understates_ttl: settings.broken == Broken::UnderstatedTtl,
            planned_end: settings.planned_end,
            attempts: [None; 2],
            waiting: None,
            skips_prepare: settings.skips_prepare,
            starts_at: Some(Moment::from_origin(birth.now()).after(wait)),
            resigns_at: None,
            crashes_at: None,
            writes_at: None,
            reports: Vec::new(),
        }
    }

    pub(super) fn wakes(&self) -> Option<Moment> {
        let tenure = self.tenure.as_ref().and_then(Tenure::wakes);
        let own = [
            self.starts_at,
            self.resigns_at,
            self.crashes_at,
            self.writes_at,
        ];
        let others = [self.proposer.wakes(), tenure];
        own.into_iter().chain(others).flatten().min()
    }

    pub(super) fn handle(&mut self, input: Input<NodeMessage>, cx: &mut Context<'_, Member>) {
        self.reports.clear();
        let now = Moment::from_origin(cx.now());
        let token_before = self.proposer.grant(now).map(|grant| grant.token);
        match input {
            Input::Message { message, .. } => match message {
                NodeMessage::Reply(reply) => {
                    let step = self.proposer.handle(reply, now);
                    self.apply_step(step, token_before, now, cx);
                }
                NodeMessage::Freed(reply) => self.handle_release_hint(reply, token_before, now, cx),
                NodeMessage::Sealed(token) if token_before == Some(token) => {
                    self.writes_at = Some(now);
                }
                _ => {}
            },
            Input::Wake => self.wake(token_before, now, cx),
        }
        // I8: checked against the times recorded here, and not against the proposer's own state.
        if let Some(grant) = self.proposer.grant(now) {
            let ballot = self.proposer.held_ballot();
            let attempt = self
                .attempts
                .iter()
                .flatten()
                .find(|attempt| Some(attempt.0) == ballot);
            let ends = attempt.map(|attempt| attempt.1.after(self.timing.ttl()));
            let is_usable = ends.is_some_and(|ends| now < ends.before(self.timing.margin()));
            if !is_usable || ends != Some(grant.ends) {
                self.reports.push(Report::UsedOutsideLease(grant.token));
            }
        }
    }

    /// Returns true if its wait requests have arrived, and its next attempt is not due soon.
    pub(super) fn is_waiting(&self, now: Moment) -> bool {
        let since = self.waiting.as_ref().map(|waiting| waiting.since);
        let next_attempt = self.starts_at.unwrap_or(now);
        since.is_some_and(|since| since.after(TTL / 50) <= now)
            && next_attempt > now.after(TTL / 50)
    }

    fn wake(
        &mut self,
        token_before: Option<FencingToken>,
        now: Moment,
        cx: &mut Context<'_, Member>,
    ) {
        let is_due = |at: Option<Moment>| at.is_some_and(|at| at <= now);
        let jitter = cx.random();
        if is_due(self.crashes_at) {
            return cx.crash();
        }
        if is_due(self.resigns_at) {
            self.end_term();
            let step = self.proposer.resign();
            // Also if the lease had ended before and there was nothing to release.
            let wait = match self.planned_end {
                PlannedEnd::ResigningLate => TTL,
                _ => random_duration(cx, TTL / 4),
            };
            self.starts_at = Some(now.after(wait));
            return self.apply_step(step, token_before, now, cx);
        }
        if is_due(self.writes_at) {
            self.write(token_before, now, cx);
        }
        if is_due(self.starts_at) {
            self.starts_at = None;
            if self.proposer.wakes().is_none() && self.tenure.is_none() {
                let skips_prepare = self.retries_eagerly && percent_chance(cx, 30);
                return self.start(skips_prepare, token_before, now, cx);
            }
        }
        match self
            .tenure
            .as_mut()
            .and_then(|tenure| tenure.due(now, jitter))
        {
            Some(Due::Renew) => self.start(false, token_before, now, cx),
            Some(Due::Expiring) => {
                self.writes_at = None;
                if percent_chance(cx, 50) {
                    self.resigns_at = Some(now.after(random_duration(cx, TTL / 20)));
                }
            }
            Some(Due::Ended) => {
                self.end_term();
                self.starts_at = Some(now.after(random_duration(cx, TTL / 4)));
            }
            Some(Due::AtRisk) | None => {
                let step = self.proposer.tick(now, jitter);
                self.apply_step(step, token_before, now, cx);
            }
        }
    }

    /// Handles a release hint. With hints from a majority, it starts an attempt.
    fn handle_release_hint(
        &mut self,
        reply: Reply,
        token_before: Option<FencingToken>,
        now: Moment,
        cx: &mut Context<'_, Member>,
    ) {
        let (ballot, from) = match reply {
            Reply::Promise(promise) => (promise.ballot, promise.from),
            Reply::Nack(nack) => (nack.ballot, nack.from),
            Reply::Accepted(_) => return,
        };
        let step = self.proposer.handle(reply, now);
        self.apply_step(step, token_before, now, cx);
        let waiting = self.waiting.as_mut();
        let Some(waiting) = waiting.filter(|waiting| waiting.ballot == ballot) else {
            return;
        };
        waiting.free_votes |= 1 << from.0;
        if usize::try_from(waiting.free_votes.count_ones()).unwrap() <= self.acceptors / 2 {
            return;
        }
        self.waiting = None;
        if self.proposer.wakes().is_none() && self.tenure.is_none() {
            self.starts_at = None;
            self.start(self.skips_prepare, token_before, now, cx);
        }
    }

    fn end_term(&mut self) {
        self.tenure = None;
        self.resigns_at = None;
        self.writes_at = None;
    }

    fn start(
        &mut self,
        skips_prepare: bool,
        token_before: Option<FencingToken>,
        now: Moment,
        cx: &mut Context<'_, Member>,
    ) {
        self.waiting = None;
        let step = if skips_prepare {
            self.proposer.seize(now, cx.random())
        } else {
            self.proposer.start(now, cx.random())
        };
        let ballot = match step.send {
            Some(Message::Prepare(prepare)) => Some(prepare.ballot),
            Some(Message::Accept(accept)) => Some(accept.ballot),
            Some(Message::Release(_)) | None => None,
        };
        if let Some(ballot) = ballot {
            let held = self.proposer.held_ballot();
            let kept = self
                .attempts
                .iter()
                .flatten()
                .find(|attempt| Some(attempt.0) == held);
            self.attempts = [kept.copied(), Some((ballot, now))];
        }
        self.apply_step(step, token_before, now, cx);
    }

    fn apply_step(
        &mut self,
        step: Step,
        token_before: Option<FencingToken>,
        now: Moment,
        cx: &mut Context<'_, Member>,
    ) {
        if let Some(mut message) = step.send {
            if let (Message::Accept(accept), true) = (&mut message, self.understates_ttl) {
                accept.ttl = accept.ttl.min(TTL);
            }
            for to in 0..self.acceptors {
                cx.send(to, NodeMessage::Request(message));
            }
        }
        let Some(event) = step.event else {
            return;
        };
        let held = self.proposer.held_ballot();
        let attempt = self
            .attempts
            .iter()
            .flatten()
            .find(|attempt| Some(attempt.0) == held);
        let attempt = attempt.copied();
        self.reports.push(Report::Changed {
            event,
            token_before,
            attempt,
        });
        match event {
            Event::Elected(grant) => {
                self.tenure = Some(Tenure::new(self.timing, grant, cx.random()));
                self.starts_at = None;
                let soon = now.after(TTL + random_duration(cx, 2 * TTL));
                match self.planned_end {
                    PlannedEnd::Never => {}
                    PlannedEnd::ResigningWithin(limit) => {
                        self.resigns_at = Some(now.after(random_duration(cx, limit)));
                    }
                    PlannedEnd::ResigningLate => self.resigns_at = Some(soon),
                    PlannedEnd::Crashing => self.crashes_at = Some(soon),
                }
                if let Some(resource) = self.resource {
                    cx.send(resource, NodeMessage::Seal(grant.token));
                }
            }
            Event::Renewed(grant) => {
                let tenure = self.tenure.as_mut().unwrap();
                assert!(tenure.renew(grant, now, cx.random()), "{grant:?}");
            }
            Event::Abandoned { retry, why } if self.tenure.is_none() => {
                if let (Abandoned::Taken { .. }, Some((ballot, _))) = (why, self.attempts[1]) {
                    self.waiting = Some(Waiting {
                        ballot,
                        since: now,
                        free_votes: 0,
                    });
                    for to in 0..self.acceptors {
                        cx.send(to, NodeMessage::Wait(Prepare { ballot }));
                    }
                }
                let is_eager = self.retries_eagerly && percent_chance(cx, 80);
                let wait = if is_eager {
                    random_duration(cx, TTL / 100)
                } else {
                    retry
                };
                self.starts_at = Some(now.after(wait));
            }
            Event::Resigned(_) | Event::Abandoned { .. } => {}
        }
    }

    /// Sends a write only while the lease is usable. The network may delay the write for any time.
    fn write(
        &mut self,
        token_before: Option<FencingToken>,
        now: Moment,
        cx: &mut Context<'_, Member>,
    ) {
        self.writes_at = None;
        if let (Some(token), Some(resource)) = (token_before, self.resource) {
            cx.send(resource, NodeMessage::Write(token));
            self.writes_at = Some(now.after(random_duration(cx, TTL / 5)));
        }
    }
}
