//! All nodes of a run, and the invariants that must hold for them.

use std::fmt;
use std::time::Duration;

use super::clock::Clock;
use super::machine::Machine;
use super::random::nanos;

/// Creates the nodes of a run, and checks their invariants.
///
/// A check sees all nodes at the same time, which no node can do. Use it for invariants across
/// nodes, such as "at most one leader".
pub trait Cluster {
    /// The machine that runs on the nodes. For different kinds of nodes, use an `enum`.
    type Machine: Machine;

    /// Returns the number of nodes. They are numbered from 0.
    fn size(&self) -> usize;

    /// Creates the machine of a node at its start or restart.
    fn boot(&mut self, birth: Birth<<Self::Machine as Machine>::Record>) -> Self::Machine;

    /// Checks the invariants after every event.
    ///
    /// # Errors
    /// If an invariant is violated. The message describes the violation. An error ends the run.
    fn check(&mut self, view: &View<'_, Self::Machine>) -> Result<(), String>;

    /// Checks the final state, after [`Options::calm`](super::Options::calm) without new faults.
    /// Use it for goals that the cluster must have reached by then.
    ///
    /// # Errors
    /// Like [`check`](Self::check).
    fn settled(&mut self, view: &View<'_, Self::Machine>) -> Result<(), String> {
        let _ = view;
        Ok(())
    }
}

/// The data that a node gets when it starts or restarts.
#[derive(Clone, Debug)]
pub struct Birth<R> {
    pub(super) node: usize,
    pub(super) life: u64,
    pub(super) now: Duration,
    pub(super) random: u64,
    pub(super) store: Store<R>,
}

/// The content of a node's disk at its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Store<R> {
    /// The data of the last write, before or after any restart; `None` if there was no write.
    Kept(Option<R>),
    /// The disk was replaced by an empty one.
    Lost,
}

impl<R> Birth<R> {
    /// Returns the number of the node.
    pub const fn node(&self) -> usize {
        self.node
    }

    /// Returns the number of earlier starts of this node.
    pub const fn life(&self) -> u64 {
        self.life
    }

    /// Returns the time on the node's own clock, which may have restarted with the node.
    pub const fn now(&self) -> Duration {
        self.now
    }

    /// Returns 64 uniform random bits.
    pub const fn random(&self) -> u64 {
        self.random
    }

    /// Returns the content of the disk.
    pub const fn store(&self) -> &Store<R> {
        &self.store
    }
}

/// The state of all nodes at one instant.
pub struct View<'a, M: Machine> {
    pub(super) now: Duration,
    pub(super) acted: Option<usize>,
    pub(super) nodes: &'a [Node<M>],
}

impl<M: Machine> View<'_, M> {
    /// Returns the true time since the start of the run. No node can read it.
    pub const fn now(&self) -> Duration {
        self.now
    }

    /// Returns the node whose machine has just handled an input, if the event was an input.
    pub const fn acted(&self) -> Option<usize> {
        self.acted
    }

    /// Returns the number of nodes.
    pub const fn size(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the machine of a node, or `None` while the node is down.
    pub fn machine(&self, node: usize) -> Option<&M> {
        self.nodes.get(node)?.machine.as_ref()
    }

    /// Returns the time on a node's clock, or zero if there is no such node.
    pub fn clock(&self, node: usize) -> Duration {
        let now = u64::try_from(self.now.as_nanos()).unwrap_or(u64::MAX);
        let reading = self.nodes.get(node).map_or(0, |node| node.clock.at(now));
        Duration::from_nanos(reading)
    }

    /// Returns the data that was last written on a node.
    pub fn record(&self, node: usize) -> Option<&M::Record> {
        self.nodes.get(node)?.record.as_ref()
    }
}

impl<M: Machine> fmt::Debug for View<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View")
            .field("now", &self.now)
            .field("acted", &self.acted)
            .finish_non_exhaustive()
    }
}

/// A node: its machine, its disk and its clock.
pub(super) struct Node<M: Machine> {
    /// `None` while the node is down.
    pub(super) machine: Option<M>,
    pub(super) record: Option<M::Record>,
    pub(super) clock: Clock,
    /// The node handles no inputs before this time.
    pub(super) busy_until: u64,
    /// The number of earlier starts.
    pub(super) life: u64,
    /// The time of the scheduled wake-up.
    pub(super) wakes_at: u64,
}

impl<M: Machine> Node<M> {
    /// Returns the next time at which the machine can be woken, if it requested a wake-up.
    pub(super) fn next_wake_time(&self, now: u64) -> Option<u64> {
        let wakes = self.machine.as_ref()?.wakes()?;
        let at = self.clock.true_time_of(now, nanos(wakes));
        Some(at.max(self.busy_until))
    }
}
