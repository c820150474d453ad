//! The metrics of each endpoint.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use crate::telemetry::{Counter, End, Gauge, Scope};

use super::member::Member;

/// The names that get a label of their own. A recorder keeps the series of a removed endpoint, so
/// this counts all names that the balancer has ever had.
const MOST_LABELS: usize = 256;

/// The meters of all endpoints, in the order of the list.
#[derive(Debug, Default)]
pub(super) struct MeterList {
    pub(super) each: Vec<Meter>,
    labels: HashSet<Arc<str>>,
}

#[derive(Debug)]
pub(super) struct Meter {
    id: u32,
    /// The attempts that have ended, and the failed ones among them.
    pub(super) calls: u64,
    pub(super) failures: u64,
    is_ejected: bool,
    ok: Counter,
    error: Counter,
    cancelled: Counter,
    ejections: Counter,
    ejected: Gauge,
}

impl MeterList {
    /// Follows a new list.
    pub(super) fn replace(&mut self, members: &[Member], scope: &Scope) {
        let mut known: HashMap<_, _> = self.each.drain(..).map(|it| (it.id, it)).collect();
        for member in members {
            let name = &member.listing.name;
            if self.labels.len() < MOST_LABELS {
                self.labels.insert(Arc::clone(name));
            }
            let label = self.labels.get(name).map_or("other", |name| name);
            let new = || Meter::new(member.id, label, scope);
            self.each.push(known.remove(&member.id).unwrap_or_else(new));
        }
    }

    /// Follows the ejections. Returns the events to log, with the names of their endpoints.
    pub(super) fn follow(&mut self, members: &[Member]) -> Vec<(&'static str, Arc<str>)> {
        let mut events = Vec::new();
        for (meter, member) in self.each.iter_mut().zip(members) {
            let event = match (
                meter.is_ejected,
                member.is_ejected() || member.checked.is_out,
            ) {
                (false, true) => {
                    meter.ejections.increment(1);
                    meter.ejected.increment(1.0);
                    "endpoint ejected"
                }
                (true, false) => {
                    meter.ejected.decrement(1.0);
                    "endpoint returned"
                }
                _ => continue,
            };
            meter.is_ejected = !meter.is_ejected;
            events.push((event, Arc::clone(&member.listing.name)));
        }
        events
    }
}

impl Meter {
    fn new(id: u32, label: &str, scope: &Scope) -> Self {
        let endpoint = ("endpoint", label);
        let calls = |outcome| {
            scope.counter_by(
                "mainstay_endpoint_calls_total",
                "Attempts that a balancer sent to an endpoint, by outcome.",
                &[endpoint, ("outcome", outcome)],
            )
        };
        Self {
            id,
            calls: 0,
            failures: 0,
            is_ejected: false,
            ok: calls("ok"),
            error: calls("error"),
            cancelled: calls("cancelled"),
            ejections: scope.counter_by(
                "mainstay_endpoint_ejections_total",
                "Times that a serving endpoint was ejected.",
                &[endpoint],
            ),
            ejected: scope.gauge_by(
                "mainstay_endpoint_ejected",
                "1 while an endpoint is ejected.",
                &[endpoint],
            ),
        }
    }

    /// Keeps a recorder from deleting the gauge of an ejected endpoint as idle.
    pub(super) fn keep_alive(&self) {
        if self.is_ejected {
            self.ejected.increment(0.0);
        }
    }

    pub(super) fn count(&mut self, end: End) {
        self.calls = self.calls.saturating_add(1);
        match end {
            End::Ok => self.ok.increment(1),
            End::Cancelled | End::Panicked => self.cancelled.increment(1),
            End::Error | End::Failed(_) | End::Rejected(_) => {
                self.failures = self.failures.saturating_add(1);
                self.error.increment(1);
            }
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        if self.is_ejected {
            self.ejected.decrement(1.0);
        }
    }
}
