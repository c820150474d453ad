//! The rejections of a node that does not lead.

use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;

use crate::context::{Carrier, Field};
use crate::{Executed, Kind, Name, Rejection};

use super::NodeId;
use super::token::plain_number;

/// This node does not lead, or leads no longer. May name the current leader.
///
/// It is the source of the rejections that [`rejection`](Self::rejection) and
/// [`cut_off`](Self::cut_off) create. The responders of `http` and `grpc` send the leader's id in
/// [`FIELD`](Self::FIELD).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct NotLeader {
    leader: Option<NodeId>,
}

impl NotLeader {
    /// The response field with the number of the leading node. It is absent if the leader is
    /// unknown.
    pub const FIELD: Field = Field::known("leader-node");

    /// `leader` is the node that leads, as far as this node knows. It may be outdated when it is
    /// read.
    pub const fn new(leader: Option<NodeId>) -> Self {
        Self { leader }
    }

    /// Returns the leader, if it is known. Use it only as a hint where to send the next request.
    pub const fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// Creates the rejection of a call that was not started. `layer` is the name of the rejecting
    /// layer instance. Add [`with_retry_after`](Rejection::with_retry_after) if you know when a
    /// retry can succeed.
    pub fn rejection(self, layer: Name) -> Rejection {
        Rejection::new(Kind::NotLeader, Executed::No, layer).with_source(Arc::new(self))
    }

    /// Creates the rejection of a call that was running when the lease ended. The call may have run
    /// in part or completely, so the rejection suggests no time for a retry.
    pub fn cut_off(self, layer: Name) -> Rejection {
        Rejection::new(Kind::LeadershipLost, Executed::Unknown, layer).with_source(Arc::new(self))
    }

    /// Reads the leader from the fields of a response. Returns `None` if the field is missing,
    /// malformed or repeated.
    pub fn read_leader(fields: &impl Carrier) -> Option<NodeId> {
        let mut values = fields.get_all(Self::FIELD);
        let value = values.next()?;
        if values.next().is_some() {
            return None;
        }
        Some(NodeId(u32::try_from(plain_number(value)?).ok()?))
    }
}

impl fmt::Display for NotLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.leader {
            Some(NodeId(node)) => write!(f, "node {node} is the leader"),
            None => f.write_str("the leader is unknown"),
        }
    }
}

impl StdError for NotLeader {}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(rejection: &Rejection) -> Option<&NotLeader> {
        rejection.source()?.downcast_ref()
    }

    #[test]
    fn not_leader_and_lost_rejections_have_the_same_source() {
        let hint = NotLeader::new(Some(NodeId(2)));
        let follower = hint.rejection(Name::from("orders"));
        assert_eq!(
            (follower.kind(), follower.executed(), follower.layer()),
            (Kind::NotLeader, Executed::No, "orders")
        );
        let lost = hint.cut_off(Name::from("orders"));
        assert_eq!(
            (lost.kind(), lost.executed(), lost.retry_after()),
            (Kind::LeadershipLost, Executed::Unknown, None)
        );
        assert_eq!(source(&follower), Some(&hint));
        assert_eq!(source(&lost), Some(&hint));
        assert_eq!(hint.to_string(), "node 2 is the leader");
        let unknown = NotLeader::default();
        assert_eq!(unknown.leader(), None);
        assert_eq!(unknown.to_string(), "the leader is unknown");
    }
}
