//! Distinguishes an outage of the service from a message that the service cannot deliver.
//!
//! # Invariants
//! - H1: a failure counts against a message only if the service has delivered another message since
//!   this one was staged, and no other message has failed since the last delivery.

use tokio::time::Instant;

use super::claims::Settled;
use super::policy::Verdict;

/// The recent results of a relay's service.
#[derive(Debug, Default)]
pub(super) struct Health {
    last_delivery: Option<Instant>,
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
    /// `staged` is `None` if the message is older than the clock.
    pub(super) fn is_outage(&self, id: &str, staged: Option<Instant>) -> bool {
        let are_others_failing = match &self.failing {
            Failing::None => false,
            Failing::One(failing) => failing != id,
            Failing::Several => true,
        };
        are_others_failing || self.last_delivery <= staged
    }

    pub(super) fn record(&mut self, settled: &Settled, now: Instant) {
        if settled.delivered > 0 {
            self.last_delivery = Some(now);
            self.failing = Failing::None;
        }
        let failed = settled.failed.as_ref();
        if let Some(failed) = failed.filter(|it| matches!(it.verdict, Verdict::Failed { .. })) {
            self.failing = match &self.failing {
                Failing::None => Failing::One(failed.id.clone()),
                Failing::One(id) if *id == failed.id => return,
                _ => Failing::Several,
            };
        }
    }
}
