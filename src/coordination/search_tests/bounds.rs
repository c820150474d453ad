//! The bounds of a search.

use std::time::Duration;

use crate::coordination::protocol::Proposer;
use crate::coordination::{
    AcceptorId, Incarnation, Members, MembersConfig, Moment, NodeId, Owner, Timing, TimingConfig,
};

/// The number of acceptors. Any two of them are a majority.
pub(super) const ACCEPTORS: usize = 3;
/// The number of proposers.
pub(super) const NODES: usize = 2;

/// A limit above the number of incarnations of any node. Later incarnations get lower numbers, so
/// messages of earlier ones have higher ballots. This is the worse case.
pub(super) const INCARNATION_LIMIT: u8 = 8;

/// One step of time. All events happen at whole steps.
pub(super) const STEP: Duration = Duration::from_nanos(100);
/// The start time. It is far enough from the origin that no earlier moment is cut off.
pub(super) const EPOCH: Moment = Moment::from_origin(Duration::from_secs(1));

#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Bounds {
    /// The length of a lease in steps. An acceptor keeps the lease for exactly this time, and its
    /// holder stops slightly earlier. So both end at the same step.
    pub(super) ttl: u32,
    /// The margin in steps.
    pub(super) margin: u32,
    /// True if both proposers are incarnations of one node that run at the same time.
    pub(super) is_one_node: bool,
    /// The highest ballot counter of each node.
    pub(super) ballots: [u64; NODES],
    /// The number of failed attempts of the first incarnation before the search starts.
    pub(super) skipped: [u64; NODES],
    /// The number of incarnations of each node.
    pub(super) incarnations: [u8; NODES],
    /// The number of crashes of all acceptors together.
    pub(super) crashes: u8,
    /// The number of resignations of all proposers together.
    pub(super) resigns: u8,
    /// False if an acceptor responds at once after a crash. Two proposers can then hold the lease.
    pub(super) quarantine: bool,
    /// The number of steps of time, or [`UNLIMITED`]. The search ends even without a limit, because
    /// a lease that has ended stays ended.
    pub(super) steps: u8,
    /// True if proposers receive rejections.
    pub(super) rejections: bool,
    /// True if attempts can skip the prepare phase.
    pub(super) skips_prepare: bool,
    /// True if states that differ only in the order of the acceptors are merged.
    pub(super) symmetric: bool,
    /// True if the search delivers replies in bursts: several in one step, until they change the
    /// proposer's behaviour.
    pub(super) bursts: bool,
    /// True if states with the same future behaviour are merged.
    pub(super) merged: bool,
}

/// No limit.
pub(super) const UNLIMITED: u8 = u8::MAX;

impl Bounds {
    pub(super) fn timing(&self) -> Timing {
        let config = TimingConfig::default().drift(0.0);
        // An acceptor adds a tick and a nanosecond. Subtracted here, so that it keeps a lease for
        // whole steps.
        let tick = Duration::from_nanos(1);
        let config = config.tick(tick).margin(STEP * self.margin);
        let ttl = (STEP * self.ttl).saturating_sub(2 * tick);
        let timing = Timing::new(config.ttl(ttl)).unwrap();
        assert_eq!(timing.held(), STEP * self.ttl);
        timing
    }

    pub(super) fn members() -> Members {
        let ids = (0..u32::try_from(ACCEPTORS).unwrap()).map(AcceptorId);
        Members::new(MembersConfig::new(ids)).unwrap()
    }

    /// Creates a proposer for one incarnation of a node.
    pub(super) fn new_proposer(&self, node: usize, restarts: u8) -> Proposer {
        let index = u32::try_from(node).unwrap();
        let me = Owner {
            node: NodeId(if self.is_one_node { 0 } else { index }),
            incarnation: Incarnation(
                u128::from(INCARNATION_LIMIT - restarts) << 8 | u128::from(index),
            ),
        };
        let mut proposer = Proposer::new(me, Self::members(), self.timing());
        if restarts == 0 {
            for _ in 0..self.skipped[node] {
                assert!(proposer.start(EPOCH, 0).send.is_some());
            }
        }
        proposer
    }
}
