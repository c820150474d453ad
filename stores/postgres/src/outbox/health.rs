//! Distinguishes an outage of the service from a message that the service cannot deliver.
//!
//! # Invariants
//! - H1: a failure counts against a message only under two conditions. Another claim was delivered
//!   that began no earlier than the message's first failed attempt. And no other message has failed
//!   since the last delivery.
//! - H2: a message that fails while others are delivered keeps its backoff. Only the end of an
//!   outage ends a backoff early, and never a delay that the service has requested.

use std::collections::{HashMap, HashSet};

use tokio::time::Instant;

use super::claims::{ClaimResult, Failed};
use super::policy::Decision;

/// The number of failed messages that are remembered. A forgotten one gets further attempts.
const TRACKED_MAX: usize = 65_536;

/// The recent results of a relay's service.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// The beginning of the latest claim that was delivered without a failure.
    last_delivery: Option<Instant>,
    /// The beginning of the first failed claim, by the id of the message.
    first_failures: HashMap<String, Instant>,
    failing: Failing,
    /// The message keys that are in backoff, with no successful delivery since their first failure.
    backlog: HashSet<Vec<u8>>,
    /// The time of the last delivery that ended an outage.
    recovered_at: Option<Instant>,
    /// The message keys whose outage is over, but whose backoff is still stored in the database.
    pub(super) overdue: Vec<Vec<u8>>,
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
    /// Returns true if a failure of the message `id` could be caused by an outage of the service.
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
    pub(super) fn record(&mut self, claim_result: &ClaimResult, began: Instant) {
        let key = &claim_result.claim.key;
        self.backlog.remove(key);
        match &claim_result.failed {
            None if claim_result.delivered > 0 => {
                self.last_delivery = self.last_delivery.max(Some(began));
                self.failing = Failing::None;
                if !self.backlog.is_empty() {
                    self.recovered_at = Some(Instant::now());
                    self.overdue.extend(self.backlog.drain());
                    self.overdue.truncate(TRACKED_MAX);
                }
            }
            None => {}
            Some(failed) => match failed.decision {
                Decision::Failed { .. } => {
                    self.record_failure(&failed.id, began);
                    if self.is_backlog(failed, began) && self.backlog.len() < TRACKED_MAX {
                        self.backlog.insert(key.clone());
                    }
                }
                Decision::SetAside { .. } => _ = self.first_failures.remove(&failed.id),
                Decision::Delivered | Decision::Rejected { .. } => {}
            },
        }
    }

    /// Returns true if the next successful delivery should end this message's backoff. The backoff
    /// after a first attempt is short anyway.
    fn is_backlog(&self, failed: &Failed, began: Instant) -> bool {
        let first_failure = self.first_failures.get(&failed.id).copied();
        let is_of_outage = self.last_delivery < first_failure || Some(began) < self.recovered_at;
        is_of_outage && failed.attempt > 1 && !failed.has_pushback
    }

    fn record_failure(&mut self, id: &str, began: Instant) {
        if self.first_failures.len() >= TRACKED_MAX {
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
