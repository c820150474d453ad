//! The state of all checks and stacks at one moment.

use std::cmp::Reverse;
use std::sync::Arc;

use serde::Serialize;

use crate::stack::{Part, StackHandle};
use crate::time::{Age, Instant};

use super::check::Watched;
use super::health::{Readiness, Shared};
use super::part::PartView;
use super::results::Verdict;
use super::text::Text;

/// Serialized for programs. Its `Display` is the content of the status page.
#[derive(Debug, Serialize)]
pub(super) struct Overview {
    pub(super) status: Readiness,
    #[serde(rename = "uptime_seconds")]
    pub(super) uptime: Age,
    pub(super) checks: Vec<CheckView>,
    pub(super) stacks: Vec<StackView>,
    pub(super) changes: Vec<Change>,
}

#[derive(Debug, Serialize)]
pub(super) struct CheckView {
    pub(super) name: Text,
    pub(super) essential: bool,
    pub(super) verdict: Verdict,
    #[serde(rename = "turned_seconds_ago")]
    pub(super) turned: Option<Age>,
    #[serde(rename = "checked_seconds_ago")]
    pub(super) checked: Option<Age>,
    /// Only if the check fails.
    pub(super) error: Option<Text>,
}

#[derive(Debug, Serialize)]
pub(super) struct StackView {
    pub(super) name: Text,
    pub(super) parts: Vec<PartView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) keys: Option<Keys>,
}

/// The stacks of single keys.
#[derive(Debug, Serialize)]
pub(super) struct Keys {
    pub(super) total: usize,
    pub(super) degraded: usize,
    /// The first [`KEYS_MAX`], with the degraded ones at the top.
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

type Key = (Arc<str>, StackHandle);

const KEYS_MAX: usize = 20;
const CHANGES_MAX: usize = 10;

impl Overview {
    pub(super) fn new(shared: &Shared, now: Instant) -> Self {
        let checks = shared.checks.lock().clone();
        let stacks = shared.registry.stacks().into_iter();
        let stacks: Vec<_> = stacks.map(|stack| (stack.keys(), stack)).collect();
        Self {
            status: shared.readiness(now),
            uptime: Age::since(shared.began, now),
            changes: changes(&checks, &stacks, now),
            checks: checks
                .iter()
                .map(|check| CheckView::new(check, now))
                .collect(),
            stacks: stacks
                .iter()
                .map(|(keys, stack)| StackView::new(stack, keys, now))
                .collect(),
        }
    }
}

impl CheckView {
    fn new(check: &Watched, now: Instant) -> Self {
        let results = check.results.lock();
        let verdict = results.verdict(now);
        let age = |then: Option<Instant>| then.map(|then| Age::since(then, now));
        Self {
            name: check.name.clone(),
            essential: check.is_essential,
            verdict,
            turned: age(results.turned()),
            checked: age(results.checked()),
            error: results
                .error()
                .filter(|_| verdict == Verdict::Fails)
                .cloned(),
        }
    }
}

impl StackView {
    fn new(stack: &StackHandle, keys: &[Key], now: Instant) -> Self {
        let parts = stack.parts().iter();
        Self {
            name: Text::new(stack.name()),
            parts: parts
                .map(|part| PartView::new(part, now).with_settings(part))
                .collect(),
            keys: (!keys.is_empty()).then(|| Keys::new(keys, now)),
        }
    }

    fn of_key((key, stack): &Key, now: Instant) -> Self {
        let parts = stack.parts().iter();
        Self {
            name: Text::new(key),
            parts: parts.map(|part| PartView::new(part, now)).collect(),
            keys: None,
        }
    }

    pub(super) fn is_degraded(&self) -> bool {
        self.parts.iter().any(|part| part.degraded)
            || self.keys.as_ref().is_some_and(|keys| keys.degraded > 0)
    }
}

impl Keys {
    fn new(keys: &[Key], now: Instant) -> Self {
        let is_degraded = |(_, stack): &Key| stack.parts().iter().any(Part::is_degraded);
        let mut keys: Vec<_> = keys.iter().map(|key| (!is_degraded(key), key)).collect();
        keys.sort_by_key(|(is_healthy, (key, _))| (*is_healthy, Arc::clone(key)));
        let listed = keys.iter().take(KEYS_MAX);
        Self {
            total: keys.len(),
            degraded: keys.iter().filter(|(is_healthy, _)| !is_healthy).count(),
            listed: listed.map(|(_, key)| StackView::of_key(key, now)).collect(),
        }
    }
}

/// Returns the last change of each check and circuit, the newest first.
fn changes(
    checks: &[Arc<Watched>],
    stacks: &[(Vec<Key>, StackHandle)],
    now: Instant,
) -> Vec<Change> {
    let mut changes = Vec::new();
    for check in checks {
        let results = check.results.lock();
        let event = match results.verdict(now) {
            Verdict::Fails => "check fails",
            Verdict::Passes | Verdict::Unknown => "check passes",
        };
        let turned = results.turned();
        changes.extend(turned.map(|turned| (turned, check.name.as_str(), None, event)));
    }
    for (keys, stack) in stacks {
        let own = (None, stack);
        let keys = keys.iter().map(|(key, stack)| (Some(&**key), stack));
        for (key, instance) in keys.chain([own]) {
            let circuits = instance.parts().iter().filter_map(|part| match part {
                Part::Breaker(breaker) => Some((breaker.turned()?, breaker.state().admits())),
                _ => None,
            });
            changes.extend(circuits.map(|(turned, admits)| {
                let event = if admits {
                    "circuit closed"
                } else {
                    "circuit opened"
                };
                (turned, &**stack.name(), key, event)
            }));
        }
    }
    changes.sort_by_key(|(turned, ..)| Reverse(*turned));
    let newest = changes.into_iter().take(CHANGES_MAX);
    newest
        .map(|(turned, name, key, event)| Change {
            age: Age::since(turned, now),
            name: Text::new(name),
            key: key.map(Text::new),
            event,
        })
        .collect()
}
