//! Distinguishes an outage of the service from a message that the service cannot deliver.
//!
//! # Invariants
//! - H1: a failure counts against a message only if another claim was delivered that began with the
//!   message's first failed attempt or later, and no other message has failed since the last
//!   delivery.

use std::collections::HashMap;

use tokio::time::Instant;

use super::claims::Settled;
use super::policy::Verdict;

/// The number of failed messages that are remembered. A forgotten one gets further attempts.
const REMEMBERED: usize = 65_536;

/// The recent results of a relay's service.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// The beginning of the latest claim that was delivered without a failure.
    last_delivery: Option<Instant>,
    /// The beginning of the first failed claim, by the id of the message.
    first_failures: HashMap<String, Instant>,
    failing: Failing,
}

/// The messages that have failed since the last delivery.
#[derive(Debug, Default)]
enum Failing {
    #[default]
    None,
    One(String),
    Several,
}

impl Health {
    /// Returns true if a failure of the message `id` would not show a fault of that message.
    pub(super) fn is_outage(&self, id: &str) -> bool {
        let are_others_failing = match &self.failing {
            Failing::None => false,
            Failing::One(failing) => failing != id,
            Failing::Several => true,
        };
        let first_failure = self.first_failures.get(id);
        are_others_failing || first_failure.is_none_or(|first| self.last_delivery < Some(*first))
    }

    /// Records the result of a claim that has begun at `began`.
    pub(super) fn record(&mut self, settled: &Settled, began: Instant) {
        match &settled.failed {
            None if settled.delivered > 0 => {
                self.last_delivery = self.last_delivery.max(Some(began));
                self.failing = Failing::None;
            }
            None => {}
            Some(failed) => match failed.verdict {
                Verdict::Failed { .. } => self.record_failure(&failed.id, began),
                Verdict::SetAside { .. } => _ = self.first_failures.remove(&failed.id),
                Verdict::Delivered | Verdict::Rejected { .. } => {}
            },
        }
    }

    fn record_failure(&mut self, id: &str, began: Instant) {
        if self.first_failures.len() >= REMEMBERED {
            self.first_failures.clear();
        }
        self.first_failures.entry(id.to_owned()).or_insert(began);
        self.failing = match &self.failing {
            Failing::None => Failing::One(id.to_owned()),
            Failing::One(failing) if failing == id => return,
            _ => Failing::Several,
        };
    }
}
