//! Counts the responses of the acceptors, to explain a missing majority in the log.

use crate::coordination::lease::{Diagnosis, NoMajority};
use crate::coordination::members::Votes;
use crate::coordination::protocol::{Proposer, Reply};
use crate::coordination::{AcceptorId, Members};

use super::LeaseResponse;
use super::clients::Cause;

/// The results of one phase of an attempt. Each acceptor is in at most one set.
#[derive(Debug, Default)]
pub(super) struct PhaseResponses {
    agreed: Votes,
    rejected: Votes,
    abstained: Votes,
    failed: Votes,
}

impl PhaseResponses {
    pub(super) fn record(
        &mut self,
        members: &Members,
        proposer: &Proposer,
        id: AcceptorId,
        response: &Result<LeaseResponse, Cause>,
    ) {
        // A vote still counts if a resend to its acceptor fails.
        if self.agreed.contains(members, id) {
            return;
        }
        for earlier in [&mut self.rejected, &mut self.abstained, &mut self.failed] {
            earlier.remove(members, id);
        }
        let votes = match response {
            Ok(LeaseResponse::Reply(reply)) if agrees(reply, proposer) => &mut self.agreed,
            Ok(LeaseResponse::Reply(_)) => &mut self.rejected,
            Ok(LeaseResponse::Silence | LeaseResponse::Free { .. }) => &mut self.abstained,
            Err(_) => &mut self.failed,
        };
        votes.add(members, id);
    }

    /// Returns `None` if a majority has agreed.
    pub(super) fn diagnose(
        &self,
        members: &Members,
        last_error: Option<&Cause>,
    ) -> Option<Diagnosis> {
        if self.agreed.is_quorum(members) {
            return None;
        }
        let nodes = members.ids().len();
        let responded = [self.agreed, self.rejected, self.abstained];
        let responded: usize = responded.into_iter().map(Votes::len).sum();
        let failed = self.failed.len();
        Some(Diagnosis::NoMajority(NoMajority {
            nodes,
            agreed: self.agreed.len(),
            rejected: self.rejected.len(),
            abstained: self.abstained.len(),
            failed,
            pending: nodes.saturating_sub(responded).saturating_sub(failed),
            is_outage: responded < members.quorum(),
            last_error: last_error.cloned(),
        }))
    }
}

fn agrees(reply: &Reply, proposer: &Proposer) -> bool {
    match reply {
        Reply::Promise(promise) => promise.live.is_none_or(|live| proposer.may_replace(live)),
        Reply::Accepted(_) => true,
        Reply::Nack(_) => false,
    }
}
