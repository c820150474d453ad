//! The proposer's decisions.
//!
//! - I1: the end of a lease is fixed before the first message that requests it. At or after that
//!   time the lease is not used. Every handler checks the time and does not rely on timers.
//! - I2: an incarnation requests a token only once, except to renew the term that has this token.
//! - I3: a renewal keeps the token, and succeeds only while the current lease is usable. After
//!   that, the next lease starts a new term.
//! - I4: a phase succeeds when a majority of different members agree. Replies from non-members and
//!   duplicate replies do not count.
//! - I5: the lease is no longer held when its release is sent. A release covers every grant to any
//!   attempt before it. It is sent only when none of these grants is needed.
//! - I6: rejections and other hints change the time, the ballot and the token of the next request.
//!   They never change the lease that is held.
//! - I7: a candidate gives up if its resend timer fires without a majority, and one acceptor has
//!   permanently rejected the attempt. It releases its grants and starts again. This resolves split
//!   votes while the deciding acceptors are down.

use std::time::Duration;

use crate::coordination::members::Votes;
use crate::coordination::protocol::{
    Accepted, Ballot, Live, Message, Nack, Promise, Release, Reply,
};
use crate::coordination::timing::{divide, random_part};
use crate::coordination::{FencingToken, Members, Moment, Owner, Timing};

use super::attempt::{Attempt, HeldLease, Phase};
use super::event::{Abandoned, Event, Grant, Step};

/// The highest ballot counter that a proposer accepts from an acceptor. No proposer can reach it by
/// counting, so a higher value is an error. Without this limit, one wrong message could use up all
/// ballots of this process.
pub(super) const MAX_COUNTER: u64 = u64::MAX / 2;

/// Requests the lease of one resource for one incarnation. It has no clock and does no I/O.
///
/// The caller decides when to start an attempt. Use [`Tenure`](crate::coordination::protocol::Tenure) to
/// schedule renewals. Every `jitter` is 64 uniform random bits.
///
/// ```
/// use mainstay::coordination::protocol::{Acceptor, Answer, Event, Proposer};
/// use mainstay::coordination::{
///     AcceptorId, Incarnation, Members, MembersConfig, Moment, NodeId, Owner, Timing,
///     TimingConfig,
/// };
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let timing = Timing::new(TimingConfig::default())?;
/// let ids = [AcceptorId(1), AcceptorId(2), AcceptorId(3)];
/// let me = Owner { node: NodeId(1), incarnation: Incarnation(0x5eed) };
/// let mut proposer = Proposer::new(me, Members::new(MembersConfig::new(ids))?, timing);
/// let mut acceptors = ids.map(|id| Acceptor::embedded(id, &timing, None));
///
/// let now = Moment::ORIGIN;
/// let mut send = proposer.start(now, 7).send;
/// let mut elected = None;
/// while let Some(message) = send.take() {
///     for acceptor in &mut acceptors {
///         let reply = match acceptor.handle(message, now) {
///             Answer::Silence => continue,
///             Answer::Reply(reply) => reply,
///             Answer::Write(write) => write.written(), // once `write.record()` is on disk
///         };
///         let step = proposer.handle(reply, now);
///         send = step.send.or(send);
///         elected = step.event.or(elected);
///     }
/// }
/// assert!(matches!(elected, Some(Event::Elected(_))));
/// assert!(proposer.grant(now).is_some());
/// assert!(proposer.grant(now.after(timing.ttl())).is_none()); // the lease was not renewed
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[cfg_attr(test, derive(Clone))]
pub struct Proposer {
    pub(super) me: Owner,
    pub(super) members: Members,
    pub(super) timing: Timing,
    /// The highest counter of its own ballots and of the ballots that acceptors have reported.
    pub(super) counter: u64,
    /// The highest token that this proposer has requested or that acceptors have reported.
    pub(super) floor: Option<FencingToken>,
    pub(super) failures: u32,
    pub(super) attempt: Option<Attempt>,
    pub(super) held: Option<HeldLease>,
    /// When the attempt sends its message again.
    resend_at: Moment,
}

impl Proposer {
    /// Creates a proposer without a lease. `me` identifies this start of the node: use a new random
    /// incarnation each time.
    pub const fn new(me: Owner, members: Members, timing: Timing) -> Self {
        Self {
            me,
            members,
            timing,
            counter: 0,
            floor: None,
            failures: 0,
            attempt: None,
            held: None,
            resend_at: Moment::ORIGIN,
        }
    }

    /// The owner that this proposer requests the lease for.
    pub const fn owner(&self) -> Owner {
        self.me
    }

    /// Makes the next new term use a token above `high`. Call this if the resource has seen a
    /// higher token than the acceptors, because their disks were lost or restored.
    pub fn raise_floor(&mut self, high: FencingToken) {
        self.floor = self.floor.max(Some(high));
    }

    /// Makes the next attempt use a higher ballot than `promised`. Like a rejection, this is only a
    /// hint.
    pub(in crate::coordination) fn outrank(&mut self, promised: Ballot) {
        if promised.counter <= MAX_COUNTER {
            self.counter = self.counter.max(promised.counter);
        }
    }

    /// Returns the lease if it is usable at `now`.
    pub fn grant(&self, now: Moment) -> Option<Grant> {
        let grant = self.held?.grant(&self.timing);
        (now < grant.usable_until).then_some(grant)
    }

    /// Returns the end of the lease. This is later than the time until which the lease is usable.
    pub fn held_until(&self) -> Option<Moment> {
        self.held.map(|held| held.ends)
    }

    /// Returns when to call [`tick`](Self::tick) if no message arrives before. `None` between
    /// attempts.
    pub fn wakes(&self) -> Option<Moment> {
        self.attempt
            .map(|attempt| self.deadline(&attempt).min(self.resend_at))
    }

    /// Starts an attempt, and replaces a running one. It renews the lease if one is held, and
    /// otherwise tries to be elected.
    pub fn start(&mut self, now: Moment, jitter: u64) -> Step {
        match self.begin(now, jitter) {
            Ok(attempt) => Step::send(attempt.message(self.timing.ttl())),
            Err(step) => step,
        }
    }

    /// Starts an attempt that requests the lease directly, without the prepare phase. This takes
    /// one round trip instead of two.
    ///
    /// Use it after a hint that the lease was released. If the hint was wrong, the acceptors reject
    /// the attempt, and their replies improve the next one. While the lease is held, this is the
    /// same as [`start`](Self::start).
    pub fn seize(&mut self, now: Moment, jitter: u64) -> Step {
        match self.begin(now, jitter) {
            Ok(attempt) if attempt.base.is_none() => self.request_lease(attempt, None),
            Ok(attempt) => Step::send(attempt.message(self.timing.ttl())),
            Err(step) => step,
        }
    }

    /// Creates an attempt in its prepare phase, or returns the step that explains why it cannot
    /// start.
    #[expect(clippy::result_large_err, reason = "the caller unpacks it immediately")]
    fn begin(&mut self, now: Moment, jitter: u64) -> Result<Attempt, Step> {
        self.drop_expired_lease(now);
        if let Some(held) = self
            .held
            .filter(|held| now >= held.usable_until(&self.timing))
        {
            return Err(Step::event(Event::Abandoned {
                why: Abandoned::Expiring,
                retry: held.ends.since(now),
            }));
        }
        let Some(counter) = self.counter.checked_add(1) else {
            return Err(self.abandon(Abandoned::Exhausted, jitter));
        };
        self.counter = counter;
        self.resend_at = now.after(self.timing.retry_interval(jitter));
        let attempt = Attempt {
            ballot: Ballot {
                counter,
                owner: self.me,
            },
            // I1.
            ends: now.after(self.timing.ttl()),
            base: self.held.map(|held| held.ballot),
            votes: Votes::default(),
            rejections: Votes::default(),
            has_permanent_nack: false,
            blocking_lease: None,
            jitter,
            phase: Phase::Prepare { high: None },
        };
        self.attempt = Some(attempt);
        Ok(attempt)
    }

    /// Handles a reply that arrived at `now`.
    pub fn handle(&mut self, reply: Reply, now: Moment) -> Step {
        if let Reply::Nack(nack) = reply {
            self.apply_nack_hints(nack);
        }
        self.drop_expired_lease(now);
        let ballot = match reply {
            Reply::Promise(Promise { ballot, .. })
            | Reply::Accepted(Accepted { ballot, .. })
            | Reply::Nack(Nack { ballot, .. }) => ballot,
        };
        let Some(attempt) = self.attempt.filter(|attempt| attempt.ballot == ballot) else {
            // The reply belongs to an earlier attempt.
            return Step::NONE;
        };
        if let Some(why) = self.expiry_reason(&attempt, now) {
            return self.abandon(why, attempt.jitter);
        }
        match (reply, attempt.phase) {
            (Reply::Promise(promise), Phase::Prepare { high }) => {
                self.promise(attempt, promise, high)
            }
            (Reply::Accepted(accepted), Phase::Accept { token }) => {
                self.accepted(attempt, accepted, token, now)
            }
            (Reply::Nack(nack), _) => self.nack(attempt, nack),
            // A late or duplicate reply: this phase already has its majority.
            (Reply::Promise(_), Phase::Accept { .. })
            | (Reply::Accepted(_), Phase::Prepare { .. }) => Step::NONE,
        }
    }

    /// Handles the passage of time: sends the message again, or gives up.
    pub fn tick(&mut self, now: Moment, jitter: u64) -> Step {
        self.drop_expired_lease(now);
        let Some(attempt) = self.attempt else {
            return Step::NONE;
        };
        if let Some(why) = self.expiry_reason(&attempt, now) {
            return self.abandon(why, jitter);
        }
        if now < self.resend_at {
            return Step::NONE;
        }
        // I7.
        if attempt.has_permanent_nack && attempt.base.is_none() {
            return self.abandon(attempt.failure(), jitter);
        }
        self.resend_at = now.after(self.timing.retry_interval(jitter));
        Step::send(attempt.message(self.timing.ttl()))
    }

    /// Releases the lease and ends the running attempt. Stop all work that depends on the lease
    /// before you call this.
    pub fn resign(&mut self) -> Step {
        let attempt = self.attempt.take();
        // I5.
        let held = self.held.take();
        // The ballot of the release is at least as high as that of every attempt of this owner.
        // This includes abandoned renewals that some acceptors granted.
        let ballot = Ballot {
            counter: self.counter,
            owner: self.me,
        };
        let is_release = attempt.is_some() || held.is_some();
        Step {
            send: is_release.then_some(Message::Release(Release { ballot })),
            event: held.map(|held| Event::Resigned(held.token)),
        }
    }

    fn promise(
        &mut self,
        mut attempt: Attempt,
        promise: Promise,
        high: Option<FencingToken>,
    ) -> Step {
        let Promise { from, live, .. } = promise;
        let high = high.max(promise.high);
        attempt.phase = Phase::Prepare { high };
        match live {
            Some(live) if !self.may_replace(live) => {
                attempt.rejections.add(&self.members, from);
                attempt.record_blocking_lease(live);
            }
            _ => {
                attempt.votes.add(&self.members, from);
                attempt.rejections.remove(&self.members, from);
            }
        }
        self.attempt = Some(attempt);
        if attempt.rejections.blocks_quorum(&self.members) {
            return self.abandon(attempt.failure(), attempt.jitter);
        }
        if !attempt.votes.is_quorum(&self.members) {
            return Step::NONE;
        }
        self.request_lease(attempt, high)
    }

    /// Requests the lease. `high` is the highest token that the promising acceptors have accepted.
    fn request_lease(&mut self, mut attempt: Attempt, high: Option<FencingToken>) -> Step {
        let Some(token) = self.token(high) else {
            return self.abandon(Abandoned::Exhausted, attempt.jitter);
        };
        // I2: record the token before it is sent, so that no later attempt requests it again.
        self.floor = self.floor.max(Some(token));
        attempt.phase = Phase::Accept { token };
        attempt.votes = Votes::default();
        attempt.rejections = Votes::default();
        self.attempt = Some(attempt);
        Step::send(attempt.message(self.timing.ttl()))
    }

    fn accepted(
        &mut self,
        mut attempt: Attempt,
        accepted: Accepted,
        token: FencingToken,
        now: Moment,
    ) -> Step {
        attempt.votes.add(&self.members, accepted.from);
        self.attempt = Some(attempt);
        if !attempt.votes.is_quorum(&self.members) {
            return Step::NONE;
        }
        let held = HeldLease {
            ballot: attempt.ballot,
            token,
            ends: attempt.ends,
        };
        if now >= held.usable_until(&self.timing) {
            // Too late to use the lease. I3: nor may it count as a renewal.
            return self.abandon(Abandoned::TimedOut, attempt.jitter);
        }
        // I3: the lease to renew is still held. Otherwise `expiry_reason` would have ended the
        // attempt.
        debug_assert_eq!(attempt.base, self.held.map(|held| held.ballot), "I3");
        self.attempt = None;
        self.failures = 0;
        let is_renewal = self.held.replace(held).is_some();
        let grant = held.grant(&self.timing);
        Step::event(if is_renewal {
            Event::Renewed(grant)
        } else {
            Event::Elected(grant)
        })
    }

    fn nack(&mut self, mut attempt: Attempt, nack: Nack) -> Step {
        if !self.members.ids().contains(&nack.from) {
            return Step::NONE;
        }
        attempt.rejections.add(&self.members, nack.from);
        attempt.has_permanent_nack |= attempt.is_permanent(nack);
        if let Some(live) = nack.live.filter(|live| live.ballot.owner() != self.me) {
            attempt.record_blocking_lease(live);
        }
        self.attempt = Some(attempt);
        if attempt.rejections.blocks_quorum(&self.members) {
            return self.abandon(attempt.failure(), attempt.jitter);
        }
        Step::NONE
    }

    /// I6: raises the next ballot and token above those that a rejection reports.
    fn apply_nack_hints(&mut self, nack: Nack) {
        if nack.ballot.owner() != self.me || !self.members.ids().contains(&nack.from) {
            return;
        }
        if let Some(promised) = nack.promised {
            self.outrank(promised);
        }
        self.floor = self.floor.max(nack.high);
    }

    /// Returns true if a lease that an acceptor reports does not block the running attempt.
    ///
    /// This is the case only if the attempt is a renewal and the lease has the same owner. It is
    /// then the lease to renew, or an earlier renewal that only some acceptors granted. In any
    /// other case the result of the earlier attempt is unknown, so its lease blocks this one.
    pub(in crate::coordination) fn may_replace(&self, live: Live) -> bool {
        let is_renewal = self.attempt.is_some_and(|attempt| attempt.base.is_some());
        live.ballot.owner() == self.me && is_renewal
    }

    /// I2, I3: returns the current token for a renewal, and otherwise one above all tokens seen.
    fn token(&self, high: Option<FencingToken>) -> Option<FencingToken> {
        if let Some(held) = self.held {
            return Some(held.token);
        }
        high.max(self.floor)
            .map_or(Some(FencingToken::FIRST), FencingToken::next)
    }

    /// I1: drops the lease once its time is over.
    fn drop_expired_lease(&mut self, now: Moment) {
        self.held = self.held.filter(|held| now < held.ends);
    }

    /// The time until which the attempt can succeed.
    fn deadline(&self, attempt: &Attempt) -> Moment {
        match self.held {
            Some(held) => held.usable_until(&self.timing).min(attempt.ends),
            None => attempt.ends,
        }
    }

    /// I1, I3: returns the reason if the attempt can no longer succeed at `now`.
    fn expiry_reason(&self, attempt: &Attempt, now: Moment) -> Option<Abandoned> {
        let is_usable = self
            .held
            .is_some_and(|held| now < held.usable_until(&self.timing));
        if attempt.base.is_some() && !is_usable {
            return Some(Abandoned::Expiring);
        }
        (now >= attempt.ends).then_some(Abandoned::TimedOut)
    }

    fn abandon(&mut self, why: Abandoned, jitter: u64) -> Step {
        let attempt = self.attempt.take();
        if let Some(Phase::Prepare { high }) = attempt.map(|attempt| attempt.phase) {
            self.floor = self.floor.max(high);
        }
        self.failures = match why {
            // The lease has an owner now, so the backoff starts again.
            Abandoned::Taken { .. } => 1,
            _ => self.failures.saturating_add(1),
        };
        // The remaining time is a hint from an acceptor. It is limited to the longest time that a
        // lease can last.
        let blocking_lease = attempt.and_then(|attempt| attempt.blocking_lease);
        let blocking_lease = blocking_lease.map_or(Duration::ZERO, |live| {
            live.remaining.min(self.timing.held())
        });
        let retry = blocking_lease.saturating_add(random_part(self.backoff(), jitter));
        // I5: a lease that only some acceptors granted is useless, so it is released. While this
        //     proposer holds the lease, their grants may protect it and must stay.
        let granted = attempt
            .filter(|attempt| self.held.is_none() && matches!(attempt.phase, Phase::Accept { .. }));
        Step {
            send: granted.map(|Attempt { ballot, .. }| Message::Release(Release { ballot })),
            event: Some(Event::Abandoned { why, retry }),
        }
    }

    /// Returns the longest wait after the current number of failures. Full jitter picks a time
    /// below it.
    fn backoff(&self) -> Duration {
        let doublings = self.failures.min(5);
        let longest = divide(self.timing.ttl(), 20).saturating_mul(1 << doublings);
        longest.min(divide(self.timing.ttl(), 2))
    }
}

#[cfg(test)]
mod key_tests;
#[cfg(test)]
pub(in crate::coordination) use key_tests::{ProposerKey, ReplyKind};
