//! A single run, from the first start of the nodes to the end.

use std::fmt;
use std::time::Duration;

use crate::value::Rng;

use super::clock::{Clock, TRUE_RATE};
use super::cluster::{Birth, Cluster, Node, Store, View};
use super::failure::{Failure, Trace};
use super::machine::{Context, Effect, Input, Machine};
use super::network::Network;
use super::options::Options;
use super::random::{Random, nanos};
use super::schedule::{Event, Schedule};
use super::tally::{Tally, add_saturating};

/// A run with more inputs than this counts as endless.
const INPUTS_MAX: u64 = 1_000_000;

/// The result of a successful run.
#[derive(Clone, Copy)]
pub struct Ended<C> {
    /// The cluster, with the data that it collected.
    pub cluster: C,
    /// The counts of the run's events.
    pub tally: Tally,
}

impl<C> fmt::Debug for Ended<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ended")
            .field("tally", &self.tally)
            .finish_non_exhaustive()
    }
}

/// Runs a cluster once.
///
/// # Errors
/// If a check fails, or if the run does not end because machines always request an immediate
/// wake-up.
pub fn run<C: Cluster>(options: &Options, cluster: C) -> Result<Ended<C>, Failure> {
    Run::new(options, cluster, Trace::default()).finish()
}

pub(super) struct Run<'a, C: Cluster> {
    pub(super) options: &'a Options,
    cluster: C,
    /// For faults of nodes and of the network. Separate from `random`, so that messages do not
    /// change these faults.
    pub(super) fault_random: Random,
    random: Random,
    pub(super) now: u64,
    /// The end of the part with faults.
    pub(super) faults_end: u64,
    pub(super) schedule: Schedule<<C::Machine as Machine>::Message>,
    pub(super) nodes: Vec<Node<C::Machine>>,
    pub(super) network: Network,
    effects: Vec<Effect<C::Machine>>,
    pub(super) stats: Tally,
    pub(super) trace: Trace,
}

impl<'a, C: Cluster> Run<'a, C> {
    pub(super) fn new(options: &'a Options, cluster: C, trace: Trace) -> Self {
        let size = cluster.size();
        Self {
            options,
            cluster,
            fault_random: Random(Rng::seeded(options.seed)),
            random: Random(Rng::seeded(!options.seed)),
            now: 0,
            faults_end: nanos(options.length),
            schedule: Schedule::new(),
            nodes: Vec::with_capacity(size),
            network: Network::new(size),
            effects: Vec::new(),
            stats: Tally {
                runs: 1,
                ..Tally::default()
            },
            trace,
        }
    }

    pub(super) fn finish(mut self) -> Result<Ended<C>, Failure> {
        match self.drive() {
            Ok(()) => Ok(Ended {
                cluster: self.cluster,
                tally: self.stats,
            }),
            Err(what) => Err(Failure {
                what,
                at: Duration::from_nanos(self.now),
                options: Box::new(self.options.clone()),
                trace: self.trace.lines(),
            }),
        }
    }

    fn drive(&mut self) -> Result<(), String> {
        let end = self.faults_end.saturating_add(nanos(self.options.calm));
        for node in 0..self.cluster.size() {
            self.nodes.push(Node {
                machine: None,
                record: None,
                clock: Clock::new(0, 0, TRUE_RATE),
                busy_until: 0,
                life: 0,
                wakes_at: u64::MAX,
            });
            self.boot(node);
            self.schedule_fault(self.options.crash_every, Event::CrashFault { node });
            self.schedule_fault(self.options.pause_every, Event::PauseFault { node });
        }
        self.schedule_fault(self.options.cut_every, Event::PartitionFault);
        while let Some((at, event)) = self.schedule.next() {
            if at >= end {
                break;
            }
            self.now = at;
            self.process(event)?;
            if self.stats.inputs > INPUTS_MAX {
                return Err(format!("the run did not end within {INPUTS_MAX} inputs"));
            }
        }
        self.now = end;
        let view = View {
            now: Duration::from_nanos(end),
            acted: None,
            nodes: &self.nodes,
        };
        self.cluster.settled(&view)
    }

    fn process(&mut self, event: Event<<C::Machine as Machine>::Message>) -> Result<(), String> {
        match event {
            Event::Arrive { to, from, message } => {
                let Some(node) = self.nodes.get(to).filter(|node| node.machine.is_some()) else {
                    return Ok(());
                };
                if self.now < node.busy_until {
                    let until = node.busy_until;
                    self.schedule
                        .add(until, Event::Arrive { to, from, message });
                    return Ok(());
                }
                self.handle(to, Input::Message { from, message })
            }
            Event::Wake { node } if self.is_wake_due(node) => self.handle(node, Input::Wake),
            Event::Wake { .. } => Ok(()),
            Event::Boot { node, life } => {
                if self.nodes.get(node).is_some_and(|node| node.life == life) {
                    self.boot(node);
                    return self.check(None);
                }
                Ok(())
            }
            Event::CrashFault { node } => {
                self.crash_fault(node);
                self.check(None)
            }
            Event::PauseFault { node } => {
                self.pause_fault(node);
                Ok(())
            }
            Event::PartitionFault => {
                self.partition_fault();
                Ok(())
            }
        }
    }

    fn check(&mut self, acted: Option<usize>) -> Result<(), String> {
        self.cluster.check(&View {
            now: Duration::from_nanos(self.now),
            acted,
            nodes: &self.nodes,
        })
    }

    fn boot(&mut self, id: usize) {
        let Some(node) = self.nodes.get_mut(id) else {
            return;
        };
        let is_lost = node.life > 0 && self.fault_random.chance(self.options.lost);
        if is_lost {
            add_saturating(&mut self.stats.disks, 1);
            node.record = None;
        }
        let clock_time = match node.life {
            // A node's clock may continue after a crash, or start again.
            0 => self.fault_random.below(100_000_000_000),
            _ => self.fault_random.one_of(
                [
                    node.clock.at(self.now),
                    self.fault_random.below(1_000_000_000),
                ],
                0,
            ),
        };
        let rate = random_rate(self.options, &self.fault_random);
        node.clock = Clock::new(self.now, clock_time, rate);
        node.busy_until = self.now;
        let birth = Birth {
            node: id,
            life: node.life,
            now: Duration::from_nanos(clock_time),
            random: self.fault_random.0.bits(),
            store: if is_lost {
                Store::Lost
            } else {
                Store::Kept(node.record.clone())
            },
        };
        let now = self.now;
        self.trace
            .log(now, || format!("{id} boots: {:?}", birth.store));
        let machine = self.cluster.boot(birth);
        if let Some(node) = self.nodes.get_mut(id) {
            node.machine = Some(machine);
        }
        self.schedule_wake(id);
    }

    /// Returns true if the machine of a node must be woken now. Otherwise schedules a later wake-up
    /// if one is needed.
    fn is_wake_due(&mut self, id: usize) -> bool {
        let now = self.now;
        // Only the wake-up that was scheduled last is valid.
        let Some(node) = self.nodes.get_mut(id).filter(|node| node.wakes_at == now) else {
            return false;
        };
        node.wakes_at = u64::MAX;
        let is_due = node.next_wake_time(now).is_some_and(|at| at <= now);
        if !is_due {
            self.schedule_wake(id);
        }
        is_due
    }

    /// Schedules the next wake-up of a node. An earlier one that is already scheduled is
    /// sufficient: if it comes too early, this function is called again.
    pub(super) fn schedule_wake(&mut self, id: usize) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(id) else {
            return;
        };
        if let Some(at) = node.next_wake_time(now).filter(|&at| at < node.wakes_at) {
            node.wakes_at = at;
            self.schedule.add(at, Event::Wake { node: id });
        }
    }

    fn handle(
        &mut self,
        id: usize,
        input: Input<<C::Machine as Machine>::Message>,
    ) -> Result<(), String> {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(id) else {
            return Ok(());
        };
        let Some(machine) = &mut node.machine else {
            return Ok(());
        };
        add_saturating(&mut self.stats.inputs, 1);
        self.trace.log(now, || format!("{id} {input:?}"));
        let mut cx = Context {
            node: id,
            now: Duration::from_nanos(node.clock.at(now)),
            rng: &self.random.0,
            effects: &mut self.effects,
        };
        machine.handle(input, &mut cx);
        let mut effects = std::mem::take(&mut self.effects);
        self.apply(id, &mut effects);
        self.effects = effects;
        if self.has_faults() && self.random.chance(self.options.busy) {
            let until = self.fault_end(self.random.up_to(self.options.busy_max));
            if let Some(node) = self.nodes.get_mut(id) {
                node.busy_until = node.busy_until.max(until);
            }
        }
        self.schedule_wake(id);
        self.check(Some(id))
    }

    fn apply(&mut self, id: usize, effects: &mut Vec<Effect<C::Machine>>) {
        let mut sent_at = self.now;
        let mut effects = effects.drain(..);
        for effect in effects.by_ref() {
            let must_crash = match effect {
                Effect::Send { to, message } => {
                    self.send(id, to, sent_at, message);
                    false
                }
                Effect::Write(record) => self.write(id, record, &mut sent_at),
                Effect::Crash => true,
            };
            if must_crash {
                self.crash(id);
                break;
            }
        }
    }

    fn send(
        &mut self,
        from: usize,
        to: usize,
        sent_at: u64,
        message: <C::Machine as Machine>::Message,
    ) {
        add_saturating(&mut self.stats.sent, 1);
        let link = (from, to);
        let faults_end = self.has_faults().then_some(self.faults_end);
        let arrivals = self
            .network
            .arrivals(link, sent_at, faults_end, self.options, &self.random);
        match arrivals {
            [None, None] => add_saturating(&mut self.stats.lost, 1),
            [Some(at), None] | [None, Some(at)] => {
                self.schedule.add(at, Event::Arrive { to, from, message });
            }
            [Some(one), Some(other)] => {
                let copy = message.clone();
                self.schedule.add(one, Event::Arrive { to, from, message });
                let message = copy;
                self.schedule
                    .add(other, Event::Arrive { to, from, message });
            }
        }
    }

    /// Writes a record. Returns true if the node crashes during the write.
    fn write(
        &mut self,
        id: usize,
        record: <C::Machine as Machine>::Record,
        sent_at: &mut u64,
    ) -> bool {
        let is_torn = self.has_faults() && self.random.chance(self.options.torn);
        let is_durable = !is_torn || self.random.one_of([true, false], true);
        let duration = if self.has_faults() && !self.options.write_max.is_zero() {
            self.random.up_to(self.options.write_max)
        } else {
            0
        };
        let now = self.now;
        self.trace.log(now, || {
            let end = match (is_torn, is_durable) {
                (false, _) => "",
                (true, false) => ", and crashes before it is durable",
                (true, true) => ", and crashes after it is durable",
            };
            format!("{id} writes {record:?}{end}")
        });
        add_saturating(&mut self.stats.torn, u64::from(is_torn));
        *sent_at = sent_at.saturating_add(duration);
        if let Some(node) = self.nodes.get_mut(id) {
            node.busy_until = node.busy_until.max(*sent_at);
            if is_durable {
                node.record = Some(record);
            }
        }
        is_torn
    }

    pub(super) const fn has_faults(&self) -> bool {
        self.now < self.faults_end
    }

    /// Returns the end of a fault that starts now. Limited to the part of the run with faults.
    pub(super) fn fault_end(&self, length: u64) -> u64 {
        let end = self.now.saturating_add(length);
        if self.has_faults() {
            end.min(self.faults_end)
        } else {
            end
        }
    }
}

/// Returns a random rate for a clock. Half of the rates are at the limits, where failures are most
/// likely.
pub(super) fn random_rate(options: &Options, random: &Random) -> u64 {
    let max = options.drift.of(TRUE_RATE);
    let twice = max.saturating_mul(2);
    let faster = match random.index(4) {
        0 => 0,
        1 => twice,
        _ => random.below(twice.saturating_add(1)),
    };
    TRUE_RATE.saturating_sub(max).saturating_add(faster)
}
