//! The table of one stack or of one key in one source.

use std::sync::Arc;

use toml::{Table, Value};

use crate::error::ConfigError;
use crate::stack::layer_id::TableName;
use crate::stack::{PartConfig, Preset};
use crate::time::Instant;
use crate::value::Rate;

use super::SettingsError;
use super::document::Document;
use super::former_names::current_name;
use super::names::nearest;
use super::reader::{Expectation, ReadError, boolean, read};
use super::report::to_owned_path;

/// The keys that a section can have beside the names of layers.
pub(super) const PRESET: &str = "preset";
pub(super) const OPTIONAL: &str = "optional";
pub(super) const KEYS: &str = "keys";

/// The balancer's table of weights. Its entries are merged one by one, like separate settings.
const WEIGHTS: &str = "weights";

/// The setting that a single value stands for, as in `timeout = "5s"`.
const MAIN_SETTINGS: &[(&str, &str)] = &[
    ("bulkhead", "concurrency"),
    ("deadline", "total"),
    ("hedge", "share"),
    ("quota", "requests"),
    ("rate", "limits"),
    ("retry", "attempts"),
    ("timeout", "limit"),
];

#[derive(Clone, Debug)]
pub(super) struct Section<'a> {
    pub(super) document: &'a Document,
    path: Vec<&'a str>,
    pub(super) entries: &'a Table,
}

impl<'a> Section<'a> {
    /// Returns the table that contains all stacks.
    pub(super) const fn root(document: &'a Document) -> Self {
        Self {
            document,
            path: Vec::new(),
            entries: &document.stacks,
        }
    }

    /// Returns the sections of a stack, or of one key of it. Later sections override earlier ones.
    pub(super) fn all(documents: &'a [Arc<Document>], stack: &str, key: Option<&str>) -> Vec<Self> {
        let mut sections = Vec::new();
        for document in documents {
            if let Some(of_stack) = Self::root(document).get(stack) {
                let of_key = key.and_then(|key| of_stack.get(KEYS)?.get(key));
                sections.push(of_stack);
                sections.extend(of_key);
            }
        }
        sections
    }

    /// Returns an inner table.
    pub(super) fn get(&self, name: &str) -> Option<Self> {
        let (name, value) = self.entries.get_key_value(&*self.document.spell(name))?;
        Some(Self {
            document: self.document,
            path: self.path_to(&[name]),
            entries: value.as_table()?,
        })
    }

    /// As [`get`](Self::get), but returns an error if `name` is not a table.
    pub(super) fn table(&self, name: &str) -> Result<Self, SettingsError> {
        let allowed = format!(
            "a table, such as [{}]",
            self.path_to(&[name, "timeout"]).join(".")
        );
        self.get(name)
            .ok_or_else(|| self.invalid_value(&[name], &allowed))
    }

    pub(super) fn path_to<'p>(&self, inner: &[&'p str]) -> Vec<&'p str>
    where
        'a: 'p,
    {
        [&self.path, inner].concat()
    }

    /// Records that a stack has used this section's tables with these names.
    pub(super) fn mark_as_used(&self, tables: &[TableName]) {
        for table in tables
            .iter()
            .filter(|table| self.entries.contains_key(&***table))
        {
            self.document.unused.remove(&self.path_to(&[table]));
        }
    }

    /// Returns when a `chaos` table last changed.
    pub(super) fn chaos_changed_at(&self, table: &str) -> Option<Instant> {
        let path = to_owned_path(&self.path_to(&[table]));
        let (_, since) = self.document.chaos_tables.get(&path)?;
        Some(*since)
    }

    /// Returns the `chaos` tables in this section and below it, with their paths.
    pub(super) fn chaos_tables(&self) -> Vec<(Vec<String>, Value)> {
        let mut found = Vec::new();
        for (name, value) in self.entries {
            // Layers are named in a stack's table (depth 1), or in a key's table (depth 3).
            if matches!(self.path.len(), 1 | 3) && name.starts_with("chaos") {
                found.push((to_owned_path(&self.path_to(&[name])), value.clone()));
            } else if let Some(inner) = self.get(name).filter(|_| self.path.len() < 3) {
                found.extend(inner.chaos_tables());
            }
        }
        found
    }

    pub(super) fn preset(&self) -> Result<Option<Preset>, SettingsError> {
        self.entries
            .get(PRESET)
            .map(read)
            .transpose()
            .map_err(|error| self.read_error(PRESET, &error.path, &error.expectation))
    }

    pub(super) fn is_optional(&self) -> Result<bool, SettingsError> {
        let Some(value) = self.entries.get(OPTIONAL) else {
            return Ok(false);
        };
        boolean(value).ok_or_else(|| self.invalid_value(&[OPTIONAL], "true or false"))
    }

    /// Returns the settings in a layer's table. Former names of settings are replaced by the
    /// current ones.
    pub(super) fn settings(&self, table: &str, kind: &str) -> Result<Table, SettingsError> {
        let main = MAIN_SETTINGS.iter().find(|(each, _)| *each == kind);
        let one = |name: &str, value: Value| Ok(Table::from_iter([(name.to_owned(), value)]));
        let keys = match self.entries.get(table) {
            None => return Ok(Table::new()),
            Some(Value::Table(keys)) => keys,
            Some(value) => match (boolean(value), main) {
                // Set both `on` and `share`, so that the effect does not depend on the code's
                // settings.
                (is_on, _) if kind == "switch" => {
                    let share = is_on.map_or_else(|| value.clone(), |_| "100%".into());
                    let on = Value::from(is_on.unwrap_or(true));
                    return Ok(Table::from_iter([
                        ("on".to_owned(), on),
                        ("share".to_owned(), share),
                    ]));
                }
                (Some(is_on), _) => return one("enabled", is_on.into()),
                (None, Some((_, name))) => return one(name, value.clone()),
                (None, None) => {
                    let header = self.path_to(&[table]).join(".");
                    let allowed = format!("\"off\", or a table of settings: [{header}]");
                    return Err(self.invalid_value(&[table], &allowed));
                }
            },
        };
        let is_twice =
            |name: &&String| current_name(name) != *name && keys.contains_key(current_name(name));
        if let Some(name) = keys.keys().find(is_twice) {
            let allowed = format!(
                "left out, because `{}` is the same setting",
                current_name(name)
            );
            return Err(self.invalid_value(&[table, name], &allowed));
        }
        Ok(with_current_names(keys.clone()))
    }

    /// Returns `base` with this section's settings for the layer merged into it.
    pub(super) fn merge_into(
        &self,
        base: &PartConfig,
        table: &str,
    ) -> Result<PartConfig, SettingsError> {
        let mut keys = to_table(base);
        // Unset settings stay unset, so that they are derived from this section's settings.
        let unset = base.unset_setting_names();
        keys.retain(|name, _| !unset.contains(&name));
        let mut own = self.settings(table, base.kind())?;
        if let (Some(Value::Table(earlier)), Some(Value::Table(weights))) =
            (keys.get(WEIGHTS), own.get_mut(WEIGHTS))
        {
            for (name, weight) in earlier {
                if !weights.contains_key(name) && !weights.contains_key(&*self.document.spell(name))
                {
                    weights.insert(name.clone(), weight.clone());
                }
            }
        }
        keys.extend(own);
        read_layer_config(base.kind(), keys).map_err(|error| {
            let within_part = error.path.get(1..).unwrap_or_default();
            self.read_error(table, within_part, &error.expectation)
        })
    }

    /// Reports a setting that is out of range, if this section sets it.
    pub(super) fn out_of_range(
        &self,
        table: &str,
        error: &ConfigError,
        allowed: &str,
    ) -> Option<SettingsError> {
        let settings = self.settings(table, error.part()?).ok()?;
        let path = match settings.get(WEIGHTS) {
            Some(Value::Table(weights)) if error.field().ends_with(WEIGHTS) => {
                let is_for = |name: &str| error.value().ends_with(&format!(" for {name}"));
                let is_meant = |name: &&String| is_for(&format!("{name:?}")) || is_for("all");
                vec![WEIGHTS.to_owned(), weights.keys().find(is_meant)?.clone()]
            }
            _ => find(&settings.into(), error.field().rsplit('.').next()?)?,
        };
        let path: Vec<_> = [table]
            .into_iter()
            .chain(path.iter().map(String::as_str))
            .collect();
        Some(self.invalid_value(&path, allowed))
    }

    /// Reports a setting from the code that contradicts this section.
    pub(super) fn contradiction_error(
        &self,
        table: &str,
        error: &ConfigError,
        allowed: &str,
    ) -> SettingsError {
        let field = self.path_to(&[table, error.field()]).join(".");
        let error = SettingsError::invalid_value(&field, error.value(), allowed);
        self.document
            .add_location(self.document.find(&self.path).key_start, error)
    }

    fn read_error(&self, key: &str, inner: &[String], expectation: &Expectation) -> SettingsError {
        let path: Vec<_> = [key]
            .into_iter()
            .chain(inner.iter().map(String::as_str))
            .collect();
        match expectation {
            Expectation::Form(form) => self.invalid_value(&path, form),
            Expectation::Choice(all) => {
                self.invalid_value(&path, &format!("one of `{}`", all.join("`, `")))
            }
            Expectation::Name(known) => {
                let known: Vec<_> = known.iter().map(|name| current_name(name)).collect();
                let nearest = path.last().and_then(|name| nearest(name, &known));
                let missing = "there is no such setting";
                self.document
                    .unknown_name_error(&self.path_to(&path), missing, nearest, known)
            }
        }
    }

    fn invalid_value(&self, inner: &[&str], allowed: &str) -> SettingsError {
        self.document.invalid_value(&self.path_to(inner), allowed)
    }
}

/// Reads the settings of a layer.
pub(super) fn read_layer_config(kind: &str, keys: Table) -> Result<PartConfig, ReadError> {
    read(&Table::from_iter([(kind.to_owned(), keys.into())]).into())
}

/// Serializes a layer's settings to a table. Some unset settings are left out.
pub(super) fn to_table(config: &PartConfig) -> Table {
    match Table::try_from(config).map(|mut root| root.remove(config.kind())) {
        Ok(Some(Value::Table(keys))) => keys,
        other => unreachable!("settings were written as {other:?}"),
    }
}

fn with_current_names(keys: Table) -> Table {
    keys.into_iter()
        .map(|(name, value)| (current_name(&name).to_owned(), value))
        .collect()
}

/// Returns the path to a setting, which may be in an inner table or in a list of limits.
fn find(value: &Value, name: &str) -> Option<Vec<String>> {
    let within = |step: String, inner: &Value| Some([vec![step], find(inner, name)?].concat());
    let is_invalid_limit = |limit: &Value| {
        let error = read::<Rate>(limit)
            .ok()
            .and_then(|rate| rate.validate().err());
        error.is_some_and(|error| error.field() == name)
    };
    match value {
        Value::Table(keys) if keys.contains_key(name) => Some(vec![name.to_owned()]),
        Value::Table(keys) => keys
            .iter()
            .find_map(|(key, inner)| within(key.clone(), inner)),
        Value::Array(limits) => {
            let position = limits.iter().position(is_invalid_limit)?;
            within(position.to_string(), limits.get(position)?)
        }
        limit => is_invalid_limit(limit).then(Vec::new),
    }
}
