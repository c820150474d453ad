//! Decides which settings each stack gets, and changes none before all are checked.

use crate::stack::changes::{ApplyFile, of_kind};
use crate::stack::handle::Sources;
use crate::stack::{Part, PartConfig, Preset, StackHandle, defaults};
use crate::value::Name;

use super::SettingsError;
use super::document::{Document, Value};

/// The key that names a preset, beside the names of parts.
const PRESET: &str = "preset";

/// New settings for one stack.
#[derive(Debug)]
pub(super) struct Change {
    stack: StackHandle,
    configs: Vec<PartConfig>,
    sources: Sources,
    /// The parts that the document's table was put over, each with the result.
    merged: Vec<Merged>,
}

type Merged = (PartConfig, PartConfig);

/// Plans the changes of all stacks.
///
/// # Errors
/// If a name is unknown, or if a setting of any stack is not allowed.
pub(super) fn plan(
    document: &Document<'_>,
    stacks: Vec<StackHandle>,
) -> Result<Vec<Change>, SettingsError> {
    check_names(document, &stacks)?;
    let changes = stacks.into_iter().map(|stack| {
        let change = Change::new(document, stack.name(), &stack, &[])?;
        let checked = stack.check(&change.configs, &change.sources);
        checked.map_err(|error| document.out_of_range(stack.name(), &error))?;
        Ok(change)
    });
    changes.collect()
}

/// Checks that each part in the document exists in a stack of that name.
fn check_names(document: &Document<'_>, stacks: &[StackHandle]) -> Result<(), SettingsError> {
    for (name, section) in &document.stacks {
        let same = stacks
            .iter()
            .filter(|stack| **stack.name() == **name.get_ref());
        let mut parts: Vec<_> = same.flat_map(StackHandle::parts).map(Part::kind).collect();
        if parts.is_empty() {
            let known = stacks.iter().map(|stack| &**stack.name()).collect();
            return Err(document.unknown(name, "there is no stack with this name", known));
        }
        parts.push(PRESET);
        let mut keys = document.table(section)?.keys();
        if let Some(part) = keys.find(|part| !parts.contains(&&**part.get_ref())) {
            return Err(document.unknown(part, "this stack has no such part", parts));
        }
    }
    Ok(())
}

impl Change {
    /// Puts the table called `name` over the code's settings of `stack`. `known` has results of
    /// the same table, so that most keys need no parsing.
    fn new(
        document: &Document<'_>,
        name: &str,
        stack: &StackHandle,
        known: &[Merged],
    ) -> Result<Self, SettingsError> {
        let section = document.stacks.get(name);
        let key = |name: &str| section.and_then(|section| section.get_ref().get(name));
        let mut sources = stack.sources.lock().clone();
        sources.file_preset = key(PRESET)
            .map(|preset| document.preset(preset))
            .transpose()?;
        let preset = sources.file_preset.map_or_else(Vec::new, Preset::configs);
        let old = sources.before_file.take().unwrap_or_default();

        let (mut configs, mut before_file, mut merged) = (Vec::new(), Vec::new(), Vec::new());
        for part in stack.parts() {
            let keys: Option<&Value<'_>> = key(part.kind());
            let preset = of_kind(&preset, part.kind());
            let code = of_kind(&old, part.kind());
            if keys.is_some() || preset.is_some() {
                let code = code.cloned().unwrap_or_else(|| part.config());
                let base = preset.map_or_else(|| code.clone(), PartConfig::cleared);
                let config = match (keys, known.iter().find(|(each, _)| each.is_same(&base))) {
                    (None, _) => base.clone(),
                    (Some(_), Some((_, config))) => config.clone(),
                    (Some(keys), None) => document.over(&base, keys)?,
                };
                configs.push(config.clone());
                merged.push((base, config));
                before_file.push(code);
            } else {
                // The document no longer mentions this part, or never did.
                configs.extend(code.cloned());
            }
        }
        sources.before_file = Some(before_file);
        Ok(Self {
            stack: stack.clone(),
            configs,
            sources,
            merged,
        })
    }

    /// Changes the stack in place, and the stacks of its keys.
    pub(super) fn apply(self, document: &Document<'_>) {
        let Some(keys) = self.stack.keys.clone() else {
            return self.store();
        };
        let mut changes = keys.changes().lock();
        let shared = self.stack.clone();
        let for_keys = ForKeys {
            name: shared.name().clone(),
            shared: self.merged.clone(),
        };
        // All are planned before any is stored, because keys can share a layer, such as a quota.
        let stacks = shared.keys();
        let planned = stacks
            .iter()
            .filter_map(|(_, key)| for_keys.plan(document, key));
        planned
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(Self::store);
        let last_file = shared.sources.lock().before_file.clone();
        self.store();
        for (_, key) in &stacks {
            key.share_settings(&shared);
        }
        let is_named = document.stacks.contains_key(&*for_keys.name);
        let file = is_named.then(|| for_keys.later(document.text.to_owned()));
        changes.record_file(file, &last_file.unwrap_or_default());
    }

    fn store(self) {
        *self.stack.sources.lock() = self.sources;
        self.stack.apply(&self.configs);
    }
}

/// Applies a file that was checked to the keys of a `PerKeyLayer`.
///
/// No key can reject the file, because the result would depend on which keys are in use.
struct ForKeys {
    name: Name,
    /// The results for the keys without room. A key gets them for a part in which its own
    /// settings and those of the file are out of range together.
    shared: Vec<Merged>,
}

impl ForKeys {
    fn plan(&self, document: &Document<'_>, key: &StackHandle) -> Option<Change> {
        let mut change = Change::new(document, &self.name, key, &self.shared).ok()?;
        let in_range = |config: PartConfig| {
            if defaults::alone(config.clone()).validate().is_ok() {
                return Some(config);
            }
            let mut shared = self.shared.iter().map(|(_, shared)| shared);
            shared
                .find(|shared| shared.kind() == config.kind())
                .cloned()
        };
        change.configs = change.configs.into_iter().filter_map(in_range).collect();
        Some(change)
    }

    fn later(self, text: String) -> ApplyFile {
        Box::new(move |key| {
            let document = Document::parse(&text).ok();
            if let Some(change) = document.and_then(|document| self.plan(&document, key)) {
                change.store();
            }
        })
    }
}
