//! Faults of nodes and of the network as a whole: crashes, pauses and partitions.

use std::time::Duration;

use super::cluster::Cluster;
use super::machine::Machine;
use super::random::nanos;
use super::run::{Run, random_rate};
use super::schedule::Event;
use super::tally::add_saturating;

impl<C: Cluster> Run<'_, C> {
    /// Schedules the next fault of a kind, if that kind is enabled.
    pub(super) fn schedule_fault(
        &mut self,
        every: Duration,
        event: Event<<C::Machine as Machine>::Message>,
    ) {
        if every == Duration::MAX {
            return;
        }
        let wait = self.fault_random.up_to(every.saturating_mul(2));
        let at = self.now.saturating_add(wait);
        if at < self.faults_end {
            self.schedule.add(at, event);
        }
    }

    pub(super) fn crash_fault(&mut self, id: usize) {
        if self.fault_random.chance(self.options.crash_all) {
            for node in 0..self.nodes.len() {
                self.crash(node);
            }
        } else {
            self.crash(id);
        }
        self.schedule_fault(self.options.crash_every, Event::CrashFault { node: id });
    }

    /// Crashes a node and schedules its restart. Does nothing if the node is already down.
    pub(super) fn crash(&mut self, id: usize) {
        let until = self.fault_end(self.fault_random.up_to(self.options.down_max));
        let Some(node) = self.nodes.get_mut(id) else {
            return;
        };
        if node.machine.take().is_none() {
            return;
        }
        node.life = node.life.saturating_add(1);
        node.wakes_at = u64::MAX;
        let life = node.life;
        add_saturating(&mut self.stats.crashes, 1);
        let now = self.now;
        self.trace.log(now, || format!("{id} crashes"));
        self.schedule.add(until, Event::Boot { node: id, life });
    }

    pub(super) fn pause_fault(&mut self, id: usize) {
        self.schedule_fault(self.options.pause_every, Event::PauseFault { node: id });
        let (now, changes_rate) = (self.now, self.fault_random.index(4) == 0);
        let rate = random_rate(self.options, &self.fault_random);
        let until = self.fault_end(self.fault_random.up_to(self.options.pause_max));
        let is_suspended = self.fault_random.chance(self.options.suspended);
        let Some(node) = self.nodes.get_mut(id) else {
            return;
        };
        if changes_rate {
            node.clock.set_rate(now, rate);
            self.schedule_wake(id);
            return;
        }
        node.busy_until = node.busy_until.max(until);
        if is_suspended {
            node.clock.stop(now, until);
        }
        add_saturating(&mut self.stats.pauses, 1);
        self.trace.log(now, || {
            let clock = if is_suspended { " with its clock" } else { "" };
            format!("{id} pauses{clock} until {:?}", Duration::from_nanos(until))
        });
    }

    pub(super) fn partition_fault(&mut self) {
        let until = self.fault_end(self.fault_random.below(nanos(self.options.cut_max)));
        self.network.partition(until, &self.fault_random);
        add_saturating(&mut self.stats.cuts, 1);
        let now = self.now;
        self.trace.log(now, || {
            format!("the network is cut until {:?}", Duration::from_nanos(until))
        });
        self.schedule_fault(self.options.cut_every, Event::PartitionFault);
    }
}
