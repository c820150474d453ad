//! Reports the state of an election to its watchers, in metrics and in log events.

use std::error::Error as _;
use std::fmt;
use std::time::Duration;

use tokio::sync::watch;

use crate::coordination::{AcquireError, FencingToken, NodeId, RenewError};
use crate::telemetry::{Causes, Counter, Gauge, Histogram, OutageLog, Scope, event, warning};
use crate::value::Name;

use super::{Leadership, Term};

const UNAVAILABLE: &str = "lease unavailable: this node cannot become the leader now";

#[derive(Debug)]
pub(super) struct ElectionEvents {
    leadership: watch::Sender<Leadership>,
    scope: Scope,
    outages: OutageLog,
    leading: Gauge,
    at_risk: Counter,
    terms: Counter,
    renewals: Histogram,
    renewals_failed: Counter,
    resigned: Counter,
    lost: Counter,
    unsealed: Counter,
}

impl ElectionEvents {
    pub(super) fn new(name: Name, leadership: watch::Sender<Leadership>) -> Self {
        let scope = Scope::new("election", name);
        let ends = |end| {
            scope.counter_by(
                "mainstay_election_ends_total",
                "Leadership terms that ended, by reason.",
                &[("end", end)],
            )
        };
        Self {
            leadership,
            outages: OutageLog::new(),
            leading: scope.gauge("mainstay_election_leading", "1 while this node leads."),
            at_risk: scope.counter(
                "mainstay_election_at_risk_total",
                "Times that half of a lease passed without a renewal.",
            ),
            terms: scope.counter(
                "mainstay_election_terms_total",
                "Leadership terms that began.",
            ),
            renewals: scope.histogram(
                "mainstay_election_renewal_seconds",
                "Time that successful lease renewals took.",
            ),
            renewals_failed: scope.counter(
                "mainstay_election_renewals_failed_total",
                "Lease renewals that failed or had no result.",
            ),
            resigned: ends("resigned"),
            lost: ends("lost"),
            unsealed: ends("unsealed"),
            scope,
        }
    }

    /// Reports that another node leads. `leader` is `None` if it is unknown.
    pub(super) fn follows(&self, leader: Option<NodeId>) {
        self.outages.succeeded(&self.scope);
        self.leadership.send_if_modified(|present| {
            let is_known =
                matches!(present, Leadership::Follower { leader: known } if *known == leader);
            if !is_known {
                *present = Leadership::Follower { leader };
            }
            !is_known
        });
    }

    /// Reports a failed request. `is_first` is true if the request before it did not fail.
    pub(super) fn unavailable(&self, error: &AcquireError, is_first: bool) {
        match error.source() {
            Some(source) => self
                .outages
                .failed(&self.scope, UNAVAILABLE, &Causes(source)),
            // No error is behind it. For example, two candidates have split the votes.
            None if is_first => event(&self.scope, UNAVAILABLE, format_args!("{error}")),
            None => {}
        }
    }

    pub(super) fn unanswered(&self) {
        let cause = "the store did not respond within the ttl";
        self.outages.failed(&self.scope, UNAVAILABLE, &cause);
    }

    pub(super) fn elected(&self, term: &Term) {
        self.outages.succeeded(&self.scope);
        self.terms.increment(1);
        self.leading.increment(1.0);
        event(
            &self.scope,
            "this node was elected as the leader",
            format_args!("term {}", term.token()),
        );
        self.publish(Leadership::Elected(term.clone()));
    }

    pub(super) fn at_risk(&self, term: &Term) {
        self.at_risk.increment(1);
        let left = term.remaining();
        event(
            &self.scope,
            "leadership at risk: half of the lease has passed without a renewal",
            format_args!(
                "term {} ends in {left:?} unless it is renewed",
                term.token()
            ),
        );
        self.publish(Leadership::AtRisk(term.clone()));
    }

    pub(super) fn renewed(&self, term: &Term, took: Duration, was_at_risk: bool) {
        self.outages.succeeded(&self.scope);
        self.renewals.record(took);
        if was_at_risk {
            self.publish(Leadership::Elected(term.clone()));
        }
    }

    pub(super) fn not_renewed(&self, error: &RenewError) {
        self.renewals_failed.increment(1);
        if let RenewError::Unknown { .. } = error {
            let causes = Causes(error.source().unwrap_or(error));
            self.outages.failed(
                &self.scope,
                "lease not renewed: the request to the store failed",
                &causes,
            );
        }
    }

    pub(super) fn unsealed(&self, token: FencingToken, why: &dyn fmt::Display) {
        self.unsealed.increment(1);
        warning(
            &self.scope,
            "term not begun: this node has the lease, but cannot lead",
            format_args!("term {token}: {why}"),
        );
    }

    /// Reports the end of a term that had begun. Another method reports the reason.
    pub(super) fn over(&self) {
        self.leading.decrement(1.0);
    }

    pub(super) fn resigned(&self, token: FencingToken) {
        self.resigned.increment(1);
        event(
            &self.scope,
            "this node has resigned as the leader",
            format_args!("term {token}"),
        );
        self.publish(Leadership::Follower { leader: None });
    }

    /// Reports that the term is over while its lease has not ended yet.
    pub(super) fn expiring(&self, token: FencingToken) {
        self.publish(Leadership::Expiring(token));
    }

    pub(super) fn lost(&self, token: FencingToken) {
        self.lost.increment(1);
        warning(
            &self.scope,
            "leadership lost: this node is no longer the leader",
            format_args!("term {token}"),
        );
        self.publish(Leadership::Lost(token));
    }

    fn publish(&self, leadership: Leadership) {
        self.leadership.send_replace(leadership);
    }
}
