//! The metrics and the events of each endpoint.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use crate::telemetry::{Counter, End, Gauge, Labels, event, warning};
use crate::time::Instant;

use super::member::Member;
use super::policy::Policy;

/// The maximum number of endpoint names that get their own label. A recorder keeps the series of a
/// removed endpoint, so this counts all names that the balancer has ever had.
const MAX_LABELS: usize = 256;

/// The counters of all endpoints, in the order of the list.
#[derive(Debug, Default)]
pub(super) struct StatsList {
    pub(super) each: Vec<EndpointStats>,
    endpoint_labels: HashSet<Arc<str>>,
}

#[derive(Debug)]
pub(super) struct EndpointStats {
    id: u32,
    /// The attempts that have ended, and the failed ones among them.
    pub(super) calls: u64,
    pub(super) failures: u64,
    ejection: Option<Ejection>,
    has_wrong_check: bool,
    ok: Counter,
    error: Counter,
    cancelled: Counter,
    ejections: Counter,
    ejected: Gauge,
}

#[derive(Clone, Copy, Debug)]
struct Ejection {
    since: Instant,
    is_by_check: bool,
    /// The endpoint's failure count before the streak that ejected it.
    failures_before: u64,
}

/// An event with its detail. It is logged after the lock is released.
pub(super) enum Change {
    Ejected(String),
    Returned(String),
    /// The ejection has ended without a successful call or check.
    Untested(String),
    WrongCheck(String),
}

impl Change {
    pub(super) fn log(&self, labels: &Labels) {
        match self {
            Self::Ejected(detail) => event(labels, "endpoint ejected", format_args!("{detail}")),
            Self::Returned(detail) => event(labels, "endpoint returned", format_args!("{detail}")),
            Self::Untested(detail) => {
                event(
                    labels,
                    "endpoint gets calls untested",
                    format_args!("{detail}"),
                );
            }
            Self::WrongCheck(detail) => {
                warning(
                    labels,
                    "check fails, but calls work",
                    format_args!("{detail}"),
                );
            }
        }
    }
}

impl StatsList {
    /// Updates the entries for a new list. Known endpoints keep their counters.
    pub(super) fn replace(&mut self, members: &[Member], labels: &Labels) {
        let mut known: HashMap<_, _> = self.each.drain(..).map(|it| (it.id, it)).collect();
        for member in members {
            let name = &member.listing.name;
            if self.endpoint_labels.len() < MAX_LABELS {
                self.endpoint_labels.insert(Arc::clone(name));
            }
            let label = self.endpoint_labels.get(name).map_or("other", |name| name);
            let new = || EndpointStats::new(member.id, label, labels);
            self.each.push(known.remove(&member.id).unwrap_or_else(new));
        }
    }

    /// Updates the metrics after ejections or check results. Returns the events to log.
    pub(super) fn track_changes(&mut self, policy: &Policy, now: Instant) -> Vec<Change> {
        let mut changes = Vec::new();
        for (endpoint_stats, member) in self.each.iter_mut().zip(&policy.members) {
            changes.extend(endpoint_stats.track_ejection(member, now));
            // If all endpoints fail their checks, a single warning replaces those for each
            // endpoint.
            changes.extend(
                endpoint_stats
                    .track_check(member)
                    .filter(|_| !policy.ignores_checks),
            );
        }
        changes
    }
}

impl EndpointStats {
    fn track_ejection(&mut self, member: &Member, now: Instant) -> Option<Change> {
        let name = &member.listing.name;
        if !member.is_ejected() && !member.check_state.is_excluded {
            let ejection = self.ejection.take()?;
            self.ejected.decrement(1.0);
            let lasted = now.saturating_duration_since(ejection.since);
            let failed = self.failures.saturating_sub(ejection.failures_before);
            let detail = format!("{name}: after {lasted:.1?} and {failed} failed calls");
            let has_passed = ejection.is_by_check && member.check_state.passes();
            return Some(
                if has_passed || member.last_served >= Some(ejection.since) {
                    Change::Returned(detail)
                } else {
                    Change::Untested(detail)
                },
            );
        }
        if let Some(ejection) = &mut self.ejection {
            ejection.is_by_check |= member.check_state.is_excluded;
            return None;
        }
        let streak = member.consecutive_failures;
        self.ejection = Some(Ejection {
            since: now,
            is_by_check: member.check_state.is_excluded,
            failures_before: self.failures.saturating_sub(streak.into()),
        });
        self.ejections.increment(1);
        self.ejected.increment(1.0);
        Some(Change::Ejected(match &member.check_state.failure {
            Some(error) if member.check_state.is_excluded => format!("{name}: check: {error}"),
            _ if member.is_failing => format!("{name}: {streak} consecutive failures"),
            _ => format!("{name}: its tier is down"),
        }))
    }

    fn track_check(&mut self, member: &Member) -> Option<Change> {
        let was_wrong =
            std::mem::replace(&mut self.has_wrong_check, member.check_state.is_refuted());
        let error = member.check_state.failure.as_ref()?;
        let detail = || format!("{}: {error}", member.listing.name);
        (self.has_wrong_check && !was_wrong).then(|| Change::WrongCheck(detail()))
    }

    fn new(id: u32, label: &str, labels: &Labels) -> Self {
        let endpoint = ("endpoint", label);
        let calls = |outcome| {
            labels.counter_by(
                "mainstay_endpoint_calls_total",
                "Attempts that a balancer sent to an endpoint, by outcome.",
                &[endpoint, ("outcome", outcome)],
            )
        };
        Self {
            id,
            calls: 0,
            failures: 0,
            ejection: None,
            has_wrong_check: false,
            ok: calls("ok"),
            error: calls("error"),
            cancelled: calls("cancelled"),
            ejections: labels.counter_by(
                "mainstay_endpoint_ejections_total",
                "Times that a serving endpoint was ejected.",
                &[endpoint],
            ),
            ejected: labels.gauge_by(
                "mainstay_endpoint_ejected",
                "1 while an endpoint is ejected.",
                &[endpoint],
            ),
        }
    }

    /// Keeps a recorder from deleting the gauge of an ejected endpoint as idle.
    pub(super) fn keep_alive(&self) {
        if self.ejection.is_some() {
            self.ejected.increment(0.0);
        }
    }

    pub(super) fn count(&mut self, end: End) {
        self.calls = self.calls.saturating_add(1);
        match end {
            End::Ok | End::Open => self.ok.increment(1),
            End::Cancelled | End::Panicked => self.cancelled.increment(1),
            End::Error | End::Failed(_) | End::Rejected(_) => {
                self.failures = self.failures.saturating_add(1);
                self.error.increment(1);
            }
        }
    }
}

impl Drop for EndpointStats {
    fn drop(&mut self) {
        if self.ejection.is_some() {
            self.ejected.decrement(1.0);
        }
    }
}
