//! The state machine of a node, its inputs, and its possible actions.

use std::fmt;
use std::time::Duration;

use crate::value::Rng;

/// The state machine of a node, from its start to its next crash. It has no clock, network, disk or
/// random source of its own.
///
/// A crash drops the machine with all its state. [`Cluster::boot`](super::Cluster::boot) creates a
/// new machine for the next start of the node.
pub trait Machine: Sized {
    /// A message between nodes. If it arrives twice, the second one is a clone.
    type Message: Clone + fmt::Debug;

    /// The data on disk, which survives a crash. Each write replaces all of it.
    type Record: Clone + fmt::Debug;

    /// Handles `input`. Takes no simulated time.
    fn handle(&mut self, input: Input<Self::Message>, cx: &mut Context<'_, Self>);

    /// Returns the time of the next [`Input::Wake`] on the node's own clock, or `None` for no
    /// wake-up. Called at the start and after each [`handle`](Self::handle). A time in the past
    /// requests an immediate wake-up.
    fn wakes(&self) -> Option<Duration> {
        None
    }
}

/// An event that a machine must handle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input<M> {
    /// A message has arrived.
    Message {
        /// The sending node. It may have restarted since.
        from: usize,
        /// The content.
        message: M,
    },
    /// The time that [`Machine::wakes`] returned has come.
    Wake,
}

/// The actions that a machine can take while it handles an input. They happen in the order of the
/// calls.
pub struct Context<'a, M: Machine> {
    pub(super) node: usize,
    pub(super) now: Duration,
    pub(super) rng: &'a Rng,
    pub(super) effects: &'a mut Vec<Effect<M>>,
}

/// An action of a machine.
pub(super) enum Effect<M: Machine> {
    Send { to: usize, message: M::Message },
    Write(M::Record),
    Crash,
}

impl<M: Machine> Context<'_, M> {
    /// Returns the number of this machine's node, from 0.
    pub const fn node(&self) -> usize {
        self.node
    }

    /// Returns the time on the node's own clock. Its origin is unknown to other nodes.
    pub const fn now(&self) -> Duration {
        self.now
    }

    /// Returns 64 uniform random bits, which are the same in each run with the same seed.
    pub fn random(&self) -> u64 {
        self.rng.bits()
    }

    /// Sends a message to a node. It arrives once, late, twice or never. A message to the own node
    /// arrives immediately and once.
    pub fn send(&mut self, to: usize, message: M::Message) {
        self.effects.push(Effect::Send { to, message });
    }

    /// Replaces the data on disk, and waits until the new data is durable.
    ///
    /// The node may crash during the write. The new data may then be durable or not. Messages that
    /// were sent before the write have been sent; later actions do not happen.
    pub fn write(&mut self, record: M::Record) {
        self.effects.push(Effect::Write(record));
    }

    /// Crashes the node. Later actions have no effect.
    pub fn crash(&mut self) {
        self.effects.push(Effect::Crash);
    }
}

impl<M: Machine> fmt::Debug for Context<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("node", &self.node)
            .field("now", &self.now)
            .finish_non_exhaustive()
    }
}
