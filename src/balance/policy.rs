//! Decides where a call goes. The module `ejection` decides which endpoints are ejected.
//!
//! # Invariants
//! - I1: if there is an endpoint, every call gets one.
//! - I2: at most half of the last tier is ejected.
//! - I3: an ejected endpoint gets only first attempts, as probes, and only once a probe is due.
//! - I4: a call avoids the endpoints that it has tried while another one is serving.
//! - I5: the result of a call from before an ejection changes only the load.
//! - I6: a first attempt without a key reads a fixed number of endpoints while none changes state.
//! - I7: every ejection ends while calls succeed: by a probe, or because its tier is unused.
//! - I8: an endpoint that is not ready gets no call while the ready ones can serve all calls.
//!
//! I3 and I6 do not apply to a call that tests an avoided endpoint; see the module `recheck`.
//!
//! They also do not apply in overload: if the best endpoint of the last tier is full, the call goes
//! to a random one.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use crate::context::Tried;
use crate::time::{self, Instant};

use super::BalanceConfig;
use super::checked::Out;
use super::choice::{Candidates, Dice};
use super::hold::Hold;
use super::member::{Listing, Member, Moment, State};
use super::tier::Tier;

/// The time between two steps of a slow start.
const RAMP_STEP: Duration = Duration::from_millis(100);

/// An attempt that needs an endpoint.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    /// The hash of its key.
    pub(super) key: Option<u64>,
    pub(super) tried: Tried,
    /// Random bits.
    pub(super) seed: u64,
}

/// The endpoint of an attempt. It must be returned to [`Policy::finish`] once.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket {
    /// The position of the endpoint in the list at that time.
    pub(super) index: usize,
    pub(super) id: u32,
    pub(super) epoch: u32,
    pub(super) key: Option<u64>,
    /// The calls that were in flight on this endpoint when the attempt began.
    pub(super) ahead: u32,
    pub(super) began: Instant,
    /// True for a retry or a hedge.
    pub(super) is_retry: bool,
    /// True if the call tests an avoided endpoint.
    pub(super) is_test: bool,
    /// The id of the call's first endpoint, if this is the call's first retry in the last tier.
    pub(super) suspect: Option<u32>,
    /// True if `failover_on` lists any status.
    pub(super) may_move: bool,
}

impl Ticket {
    pub(super) fn elapsed(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.began)
    }
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Policy {
    pub(super) config: BalanceConfig,
    pub(super) members: Vec<Member>,
    /// Indexed by tier number. A tier may be empty.
    pub(super) tiers: Vec<Tier>,
    /// The tier that takes all calls that reach it: the last one that is not down.
    pub(super) last: u8,
    /// The number of first attempts so far.
    pub(super) calls: u64,
    /// All attempts so far, divided by the number of endpoints.
    rounds: f64,
    latest_id: u32,
    /// The time of the next step of a slow start.
    step_at: Option<Instant>,
    /// `Some` if an endpoint may have been ejected or restored. The reader resets it.
    pub(super) changed_at: Option<Instant>,
    /// Set when a call finds no other call in flight. The next success clears it.
    pub(super) may_be_burst: bool,
    pub(super) hold: Option<Hold>,
    /// Calls do not wait for another test of the checks before this instant.
    pub(super) next_hold: Option<Instant>,
    /// True if a serving endpoint has failed, and no avoided endpoint was tested since.
    pub(super) has_new_failure: bool,
    /// True while active checks run.
    pub(super) is_checked: bool,
    /// True while all endpoints fail their checks.
    pub(super) ignores_checks: bool,
    pub(super) out: Out,
}

impl Policy {
    pub(super) fn new(config: BalanceConfig) -> Self {
        Self {
            config,
            members: Vec::new(),
            tiers: Vec::new(),
            last: 0,
            calls: 0,
            rounds: 0.0,
            latest_id: Tried::first_id(),
            step_at: None,
            changed_at: None,
            may_be_burst: false,
            hold: None,
            next_hold: None,
            has_new_failure: false,
            is_checked: false,
            ignores_checks: false,
            out: Out::default(),
        }
    }

    pub(super) const fn moment(&self, at: Instant) -> Moment {
        Moment {
            at,
            rounds: self.rounds,
        }
    }

    /// Returns the position of an endpoint, which is probably `hint`.
    pub(super) fn find(&self, id: u32, hint: usize) -> Option<usize> {
        match self.members.get(hint) {
            Some(member) if member.id == id => Some(hint),
            _ => self.members.iter().position(|member| member.id == id),
        }
    }

    /// Returns the mean latency of a tier, in seconds.
    pub(super) fn latency(&self, tier: u8) -> f64 {
        let tier = self.tiers.get(usize::from(tier));
        tier.map_or(0.0, |tier| tier.latency)
    }

    pub(super) fn reconfigure(&mut self, config: BalanceConfig, now: Instant) {
        self.config = config;
        self.weigh();
        self.update(now);
    }

    /// Replaces the endpoints. Those with a known name keep their state.
    pub(super) fn replace(&mut self, listings: Vec<Listing>, now: Instant) {
        let named = |member: Member| (Arc::clone(&member.listing.name), member);
        let mut known: HashMap<_, _> = self.members.drain(..).map(named).collect();
        let state = match known.len() {
            0 => State::Serving,
            _ => State::Added(now),
        };
        for listing in listings {
            let mut member = known.remove(&listing.name).unwrap_or_else(|| {
                self.latest_id = self.latest_id.wrapping_add(1).max(1);
                Member::new(self.latest_id, listing.clone(), state, self.moment(now))
            });
            member.listing = listing;
            self.members.push(member);
        }
        let highest = self.members.iter().map(|member| member.listing.tier).max();
        let tiers = usize::from(highest.unwrap_or(0)).saturating_add(1);
        self.tiers.resize_with(tiers, Tier::default);
        self.weigh();
        self.update(now);
    }

    fn weigh(&mut self) {
        for member in &mut self.members {
            member.weight = self.config.weight_of(&member.listing);
        }
        if self.members.iter().all(|member| member.weight == 0) {
            for member in &mut self.members {
                member.weight = 1;
            }
        }
    }

    /// Resets the tiers that are unused. They get no probes, so nothing else would end their
    /// ejections (I7).
    pub(super) fn expire(&mut self, now: Instant) {
        let (moment, mut has_expired) = (self.moment(now), false);
        for (number, tier) in (0..).zip(&mut self.tiers) {
            if tier.is_stale(self.config.max_ejection, self.calls, now) {
                *tier = Tier::default();
                tier.reach(self.calls, now);
                let is_own = |member: &&mut Member| member.listing.tier == number;
                for member in self.members.iter_mut().filter(is_own) {
                    let state = Some(member.state).filter(|_| !member.is_ejected());
                    member.forget(state.unwrap_or(State::Serving), moment);
                }
                has_expired = true;
            }
        }
        if has_expired {
            self.update(now);
        }
    }

    /// Derives the tiers from the states of the endpoints.
    pub(super) fn update(&mut self, now: Instant) {
        self.apply_checks();
        for member in &mut self.members {
            member.advance(self.config.slow_start, now);
        }
        let is_starting = self.members.iter().any(|member| member.ramp < 1.0);
        self.step_at = time::after(now, RAMP_STEP).filter(|_| is_starting);
        for (number, tier) in (0..).zip(&mut self.tiers) {
            tier.update(number, &self.members);
        }
        // Calls do not leave a tier for one that is down. Retries still reach it.
        let in_use = (0..).zip(&self.tiers).filter(|(_, tier)| tier.size > 0);
        let last = in_use.max_by_key(|(_, tier)| !tier.is_down(self.config.eject_after));
        self.last = last.map_or(0, |(number, _)| number);
        self.changed_at = Some(now);
        self.restore_excess(now);
    }

    /// Ends ejections that exceed half of the last tier (I2), after the list or the last tier has
    /// changed.
    fn restore_excess(&mut self, now: Instant) {
        let mut has_restored = false;
        for (number, tier) in (0..).zip(&self.tiers).skip(self.last.into()) {
            let is_out = |member: &&mut Member| {
                member.listing.tier == number && member.is_in_use() && member.is_ejected()
            };
            let mut ejected: Vec<_> = self.members.iter_mut().filter(is_out).collect();
            ejected.sort_by_key(|member| member.probe_at());
            for (_, member) in (tier.size / 2..tier.ejected).zip(ejected) {
                member.restore(now);
                has_restored = true;
            }
        }
        if has_restored {
            self.update(now);
        }
    }

    /// Chooses the endpoint of an attempt. Returns `None` if there are no endpoints yet.
    pub(super) fn pick(&mut self, wanted: &Wanted, now: Instant) -> Option<Ticket> {
        self.expire(now);
        self.may_be_burst |= self.tiers.iter().all(|tier| tier.in_flight == 0);
        if self.step_at.is_some_and(|step| step <= now) {
            self.update(now);
        }
        // A key also decides on the tier, so that its calls stay together.
        let mut dice = Dice::new(wanted.key.unwrap_or(wanted.seed));
        let is_tried = |member: &Member| wanted.tried.contains(member.id);
        let is_retry = !wanted.tried.is_empty() && self.members.iter().any(is_tried);
        let index = if is_retry {
            self.pick_another(wanted, &mut dice, now)?
        } else {
            self.pick_first(wanted, &mut dice, now)?
        };
        // The result of a test counts, even if the attempt is a retry.
        let tested = self.choose_test(index, wanted.tried, now);
        let is_retry = is_retry && tested.is_none();
        let index = tested.unwrap_or(index);
        let number = self.members.get(index)?.listing.tier;
        let is_near = |member: &Member| member.listing.tier == number && is_tried(member);
        let arrives = is_retry && number >= self.last && !self.members.iter().any(is_near);
        // Retries do not count. Otherwise those of one burst could make a tier look unused.
        self.calls = self.calls.saturating_add((!is_retry).into());
        self.rounds += 1.0 / f64::from(u32::try_from(self.members.len()).ok()?);
        let member = self.members.get_mut(index)?;
        let tier = self.tiers.get_mut(usize::from(member.listing.tier))?;
        member.in_flight = member.in_flight.saturating_add(1);
        tier.in_flight = tier.in_flight.saturating_add(1);
        let ticket = Ticket {
            index,
            id: member.id,
            epoch: member.epoch,
            key: wanted.key,
            ahead: member.in_flight.saturating_sub(1),
            began: now,
            is_retry,
            is_test: tested.is_some(),
            suspect: wanted.tried.first().filter(|_| arrives),
            may_move: !self.config.failover_on.is_empty(),
        };
        if member.probe_at().is_some_and(|at| at <= now) {
            // A probe that never ends delays the next one only for this long.
            let lease = time::after(now, self.config.max_ejection);
            member.state = State::Ejected(lease.unwrap_or(now));
            tier.space_probes(member.ejections);
            self.update(now);
        }
        self.count_for_hold(ticket.id, now);
        Some(ticket)
    }

    fn pick_first(&mut self, wanted: &Wanted, dice: &mut Dice, now: Instant) -> Option<usize> {
        for number in 0..=self.last {
            let tier = self.tiers.get_mut(usize::from(number))?;
            tier.reach(self.calls, now);
            tier.calls_until_probe = tier.calls_until_probe.saturating_sub(1);
            let due = tier.probe_at.filter(|_| tier.calls_until_probe == 0);
            let stays = number == self.last || dice.chance(tier.share);
            let probe = due.and_then(|due| self.probe(number, wanted.key, due, now));
            if probe.is_some() {
                return probe;
            }
            if stays {
                let tier = self.tiers.get(usize::from(number))?;
                return self.choose(number, &tier.serving, wanted, dice, now);
            }
        }
        None
    }

    /// Returns the ejected endpoint that this call probes. `due` is the time of the tier's next
    /// probe.
    fn probe(&self, tier: u8, key: Option<u64>, due: Instant, now: Instant) -> Option<usize> {
        let overdue = now.checked_duration_since(due)?;
        let is_own = |member: &Member| member.listing.tier == tier && member.is_in_use();
        // A call with a key probes only that key's endpoint, unless the probe is overdue by
        // `max_ejection`.
        let Some(key) = key.filter(|_| overdue < self.config.max_ejection) else {
            let is_first = |member| is_own(member) && member.next_probe() == Some(due);
            return self.members.iter().position(is_first);
        };
        let is_open = |it: &Member| !it.is_ejected() || it.next_probe().is_some_and(|at| at <= now);
        let open = Candidates::of(&self.members, |member| is_own(member) && is_open(member));
        let index = open.first_with_room(&self.members, u32::MAX, key, self.moment(now))?;
        self.members.get(index)?.is_ejected().then_some(index)
    }

    /// Chooses the endpoint of a retry or of a hedge.
    #[cold]
    fn pick_another(&self, wanted: &Wanted, dice: &mut Dice, now: Instant) -> Option<usize> {
        let is_tried = |member: &Member| wanted.tried.contains(member.id);
        let mut options = Vec::new();
        for (number, tier) in (0..).zip(&self.tiers) {
            let is_own = |member: &Member| member.listing.tier == number;
            let tried = self.members.iter().filter(|it| is_own(it) && is_tried(it));
            let stays = tried.count() < 2;
            let fresh = Candidates::of(&self.members, |member| {
                is_own(member) && !member.is_ejected() && !is_tried(member)
            });
            if !tier.serving.is_empty() {
                // The reasons to avoid a tier, with the most important one first.
                let against = (number < wanted.tried.first_tier(), fresh.is_empty(), !stays);
                options.push((against, number, tier, fresh));
            }
        }
        let (_, number, tier, fresh) = options.iter().min_by_key(|(against, ..)| *against)?;
        let among = if fresh.is_empty() {
            &tier.serving
        } else {
            fresh
        };
        self.choose(*number, among, wanted, dice, now)
    }

    fn choose(
        &self,
        number: u8,
        among: &Candidates,
        wanted: &Wanted,
        dice: &mut Dice,
        now: Instant,
    ) -> Option<usize> {
        let in_flight = self.tiers.get(usize::from(number))?.in_flight;
        let best = match wanted.key {
            Some(key) => among.first_with_room(&self.members, in_flight, key, self.moment(now)),
            None => among.better_of_two(&self.members, dice, self.moment(now)),
        }?;
        if number < self.last || !self.members.get(best)?.is_full(now) {
            return Some(best);
        }
        // If the good endpoints still got all calls, their queues would make every call late.
        let untried = Candidates::of(&self.members, |it| {
            let is_spared = it.wants_rest || it.checked.is_awaited;
            it.listing.tier == number && !is_spared && !wanted.tried.contains(it.id)
        });
        untried.any(dice).or(Some(best))
    }

    /// Returns true if an endpoint has failed often enough for an ejection, or is ejected.
    pub(super) fn keeps_failing(&self, index: usize) -> bool {
        self.members.get(index).is_some_and(|member| {
            member.is_ejected() || member.consecutive_failures >= self.config.eject_after
        })
    }

    /// Returns the first tier after this endpoint's tier that has a serving endpoint.
    pub(super) fn tier_after(&self, index: usize) -> Option<u8> {
        let own = self.members.get(index)?.listing.tier;
        let mut tiers = (0..).zip(&self.tiers);
        let next = tiers.find(|(number, tier)| *number > own && !tier.serving.is_empty());
        next.map(|(number, _)| number)
    }

    /// Returns the tier that a call fails over to from this endpoint. That is the next tier with a
    /// serving, untried endpoint, or else the endpoint's own tier if it has one.
    pub(super) fn failover(&self, index: usize, tried: Tried) -> Option<u8> {
        let own = self.members.get(index)?;
        let is_fresh = |it: &&Member| {
            it.is_in_use() && !it.is_ejected() && it.id != own.id && !tried.contains(it.id)
        };
        let tiers = self
            .members
            .iter()
            .filter(is_fresh)
            .map(|it| it.listing.tier);
        let onward = tiers.filter(|tier| *tier >= own.listing.tier);
        onward.min_by_key(|tier| (*tier == own.listing.tier, *tier))
    }
}

#[cfg(test)]
#[path = "policy_tests.rs"]
mod tests;
