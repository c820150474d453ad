//! Checks the invariants of an election after every step, with a view of all nodes.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::time::Duration;

use crate::coordination::protocol::{Ballot, Event};
use crate::coordination::{
    AcceptorId, FencingToken, Grant, Members, MembersConfig, Moment, TokenRecord,
};
use crate::test_util::simulator::{Birth, Cluster, Options, Store, View};

use super::acceptor_node::AcceptorNode;
use super::candidate::Candidate;
use super::member::{Member, Report};
use super::resource::Resource;
use super::settings::{Broken, Settings, TTL};

/// The nodes are in this order: acceptors, proposers, and the resource if there is one.
pub(super) struct Election {
    settings: Settings,
    faults_end: Duration,
    members: Members,
    leader: Option<usize>,
    leader_left_at: Option<Duration>,
    /// The acceptors that granted each ballot, as bits.
    grants: BTreeMap<Ballot, u64>,
    records: Vec<Option<TokenRecord>>,
    /// The acceptors that lost their disk.
    has_lost_disk: Vec<bool>,
    sealed: Option<FencingToken>,
    has_led_after_faults: bool,
    pub(super) stats: Stats,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stats {
    pub(super) terms: u64,
    pub(super) renewals: u64,
    pub(super) resigned: u64,
    pub(super) writes: u64,
    /// Writes of an earlier term that a gate admitted because it was not sealed yet.
    pub(super) late: u64,
    pub(super) rejected: u64,
    pub(super) seals: u64,
    /// The number of runs that were required to elect a leader after their faults had ended.
    pub(super) liveness_checks: u64,
    pub(super) last: Option<FencingToken>,
    /// The time from the first leader's resignation or crash to the next election.
    pub(super) time_without_leader: Option<Duration>,
    /// True if another node was waiting for the release.
    pub(super) had_waiting_node: bool,
}

impl AddAssign for Stats {
    fn add_assign(&mut self, other: Self) {
        self.terms += other.terms;
        self.renewals += other.renewals;
        self.resigned += other.resigned;
        self.writes += other.writes;
        self.late += other.late;
        self.rejected += other.rejected;
        self.seals += other.seals;
        self.liveness_checks += other.liveness_checks;
        self.last = self.last.max(other.last);
    }
}

impl Election {
    pub(super) fn with(settings: Settings, options: &Options) -> Self {
        let ids = (0..settings.acceptors).map(|id| AcceptorId(u32::try_from(id).unwrap()));
        Self {
            settings,
            faults_end: options.faults_end(),
            members: Members::new(MembersConfig::new(ids)).unwrap(),
            leader: None,
            leader_left_at: None,
            grants: BTreeMap::new(),
            records: vec![None; settings.acceptors + settings.proposers + 1],
            has_lost_disk: vec![false; settings.acceptors],
            sealed: None,
            has_led_after_faults: false,
            stats: Stats::default(),
        }
    }

    fn candidates<'v>(
        &self,
        view: &'v View<'_, Member>,
    ) -> impl Iterator<Item = (usize, &'v Candidate)> {
        let nodes = self.settings.acceptors..self.settings.acceptors + self.settings.proposers;
        nodes.filter_map(|node| Some((node, view.machine(node)?.candidate()?)))
    }

    fn report(
        &mut self,
        report: Report,
        actor: usize,
        view: &View<'_, Member>,
    ) -> Result<(), String> {
        match report {
            Report::RepliedInQuarantine => Err("I5: a reply in quarantine".to_owned()),
            Report::UsedOutsideLease(token) => {
                Err(format!("I8: {actor} uses {token} outside its lease"))
            }
            Report::Granted(accepted) => {
                *self.grants.entry(accepted.ballot).or_default() |= 1 << accepted.from.0;
                Ok(())
            }
            Report::Changed {
                event,
                token_before,
                attempt,
            } => match event {
                Event::Elected(grant) => self.elected(grant, actor, attempt, view),
                Event::Renewed(grant) if token_before != Some(grant.token) => {
                    Err(format!("I3: {} renews {token_before:?}", grant.token))
                }
                Event::Renewed(grant) => {
                    self.stats.renewals += 1;
                    self.granted(grant, actor, attempt, view)
                }
                Event::Resigned(_) => {
                    self.stats.resigned += 1;
                    self.record_leader_exit(actor, view);
                    Ok(())
                }
                Event::Abandoned { .. } => Ok(()),
            },
            Report::Sealed(token) => {
                self.stats.seals += 1;
                self.sealed = self.sealed.max(Some(token));
                Ok(())
            }
            Report::Rejected => {
                self.stats.rejected += 1;
                Ok(())
            }
            Report::Wrote(token) => {
                self.stats.writes += 1;
                self.stats.late += u64::from(Some(token) < self.stats.last);
                if Some(token) < self.sealed {
                    return Err(format!("I7: {token} writes after {:?} sealed", self.sealed));
                }
                Ok(())
            }
        }
    }

    fn record_leader_exit(&mut self, actor: usize, view: &View<'_, Member>) {
        if self.leader == Some(actor) && self.leader_left_at.is_none() {
            self.leader_left_at = Some(view.now());
            let is_waiting = |(node, candidate): (usize, &Candidate)| {
                candidate.is_waiting(Moment::from_origin(view.clock(node)))
            };
            let is_awaited = self.candidates(view).any(is_waiting);
            self.stats.had_waiting_node = is_awaited;
        }
    }

    fn elected(
        &mut self,
        grant: Grant,
        actor: usize,
        attempt: Option<(Ballot, Moment)>,
        view: &View<'_, Member>,
    ) -> Result<(), String> {
        if self.stats.last >= Some(grant.token) {
            return Err(format!("I2: {} after {:?}", grant.token, self.stats.last));
        }
        self.stats.last = Some(grant.token);
        self.stats.terms += 1;
        self.leader = Some(actor);
        let wait = self
            .leader_left_at
            .map(|leader_left_at| view.now().saturating_sub(leader_left_at));
        self.stats.time_without_leader = self.stats.time_without_leader.or(wait);
        self.granted(grant, actor, attempt, view)
    }

    fn granted(
        &mut self,
        grant: Grant,
        actor: usize,
        attempt: Option<(Ballot, Moment)>,
        view: &View<'_, Member>,
    ) -> Result<(), String> {
        self.has_led_after_faults |= view.now() >= self.faults_end;
        let (ballot, _) = attempt.ok_or("I8: a lease without a request")?;
        let votes = self.grants.get(&ballot).copied().unwrap_or_default();
        if usize::try_from(votes.count_ones()).unwrap() < self.members.quorum() {
            return Err(format!("I4: {votes:#b} grant {}", grant.token));
        }
        let ttl = self.settings.proposer_ttl(actor - self.settings.acceptors);
        let granted_by = (0..self.settings.acceptors).filter(|node| votes >> node & 1 == 1);
        for acceptor in granted_by {
            if self.settings.acceptor_ttl(acceptor) < ttl
                && self.settings.broken != Broken::UnderstatedTtl
            {
                return Err(format!("I1: {acceptor} grants {actor} a ttl above its own"));
            }
        }
        let other = self.candidates(view).find(|(other, candidate)| {
            let now = Moment::from_origin(view.clock(*other));
            let until = candidate.proposer.held_until();
            *other != actor && until.is_some_and(|until| now < until)
        });
        match other {
            Some((other, _)) => Err(format!("I1: {actor} and {other} hold the lease")),
            None => Ok(()),
        }
    }
}

impl Cluster for Election {
    type Machine = Member;

    fn size(&self) -> usize {
        let Settings {
            acceptors,
            proposers,
            has_gate,
            ..
        } = self.settings;
        acceptors + proposers + usize::from(has_gate)
    }

    fn boot(&mut self, birth: Birth<TokenRecord>) -> Member {
        let (settings, node) = (&self.settings, birth.node());
        if node < settings.acceptors {
            if *birth.store() == Store::Lost {
                self.records[node] = None;
                self.has_lost_disk[node] = settings.broken != Broken::RejoinsWithoutDisk;
            }
            if self.has_lost_disk[node] {
                return Member::Gone;
            }
            return Member::AcceptorNode(AcceptorNode::new(settings, &birth));
        }
        if node < settings.acceptors + settings.proposers {
            return Member::Candidate(Candidate::new(settings, &self.members, &birth));
        }
        Member::Resource(Resource::new(settings.broken, &birth, self.records[node]))
    }

    fn check(&mut self, view: &View<'_, Member>) -> Result<(), String> {
        let Some(actor) = view.acted() else {
            return Ok(());
        };
        if let Some(record) = view.record(actor) {
            let before = self.records[actor].replace(*record);
            if before.is_some_and(|before| before.token > record.token) {
                return Err("I6: the durable token decreases".to_owned());
            }
        }
        let Some(member) = view.machine(actor) else {
            self.record_leader_exit(actor, view);
            return Ok(());
        };
        for &report in member.reports() {
            self.report(report, actor, view)?;
        }
        Ok(())
    }

    fn settled(&mut self, _: &View<'_, Member>) -> Result<(), String> {
        // An acceptor with the longer ttl does not count here. A proposer whose ttl the other
        // acceptors reject can keep its lease.
        let is_usable =
            |node: &usize| !self.has_lost_disk[*node] && self.settings.acceptor_ttl(*node) == TTL;
        let usable = (0..self.settings.acceptors).filter(is_usable);
        if usable.count() < self.members.quorum() || self.settings.retries_eagerly {
            return Ok(());
        }
        self.stats.liveness_checks += 1;
        if self.has_led_after_faults {
            Ok(())
        } else {
            Err("I9: no leader although the faults have ended".to_owned())
        }
    }
}
