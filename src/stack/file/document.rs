//! The parsed settings of one source, and the locations of errors in them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use toml::de::{DeTable, DeValue};
use toml::{Table, Value};

use crate::time::Instant;
use crate::value::normalize_name;

use super::SettingsError;
use super::former_names::current_name;
use super::nesting::{MAX_DEPTH, too_deep_at};
use super::report::Unused;

/// The source of settings.
#[derive(Clone, Debug)]
pub(super) enum Origin {
    File(PathBuf),
    /// The text of `Registry::load_text` with this name.
    Text(String),
    /// The value of `Registry::apply`.
    Applied,
    /// The variables with this prefix.
    Environment(String),
}

impl Origin {
    /// Returns the path that the errors of this source have.
    pub(super) fn path(&self) -> Option<&Path> {
        match self {
            Self::File(path) => Some(path),
            Self::Text(name) => Some(Path::new(name)),
            Self::Applied | Self::Environment(_) => None,
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Text(name) => f.write_str(name),
            Self::Applied => f.write_str("settings"),
            Self::Environment(prefix) => write!(f, "environment {prefix}"),
        }
    }
}

/// The settings of one source. Every kind of source is converted to TOML text first.
#[derive(Debug)]
pub(super) struct Document {
    pub(super) origin: Origin,
    pub(super) text: String,
    /// For the environment: the name of the variable behind each line of `text`.
    variables: Vec<String>,
    /// One table for each stack.
    pub(super) stacks: Table,
    pub(super) unused: Unused,
    /// The `chaos` tables by their paths, each with the time of its last change.
    pub(super) chaos_tables: BTreeMap<Vec<String>, (Value, Instant)>,
}

/// A key and its value, with their byte offsets in the text.
#[derive(Default)]
pub(super) struct KeyLocation<'a> {
    /// The full name, such as `payments.retry.attempts`.
    pub(super) field: String,
    pub(super) value: &'a str,
    pub(super) key_start: usize,
    pub(super) value_start: usize,
}

impl Document {
    pub(super) fn parse(
        origin: &Origin,
        text: String,
        variables: Vec<String>,
    ) -> Result<Self, SettingsError> {
        let mut document = Self {
            unused: Unused::new(origin),
            origin: origin.clone(),
            stacks: Table::new(),
            chaos_tables: BTreeMap::new(),
            text,
            variables,
        };
        let text = &*document.text;
        if let Some(start) = too_deep_at(text) {
            let why = format!("the settings nest too deeply; the limit is {MAX_DEPTH} levels");
            return Err(document.add_location(start, SettingsError::unreadable(why)));
        }
        document.stacks = text.parse().map_err(|error: toml::de::Error| {
            let start = error.span().unwrap_or_default().start;
            let (before, after) = text.split_at_checked(start).unwrap_or((text, ""));
            let why = format!("{}{}", error.message(), syntax_hint(before, after));
            document.add_location(start, SettingsError::unreadable(why))
        })?;
        Ok(document)
    }

    /// Returns the name of a stack or a key as this source spells it. Environment variables use
    /// lower case and `_`.
    pub(super) fn spell<'n>(&self, name: &'n str) -> Cow<'n, str> {
        match self.origin {
            Origin::Environment(_) => normalize_name(name).into(),
            Origin::File(_) | Origin::Text(_) | Origin::Applied => name.into(),
        }
    }

    /// Locates `path` in the text, or the longest prefix of it that exists. This parses the text
    /// again, so use it only for errors.
    pub(super) fn find(&self, path: &[&str]) -> KeyLocation<'_> {
        let Ok(root) = DeTable::parse(&self.text) else {
            return KeyLocation::default();
        };
        let root = DeValue::Table(root.into_inner());
        let mut location = KeyLocation::default();
        let mut names = Vec::new();
        let mut outer = &root;
        for step in path {
            let position = step.parse::<usize>().ok();
            let value = if let DeValue::Table(keys) = outer {
                let former = || {
                    keys.iter()
                        .find(|(key, _)| current_name(key.get_ref()) == *step)
                };
                keys.get_key_value(*step)
                    .or_else(former)
                    .map(|(key, value)| {
                        names.push(&**key.get_ref());
                        location.key_start = key.span().start;
                        value
                    })
            } else {
                position.and_then(|position| outer.as_array()?.get(position))
            };
            // Skip a missing step: the text may have a single value as shorthand for a list or a
            // table.
            if let Some(value) = value {
                location.value = self.text.get(value.span()).unwrap_or_default();
                location.value_start = value.span().start;
                outer = value.get_ref();
            }
        }
        location.field = names.join(".");
        location
    }

    /// Adds the location to an error: the line of a file, or the name of a variable.
    pub(super) fn add_location(&self, start: usize, error: SettingsError) -> SettingsError {
        let before = self.text.get(..start).unwrap_or_default();
        match &self.origin {
            Origin::File(path) => error.with_position(before).in_file(path),
            Origin::Text(name) => error.with_position(before).in_file(Path::new(name)),
            Origin::Applied => error,
            Origin::Environment(_) => {
                let variable = self.variables.get(before.matches('\n').count());
                error.in_variable(variable.map_or("", String::as_str))
            }
        }
    }

    /// Reports that the value at `path` must be `allowed`.
    pub(super) fn invalid_value(&self, path: &[&str], allowed: &str) -> SettingsError {
        let location = self.find(path);
        let is_variable = location.value.contains("${");
        let hint = "; for environment variables, see `Registry::load_env`";
        let allowed = [allowed, if is_variable { hint } else { "" }].concat();
        let error = SettingsError::invalid_value(&location.field, location.value, &allowed);
        self.add_location(location.value_start, error)
    }

    /// Reports that the last name of `path` is not one of the `known` names.
    pub(super) fn unknown_name_error(
        &self,
        path: &[&str],
        missing: &'static str,
        nearest: Option<&str>,
        known: Vec<&str>,
    ) -> SettingsError {
        let location = self.find(path);
        let error = SettingsError::unknown_name(&location.field, missing, nearest, known);
        self.add_location(location.key_start, error)
    }
}

/// Returns the probable cause of a syntax error, if the parser's message hides it.
fn syntax_hint(before: &str, after: &str) -> &'static str {
    let is_end = |letter| matches!(letter, '\r' | '\n');
    let start = before.rsplit(is_end).next();
    let end = after.split(is_end).next();
    let line: String = start.into_iter().chain(end).collect();
    let is_typographic = |letter| "\u{A0}\u{202F}\u{3000}“”„‘’".contains(letter);
    if line.trim_start().starts_with("```") {
        "; this line is a fence of Markdown, so remove it"
    } else if line.contains(is_typographic) {
        "; this line has a typographic space or quote, which must be a plain one"
    } else if after.contains(is_end) {
        ""
    } else {
        "; perhaps the file was not written completely"
    }
}
