//! Reports the changes of settings, their errors, and the tables that no stack uses.

use std::collections::{BTreeMap, BTreeSet};

use toml::Value;

use crate::layer::Phase;
use crate::stack::StackHandle;
use crate::sync::Lock;
use crate::telemetry::{Gauge, Labels, event, minor_event, warning};

use super::SettingsError;
use super::document::Origin;
use super::error::quotable;
use super::section::{KEYS, Section, to_table};

/// The maximum number of changes or tables that a report names.
const MAX_NAMES_IN_REPORT: usize = 20;

/// The keys that lead to a table, such as `payments` and `retry`.
pub(super) type Path = Vec<String>;

/// The result of a change that was applied.
#[derive(Debug)]
pub(super) struct Applied {
    pub(super) differences: Differences,
    /// The tables for stacks and layers that do not exist.
    pub(super) unused: Vec<String>,
    pub(super) phase: Phase,
}

/// Counts and logs a change of one source.
pub(super) fn report(
    origin: &Origin,
    result: Result<Applied, SettingsError>,
) -> Result<(), SettingsError> {
    let labels = labels(origin);
    let count = |outcome| {
        labels.counter_by(
            "mainstay_reloads_total",
            "Changes of settings from a file or another source, by outcome.",
            &[("outcome", outcome)],
        )
    };
    // Register both counters, so that both series exist from the first load.
    let applied = count("applied");
    let rejected = count("rejected");
    let Applied {
        differences,
        unused,
        phase,
    } = result.inspect_err(|error| {
        rejected.increment(1);
        warning(&labels, "rejected settings", format_args!("{error}"));
    })?;
    applied.increment(1);
    let changes = match &differences.0[..] {
        [] => "no setting changed".to_owned(),
        lines => lines.join("; "),
    };
    let log = match phase {
        Phase::Building => minor_event,
        Phase::Running => event,
    };
    log(
        &labels,
        "applied settings",
        format_args!("{origin}: {changes}"),
    );
    if !unused.is_empty() {
        let tables = unused.join(", ");
        let advice = "check the names, or add `optional = true`";
        warning(
            &labels,
            "no stack uses these settings yet",
            format_args!("{tables}; {advice}"),
        );
    }
    Ok(())
}

fn labels(origin: &Origin) -> Labels {
    Labels::new("registry", origin.to_string().into())
}

/// The settings that one load has changed, such as `payments.retry.attempts: 3 -> 4`.
#[derive(Debug, Default)]
pub(super) struct Differences(Vec<String>);

impl Differences {
    /// Runs `change`, and records its effect on `stack`.
    pub(super) fn record(&mut self, name: &str, stack: &StackHandle, change: impl FnOnce()) {
        if self.is_full() {
            return change();
        }
        let before = stack.configs();
        change();
        for ((table, part), old) in stack.layers_with_ids().zip(before) {
            let new = part.config();
            if new == old {
                continue;
            }
            let old = to_table(&old);
            let new = to_table(&new);
            for key in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
                let text =
                    |value: Option<&Value>| value.map_or("default".to_owned(), Value::to_string);
                let old = text(old.get(key));
                let new = text(new.get(key));
                if old != new {
                    self.push(format!("{}.{table}.{key}: {old} -> {new}", quotable(name)));
                }
            }
        }
    }

    /// Records the settings that have no effect, because a later source has another value.
    pub(super) fn record_overridden(&mut self, sections: &[Section<'_>], stack: &StackHandle) {
        if sections.len() < 2 {
            return;
        }
        for (layer_id, table) in stack.table_names() {
            let mut earlier = BTreeMap::new();
            for section in sections {
                let origin = &section.document.origin;
                for (key, value) in section.settings(&table, layer_id.kind).unwrap_or_default() {
                    let loser = earlier.insert(key.clone(), (origin, value.clone()));
                    if let Some((loser, _)) = loser.filter(|(_, lost)| *lost != value) {
                        let name = quotable(stack.name());
                        self.push(format!("{name}.{table}.{key}: {origin} overrides {loser}"));
                    }
                }
            }
        }
    }

    fn push(&mut self, line: String) {
        if !self.is_full() {
            let is_last = self.0.len() == MAX_NAMES_IN_REPORT;
            self.0
                .push(if is_last { "and more".to_owned() } else { line });
        }
    }

    fn is_full(&self) -> bool {
        self.0.len() > MAX_NAMES_IN_REPORT
    }
}

/// The tables of a source that no stack has used so far.
#[derive(Debug)]
pub(super) struct Unused(Lock<UnusedTables>);

#[derive(Debug)]
struct UnusedTables {
    paths: BTreeSet<Path>,
    count: CountGauge,
}

impl Unused {
    pub(super) fn new(origin: &Origin) -> Self {
        let gauge = labels(origin).gauge(
            "mainstay_settings_unused_tables",
            "Tables of a source of settings that no stack has used.",
        );
        Self(Lock::new(UnusedTables {
            paths: BTreeSet::new(),
            count: CountGauge::new(gauge),
        }))
    }

    pub(super) fn replace_all(&self, tables: BTreeSet<Path>) {
        self.change(|all| *all = tables);
    }

    pub(super) fn remove(&self, path: &[&str]) {
        self.change(|all| _ = all.remove(&to_owned_path(path)));
    }

    pub(super) fn contains(&self, path: &[&str]) -> bool {
        self.0.lock().paths.contains(&to_owned_path(path))
    }

    /// Returns the names of the first few unused tables. A key's table is unused until the first
    /// call with that key, so it is included only if `with_keys` is true.
    pub(super) fn names(&self, with_keys: bool) -> Vec<String> {
        let all = self.0.lock();
        let is_key = |path: &Path| path.get(1).is_some_and(|name| name == KEYS);
        let mut paths = all.paths.iter().filter(|path| with_keys || !is_key(path));
        let mut names: Vec<_> = paths
            .by_ref()
            .take(MAX_NAMES_IN_REPORT)
            .map(|path| quotable(&path.join(".")))
            .collect();
        let more = paths.count();
        if more > 0 {
            names.push(format!("and {more} more"));
        }
        names
    }

    fn change(&self, change: impl FnOnce(&mut BTreeSet<Path>)) {
        let tables = &mut *self.0.lock();
        change(&mut tables.paths);
        tables.count.set(tables.paths.len());
    }
}

pub(super) fn to_owned_path(path: &[&str]) -> Path {
    path.iter().copied().map(str::to_owned).collect()
}

/// A gauge that is set to a count. It returns to zero when it is dropped.
#[derive(Debug)]
pub(super) struct CountGauge {
    gauge: Gauge,
    value: f64,
}

impl CountGauge {
    const fn new(gauge: Gauge) -> Self {
        Self { gauge, value: 0.0 }
    }

    /// Returns the gauge that is 1 while the last change of a source is rejected.
    pub(super) fn of_rejection(origin: &Origin) -> Self {
        Self::new(labels(origin).gauge(
            "mainstay_settings_rejected",
            "1 while the last change of a source of settings is rejected.",
        ))
    }

    pub(super) fn set(&mut self, count: usize) {
        let value = u32::try_from(count).map_or(f64::from(u32::MAX), f64::from);
        self.gauge.increment(value - self.value);
        self.value = value;
    }
}

impl Drop for CountGauge {
    fn drop(&mut self) {
        self.set(0);
    }
}
