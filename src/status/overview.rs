//! The state of all checks and stacks at one moment.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::sync::Arc;
use std::{iter, ptr};

use serde::Serialize;

use crate::layer::DryRunCounts;
use crate::stack::{LayerId, Part, SourceState};
use crate::time::{Age, Instant};

use super::check::RunningCheck;
use super::collector::{CollectedStack, Collector};
use super::health::{Readiness, Shared};
use super::identity::Identity;
use super::part::PartView;
use super::results::HealthState;
use super::text::Text;
use super::traffic::Traffic;
use super::units::{Date, Since};

/// The state of this instance. It serializes as `/state.json`, and its `Display` is the content of
/// the status page.
#[derive(Debug, Serialize)]
pub(super) struct Overview {
    pub(super) status: Readiness,
    #[serde(flatten)]
    pub(super) identity: Identity,
    pub(super) time: Date,
    #[serde(rename = "uptime_seconds")]
    pub(super) uptime: Age,
    pub(super) checks: Vec<CheckView>,
    pub(super) sources: Vec<SourceView>,
    pub(super) stacks_total: usize,
    pub(super) stacks_degraded: usize,
    /// In the order of the registry. If there are too many, healthy ones are left out first.
    pub(super) stacks: Vec<StackView>,
    pub(super) changes: Vec<Change>,
}

#[derive(Debug, Serialize)]
pub(super) struct CheckView {
    pub(super) name: Text,
    pub(super) essential: bool,
    #[serde(rename = "verdict")]
    pub(super) health_state: HealthState,
    #[serde(rename = "turned_seconds_ago")]
    pub(super) changed: Option<Since>,
    #[serde(rename = "checked_seconds_ago")]
    pub(super) checked: Option<Age>,
    /// The last error. `None` unless the check is failing.
    pub(super) error: Option<Text>,
}

/// A source of settings, such as a file.
#[derive(Debug, Serialize)]
pub(super) struct SourceView {
    pub(super) name: Text,
    #[serde(rename = "applied_seconds_ago")]
    pub(super) applied: Option<Since>,
    #[serde(rename = "rejected_seconds_ago")]
    pub(super) rejected: Option<Since>,
    pub(super) error: Option<Text>,
    pub(super) unused_tables: Vec<Text>,
}

#[derive(Debug, Serialize)]
pub(super) struct StackView {
    pub(super) name: Text,
    pub(super) degraded: bool,
    #[serde(skip)]
    pub(super) state: State,
    /// `server` or `client`, if that can be inferred from the layers.
    pub(super) role: Option<&'static str>,
    pub(super) recent: Option<Traffic>,
    pub(super) parts: Vec<PartView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) keys: Option<Keys>,
}

/// The health state of a stack, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    /// Too many calls fail, or the circuit is open.
    Failing,
    /// Calls are slow, a layer is at its limit, or a key has a problem.
    Degraded,
    Healthy,
}

/// The stacks of a `PerKeyLayer`'s keys.
#[derive(Debug, Serialize)]
pub(super) struct Keys {
    pub(super) total: usize,
    pub(super) degraded: usize,
    /// The stacks of the first [`KEYS_MAX`] keys, with the degraded ones at the top.
    pub(super) listed: Vec<StackView>,
}

/// The last change of a check or a circuit.
#[derive(Debug, Serialize)]
pub(super) struct Change {
    #[serde(rename = "seconds_ago")]
    pub(super) age: Age,
    pub(super) name: Text,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key: Option<Text>,
    pub(super) event: &'static str,
}

const KEYS_MAX: usize = 20;
const CHANGES_MAX: usize = 10;

impl Overview {
    pub(super) fn new(
        shared: &Shared,
        collector: &Collector,
        all: &[CollectedStack],
        stacks_max: usize,
    ) -> Self {
        let (now, date) = (collector.now, Date::now());
        let views = ViewBuilder { collector, date };
        let checks = shared.checks.lock().clone();
        let states = all.iter().map(|stack| views.state(stack));
        let mut stacks: Vec<_> = states.zip(all.iter().enumerate()).collect();
        let degraded = stacks.iter().filter(|(state, _)| *state != State::Healthy);
        let stacks_degraded = degraded.count();
        stacks.sort_by_key(|(state, _)| *state);
        stacks.truncate(stacks_max);
        stacks.sort_by_key(|(_, (position, _))| *position);
        let stacks = stacks.into_iter();
        let sources = shared.registry.sources().into_iter();
        let identity = shared.identity.lock().clone();
        Self {
            status: shared.readiness(now),
            identity,
            time: date,
            uptime: Age::since(shared.began, now),
            changes: changes(&checks, all, now),
            checks: checks.iter().map(|check| views.check_view(check)).collect(),
            sources: sources.map(|source| views.source_view(source)).collect(),
            stacks_total: all.len(),
            stacks_degraded,
            stacks: stacks
                .map(|(state, (_, stack))| views.stack_view(stack, state).with_settings(stack))
                .collect(),
        }
    }
}

/// Builds the views of checks and stacks, as of the collector's last read of the counters.
struct ViewBuilder<'a> {
    collector: &'a Collector,
    date: Date,
}

impl ViewBuilder<'_> {
    fn since(&self, then: Instant) -> Since {
        let age = self.collector.now.saturating_duration_since(then);
        self.date.before(age)
    }

    fn check_view(&self, check: &RunningCheck) -> CheckView {
        let (results, now) = (check.results.lock(), self.collector.now);
        let health_state = results.health_state(now);
        CheckView {
            name: check.name.clone(),
            essential: check.is_essential,
            health_state,
            changed: results.changed_at().map(|then| self.since(then)),
            checked: results.checked_at().map(|then| Age::since(then, now)),
            error: results
                .error()
                .filter(|_| health_state == HealthState::Fails)
                .cloned(),
        }
    }

    fn source_view(&self, source: SourceState) -> SourceView {
        let (error, rejected) = source.rejected.unzip();
        SourceView {
            name: Text::new(&source.name),
            applied: source.applied.map(|then| self.since(then)),
            rejected: rejected.map(|then| self.since(then)),
            error: error.as_deref().map(Text::of_message),
            unused_tables: source.unused.iter().map(|name| Text::new(name)).collect(),
        }
    }

    fn state(&self, stack: &CollectedStack) -> State {
        let history = self.collector.record(stack).map(|record| &record.history);
        let parts = stack.stack.parts().iter();
        let mut degraded = parts.filter(|part| part.is_degraded()).peekable();
        let is_limited = degraded.peek().is_some();
        let is_open = degraded.any(|part| matches!(part, Part::Breaker(_)));
        let has_problem = |key| self.state(key) != State::Healthy;
        if is_open || history.is_some_and(|history| history.failing_since().is_some()) {
            State::Failing
        } else if is_limited
            || history.is_some_and(|history| history.slow_streak().is_some())
            || stack.keys.iter().any(has_problem)
        {
            State::Degraded
        } else {
            State::Healthy
        }
    }

    fn stack_view(&self, stack: &CollectedStack, state: State) -> StackView {
        let (parts, record) = (stack.stack.parts(), self.collector.record(stack));
        let role = parts.iter().find_map(|part| match part {
            Part::DeadlineServer(_) => Some("server"),
            Part::Retry(_) | Part::Breaker(_) => Some("client"),
            _ => None,
        });
        let view = |(layer_id, part): (LayerId, _)| {
            PartView::new(
                layer_id.to_string(),
                part,
                self.dry_run_counts(stack, layer_id),
                self.collector.now,
            )
        };
        StackView {
            name: Text::new(&stack.name),
            degraded: state != State::Healthy,
            state,
            role,
            recent: record.map(|record| Traffic::new(record, self.collector, self.date)),
            parts: stack.stack.layers_with_ids().map(view).collect(),
            keys: (!stack.keys.is_empty()).then(|| self.keys(&stack.keys)),
        }
    }

    /// Adds up one layer's dry-run counts over a stack and its keys. A layer that several keys
    /// share is counted once.
    fn dry_run_counts(&self, stack: &CollectedStack, layer_id: LayerId) -> Option<DryRunCounts> {
        let mut seen = HashSet::new();
        iter::once(stack)
            .chain(&stack.keys)
            .filter_map(|listed| {
                listed
                    .stack
                    .layers_with_ids()
                    .find(|(each, _)| *each == layer_id)
            })
            .filter_map(|(_, part)| part.dry_run())
            .filter(|dry_run| dry_run.is_on() && seen.insert(ptr::from_ref(*dry_run)))
            .filter_map(|dry_run| dry_run.last_minute(self.collector.now))
            .reduce(DryRunCounts::plus)
    }

    fn keys(&self, keys: &[CollectedStack]) -> Keys {
        let mut keys: Vec<_> = keys.iter().map(|key| (self.state(key), key)).collect();
        keys.sort_by_key(|&(state, key)| (state, &key.name));
        let listed = keys.iter().take(KEYS_MAX);
        Keys {
            total: keys.len(),
            degraded: keys.partition_point(|(state, _)| *state != State::Healthy),
            listed: listed
                .map(|(state, key)| self.stack_view(key, *state))
                .collect(),
        }
    }
}

impl StackView {
    fn with_settings(mut self, stack: &CollectedStack) -> Self {
        self.parts = self
            .parts
            .into_iter()
            .zip(stack.stack.parts())
            .map(|(view, part)| view.with_settings(part))
            .collect();
        self
    }
}

/// Returns the last change of each check and circuit, the newest first.
fn changes(checks: &[Arc<RunningCheck>], stacks: &[CollectedStack], now: Instant) -> Vec<Change> {
    let mut changes = Vec::new();
    for check in checks {
        let results = check.results.lock();
        let event = match results.health_state(now) {
            HealthState::Fails => "check fails",
            HealthState::Passes | HealthState::Unknown => "check passes",
        };
        let changed_at = results.changed_at();
        changes.extend(changed_at.map(|at| (at, check.name.as_str(), None, event)));
    }
    for stack in stacks {
        let keys = stack.keys.iter().map(|key| (Some(&*key.name), key));
        for (key, instance) in keys.chain([(None, stack)]) {
            let circuits = instance.stack.parts().iter().filter_map(|part| match part {
                Part::Breaker(breaker) => {
                    Some((breaker.admission_changed_at()?, breaker.state().admits()))
                }
                _ => None,
            });
            changes.extend(circuits.map(|(changed, admits)| {
                let event = if admits {
                    "circuit closed"
                } else {
                    "circuit opened"
                };
                (changed, &*stack.name, key, event)
            }));
        }
    }
    changes.sort_by_key(|(changed, ..)| Reverse(*changed));
    let newest = changes.into_iter().take(CHANGES_MAX);
    newest
        .map(|(changed, name, key, event)| Change {
            age: Age::since(changed, now),
            name: Text::new(name),
            key: key.map(Text::new),
            event,
        })
        .collect()
}
