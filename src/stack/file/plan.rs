//! Decides which settings each stack gets, and changes none before all are checked.

use std::sync::Arc;

use crate::error::ConfigError;
use crate::layer::Phase;
use crate::stack::handle::Sources;
use crate::stack::slot::{Configs, Slot, TableName};
use crate::stack::{PartConfig, Preset, StackHandle, defaults};
use crate::time;
use crate::value::Name;

use super::SettingsError;
use super::document::Document;
use super::report::Differences;
use super::section::{KEYS, PRESET, Section, written};

/// Validated new settings for one stack, and for the stacks of its keys.
pub(super) struct Plan {
    stack: StackHandle,
    basis: Basis,
}

/// The input of a plan. It is kept to configure keys that are added later.
struct Basis {
    name: Name,
    /// The documents that have a table with this name, in their order.
    documents: Vec<Arc<Document>>,
    code: Code,
    /// The result for the stack itself. Most keys have the same.
    change: Change,
}

/// A stack's settings as its code set them, without any overrides from sources.
struct Code {
    sources: Sources,
    parts: Vec<CodePart>,
}

struct CodePart {
    slot: Slot,
    table: TableName,
    config: PartConfig,
}

#[derive(Clone, Default)]
struct Change {
    configs: Configs,
    sources: Sources,
}

impl Plan {
    /// Merges the documents into the code's settings of `stack`.
    ///
    /// # Errors
    /// If a setting is not allowed.
    pub(super) fn new(
        documents: &[Arc<Document>],
        stack: &StackHandle,
    ) -> Result<Self, SettingsError> {
        let has_table =
            |document: &&Arc<Document>| Section::root(document).get(stack.name()).is_some();
        let mut basis = Basis {
            name: stack.name().clone(),
            documents: documents.iter().filter(has_table).cloned().collect(),
            code: Code::of(stack),
            change: Change::default(),
        };
        basis.change = basis.checked(stack, None)?;
        // A key's own settings are unknown until its first call. So check its table against the
        // overflow stack's settings.
        for section in basis.sections(None).iter().filter(|_| stack.keys.is_some()) {
            for (key, _) in section.get(KEYS).into_iter().flat_map(|keys| keys.entries) {
                basis.checked(stack, Some(key))?;
            }
        }
        let stack = stack.clone();
        Ok(Self { stack, basis })
    }

    /// Changes the stack in place, and the stacks of its keys.
    pub(super) fn apply(self, log: &mut Differences, phase: Phase) {
        let Self { stack, basis } = self;
        log.overridden(&basis.sections(None), &stack);
        let mut unchanged = Vec::new();
        let store = || unchanged = basis.store(basis.change.clone(), &stack, None, phase);
        let Some(keys) = &stack.keys else {
            return log.record(&basis.name, &stack, store);
        };
        let mut changes = keys.changes().lock();
        // All are planned before any is stored, because keys can share a layer, such as a quota.
        let own = stack.keys();
        let planned: Vec<_> = own
            .iter()
            .map(|(key, own)| basis.for_key(key, own))
            .collect();
        log.record(&basis.name, &stack, store);
        for ((key, own), change) in own.iter().zip(planned) {
            let Some(change) = change else { continue };
            let is_named = change.sources.has_key_table || own.sources.lock().has_key_table;
            let store = || drop(basis.store(change, own, Some(key), phase));
            if is_named {
                log.record(&format!("{}.{KEYS}.{key}", basis.name), own, store);
            } else {
                store();
            }
            own.share_settings(&stack);
        }
        let last_file = basis.code.sources.before_file.clone();
        let later = move |key: &str, own: &StackHandle| {
            if let Some(change) = basis.for_key(key, own) {
                basis.store(change, own, Some(key), Phase::Running);
            }
        };
        changes.record_file(Box::new(later), &last_file, &unchanged);
    }
}

impl Basis {
    fn sections(&self, key: Option<&str>) -> Vec<Section<'_>> {
        Section::all(&self.documents, &self.name, key)
    }

    fn checked(&self, stack: &StackHandle, key: Option<&str>) -> Result<Change, SettingsError> {
        let sections = self.sections(key);
        let change = self.code.under(&sections, |_, _| None)?;
        let Err((slot, error)) = stack.check(&change.configs, &change.sources) else {
            return Ok(change);
        };
        let table = change.sources.table_name(slot);
        let allowed = self.code.explain(&error, &sections);
        let in_section = sections
            .iter()
            .rev()
            .find_map(|each| each.out_of_range(&table, &error, &allowed));
        let from_code = || Some(sections.last()?.contradicts(&table, &error, &allowed));
        // No section is left, so the code's settings return. They contradict a change that was made
        // through a handle.
        let unnamed = || SettingsError::unreadable(format!("{}.{error}", self.name));
        Err(in_section.or_else(from_code).unwrap_or_else(unnamed))
    }

    /// Plans the change for one key. A key never causes a source to be rejected, because the result
    /// would then depend on which keys are in use. If a layer's merged settings are out of range
    /// for this key, it gets the settings that were checked for the overflow stack.
    fn for_key(&self, key: &str, stack: &StackHandle) -> Option<Change> {
        let sections = self.sections(Some(key));
        let has_key_table = sections.len() > self.documents.len();
        let known = |slot: Slot, code: &PartConfig| {
            let is_same = self
                .code
                .parts
                .iter()
                .any(|shared| shared.slot == slot && shared.config.is_same(code));
            self.change
                .configs
                .get(&slot)
                .filter(|_| is_same && !has_key_table)
                .cloned()
        };
        let mut change = Code::of(stack).under(&sections, known).ok()?;
        change.sources.has_key_table = has_key_table;
        let is_valid = |config: &PartConfig| defaults::alone(config.clone()).validate().is_ok();
        let in_range = |(slot, config)| {
            let checked = || {
                self.code
                    .under(&sections, |_, _| None)
                    .ok()?
                    .configs
                    .remove(&slot)
                    .filter(is_valid)
            };
            Some((slot, Some(config).filter(is_valid).or_else(checked)?))
        };
        change.configs = change.configs.into_iter().filter_map(in_range).collect();
        Some(change)
    }

    /// Applies `change` to `stack`. Returns the switches and chaos layers that keep their settings,
    /// because their own tables are unchanged.
    fn store(
        &self,
        mut change: Change,
        stack: &StackHandle,
        key: Option<&str>,
        phase: Phase,
    ) -> Vec<Slot> {
        let mut unchanged = Vec::new();
        for (slot, part) in stack
            .tables()
            .filter(|(_, part)| part.tables_id().is_some())
        {
            let Some(config) = change.configs.remove(&slot) else {
                continue;
            };
            let is_named = change.sources.before_file.contains_key(&slot);
            let table = change.sources.table_name(slot);
            let since = self
                .sections(key)
                .iter()
                .filter_map(|section| section.since(&table))
                .max()
                .unwrap_or_else(time::now);
            if !part.follow(&self.name, is_named.then_some(config), since, phase) {
                unchanged.push(slot);
            }
        }
        let may_be_first_use = key.is_none() || change.sources.has_key_table;
        *stack.sources.lock() = change.sources;
        stack.apply(&change.configs, phase);
        if may_be_first_use {
            let tables: Vec<_> = stack
                .table_names()
                .into_iter()
                .map(|(_, table)| table)
                .chain([PRESET.into()])
                .collect();
            for section in self.sections(key) {
                section.mark_as_used(&tables);
            }
        }
        unchanged
    }
}

impl Code {
    fn of(stack: &StackHandle) -> Self {
        let sources = stack.sources.lock().clone();
        let parts = stack
            .tables()
            .map(|(slot, part)| CodePart {
                slot,
                table: sources.table_name(slot),
                config: part
                    .code()
                    .or_else(|| sources.before_file.get(&slot).cloned())
                    .unwrap_or_else(|| part.config()),
            })
            .collect();
        Self { sources, parts }
    }

    /// Merges these sections into the code's settings, and returns the change. `known` returns the
    /// result for a layer whose table need not be parsed again.
    fn under(
        &self,
        sections: &[Section<'_>],
        known: impl Fn(Slot, &PartConfig) -> Option<PartConfig>,
    ) -> Result<Change, SettingsError> {
        let mut sources = self.sources.clone();
        let mut configs = Configs::new();
        let last_file = std::mem::take(&mut sources.before_file);
        sources.file_preset = None;
        for section in sections {
            sources.file_preset = section.preset()?.or(sources.file_preset);
        }
        let preset = sources.file_preset.map_or_else(Vec::new, Preset::configs);
        for CodePart {
            slot,
            table,
            config: code,
        } in &self.parts
        {
            let in_preset = preset.iter().any(|config| config.kind() == slot.kind);
            let mut naming = sections
                .iter()
                .filter(|each| each.entries.contains_key(&**table));
            if in_preset || naming.clone().next().is_some() {
                let base = || {
                    if in_preset {
                        code.cleared()
                    } else {
                        code.clone()
                    }
                };
                let read = || naming.try_fold(base(), |base, section| section.over(&base, table));
                configs.insert(*slot, known(*slot, code).map_or_else(read, Ok)?);
                sources.before_file.insert(*slot, code.clone());
            } else if last_file.contains_key(slot) {
                // No source names this layer any more.
                configs.insert(*slot, code.clone());
            }
        }
        Ok(Change { configs, sources })
    }

    /// Returns the error's text on the allowed range. If that text names another setting, and the
    /// code has set it, adds that setting's value.
    fn explain(&self, error: &ConfigError, sections: &[Section<'_>]) -> String {
        let other = error.allowed().split('`').nth(1).unwrap_or_default();
        let value = other.split_once('.').and_then(|(kind, name)| {
            let sets_it = |section: &Section<'_>| {
                let keys = section.settings(kind, kind);
                keys.is_ok_and(|keys| keys.contains_key(name))
            };
            let part = self.parts.iter().find(|part| part.table == kind)?;
            written(&part.config)
                .remove(name)
                .filter(|_| !sections.iter().any(sets_it))
        });
        let note = value.map(|value| format!("; the code sets `{other}` to {value}"));
        error.allowed().to_owned() + &note.unwrap_or_default()
    }
}
