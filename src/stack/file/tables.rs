//! Checks the names of stacks, keys and layers in a source.
//!
//! A table may be for a stack that does not exist now. Only a name that is new in its source can be
//! rejected for that, so a stack that was dropped never blocks a later change.

use std::collections::{BTreeMap, BTreeSet};

use toml::Table;

use crate::stack::StackHandle;
use crate::stack::layer_id::TableName;

use super::SettingsError;
use super::document::Document;
use super::names::{nearest, nearest_stack_name};
use super::reader::{Expectation, ReadError};
use super::report::Path;
use super::section::{KEYS, OPTIONAL, PRESET, Section, read_layer_config};

/// The maximum number of unknown names that are checked for typos. It keeps the time of a load
/// linear.
const MAX_TYPO_CHECKS: usize = 32;

/// Checks a document, and returns the tables that no stack has used so far. `last` is the previous
/// document of the same source.
pub(super) fn check(
    document: &Document,
    last: Option<&Document>,
    stacks: &[StackHandle],
) -> Result<BTreeSet<Path>, SettingsError> {
    let mut by_name = BTreeMap::<_, Vec<_>>::new();
    for stack in stacks {
        by_name
            .entry(document.spell(stack.name()))
            .or_default()
            .push(stack);
    }
    let known: Vec<_> = by_name.keys().map(|name| &**name).collect();
    let mut unused = BTreeSet::new();
    let mut typo_checks = 0..MAX_TYPO_CHECKS;
    for name in document.stacks.keys() {
        let section = Section::root(document).table(name)?;
        let mut check = Check {
            stacks: by_name.get(&**name).map_or(&[], Vec::as_slice),
            is_optional: section.is_optional()?,
            last,
            unused: &mut unused,
        };
        if check.stacks.is_empty()
            && check.is_strict(&[name])
            && typo_checks.next().is_some()
            && let Some(meant) = nearest_stack_name(name, &known)
        {
            let missing = "there is no stack with this name";
            let error = document.unknown_name_error(&[name], missing, Some(meant), known);
            return Err(error.with_advice("if it is built later, add `optional = true`"));
        }
        check.check_layer_tables(&section, &[OPTIONAL, KEYS])?;
        if section.entries.contains_key(KEYS) {
            check.check_key_tables(&section)?;
        }
    }
    Ok(unused)
}

/// Checks the top-level table with one stack name.
struct Check<'a> {
    /// The stacks with this name.
    stacks: &'a [&'a StackHandle],
    is_optional: bool,
    last: Option<&'a Document>,
    unused: &'a mut BTreeSet<Path>,
}

impl Check<'_> {
    fn check_key_tables(&mut self, stack: &Section<'_>) -> Result<(), SettingsError> {
        let path = stack.path_to(&[KEYS]);
        let has_no_keys = self.stacks.iter().all(|stack| stack.keys.is_none());
        if has_no_keys && !self.stacks.is_empty() && self.is_strict(&path) {
            let allowed = "left out, because this stack is not a `PerKeyLayer`";
            return Err(stack.document.invalid_value(&path, allowed));
        }
        let keys = stack.table(KEYS)?;
        for key in keys.entries.keys() {
            self.check_layer_tables(&keys.table(key)?, &[])?;
        }
        Ok(())
    }

    /// Checks each layer's table in a section. Skips the entries that are named in `others`.
    fn check_layer_tables(
        &mut self,
        section: &Section<'_>,
        others: &[&str],
    ) -> Result<(), SettingsError> {
        section.preset()?;
        let own: Vec<_> = self
            .stacks
            .iter()
            .flat_map(|stack| stack.table_names())
            .map(|(_, name)| name)
            .chain([PRESET.into()])
            .collect();
        for table in section
            .entries
            .keys()
            .filter(|key| !others.contains(&&***key))
        {
            let path = section.path_to(&[table]);
            if !own.iter().any(|name| name == table) {
                let may_be_added = self.stacks.is_empty() || !self.is_strict(&path);
                match kind_of(table).filter(|_| may_be_added) {
                    Some(kind) => check_without_stack(section, table, kind)?,
                    None => return Err(self.no_such_layer(section, table, &own)),
                }
            }
            let was_unused = self.last.is_some_and(|last| last.unused.contains(&path));
            if self.is_strict(&path) || (was_unused && !self.is_optional) {
                self.unused
                    .insert(path.into_iter().map(str::to_owned).collect());
            }
        }
        Ok(())
    }

    /// Returns true if this name is new, and is not declared optional.
    fn is_strict(&self, path: &[&str]) -> bool {
        let was_there = self.last.is_some_and(|last| {
            let (name, outer) = path.split_last().unwrap_or((&"", &[]));
            outer
                .iter()
                .try_fold(Section::root(last), |section, name| section.get(name))
                .is_some_and(|section| section.entries.contains_key(*name))
        });
        !was_there && !self.is_optional
    }

    fn no_such_layer(
        &self,
        section: &Section<'_>,
        table: &str,
        own: &[TableName],
    ) -> SettingsError {
        let all = [kinds(), &[PRESET]].concat();
        let known = match self.stacks {
            [] => all.clone(),
            _ => own.iter().map(AsRef::as_ref).collect(),
        };
        // `trace` is not a typo of `rate`, even if the stack has only a rate limit.
        let nearest = nearest(table, &[&all[..], &[KEYS, OPTIONAL]].concat())
            .filter(|name| kind_of(table).is_none() && *name != table)
            .filter(|name| known.contains(name) || !all.contains(name));
        let path = section.path_to(&[table]);
        let outer = section.path_to(&[]);
        let missing = "this stack has no such part";
        let error = section
            .document
            .unknown_name_error(&path, missing, nearest, known);
        let may_have_dot = self.stacks.is_empty() || outer.len() > 1;
        if may_have_dot && nearest.is_none() && section.get(table).is_some() {
            let name = outer.last().unwrap_or(&"");
            return error.with_advice(&format!(
                "a name with dots needs quotes: \"{name}.{table}\""
            ));
        }
        error
    }
}

/// Checks the table of a layer that no stack has yet. Most ranges depend on the code's settings,
/// and are checked when the stack is built. The only range error that is rejected here is an
/// invalid zero, because it is invalid in every stack.
fn check_without_stack(
    section: &Section<'_>,
    table: &str,
    kind: &str,
) -> Result<(), SettingsError> {
    let Ok(default) = read_layer_config(kind, Table::new()) else {
        let allowed = "left out, because the program was built without the feature of this part";
        return Err(section
            .document
            .invalid_value(&section.path_to(&[table]), allowed));
    };
    let Err(error) = section.merge_into(&default, table)?.validate() else {
        return Ok(());
    };
    let is_zero = matches!(error.allowed(), "at least 1" | "above zero");
    match section.out_of_range(table, &error, error.allowed()) {
        Some(error) if is_zero => Err(error),
        _ => Ok(()),
    }
}

/// Returns the kind of the layer that a table is for: `rate` for `rate` and `rate_2`.
fn kind_of(table: &str) -> Option<&'static str> {
    let name = match table.rsplit_once('_') {
        Some((kind, number)) if number.parse().is_ok_and(|number: u8| number > 1) => kind,
        _ => table,
    };
    kinds().iter().copied().find(|kind| *kind == name)
}

/// Returns all kinds of layers. They are taken from the deserializer's error for an unknown kind.
fn kinds() -> &'static [&'static str] {
    match read_layer_config("", Table::new()) {
        Err(ReadError {
            expectation: Expectation::Choice(kinds),
            ..
        }) => kinds,
        other => unreachable!("a part without a kind was read as {other:?}"),
    }
}
