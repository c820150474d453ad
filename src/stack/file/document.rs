//! The parsed settings, and the places of their errors.

use std::borrow::Cow;
use std::ops::Range;

use serde::Deserialize;
use toml::Spanned;
use toml::de::{DeTable, DeValue, Deserializer, Error, ValueDeserializer};

use crate::error::ConfigError;
use crate::stack::{PartConfig, Preset};
use crate::value::Rate;
use crate::value::present_name as present;

use super::SettingsError;
use super::messages::{allowed, hint, known_settings};

pub(super) type Key<'a> = Spanned<Cow<'a, str>>;
pub(super) type Value<'a> = Spanned<DeValue<'a>>;

/// The settings of stacks as a TOML document, with the place of each key and value.
#[derive(Debug)]
pub(super) struct Document<'a> {
    pub(super) text: &'a str,
    /// One table for each stack.
    pub(super) stacks: DeTable<'a>,
}

impl<'a> Document<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, SettingsError> {
        let stacks = DeTable::parse(text).map_err(|error| {
            let start = error.span().unwrap_or_default().start;
            let (before, after) = text.split_at_checked(start).unwrap_or((text, ""));
            let why = format!("{}{}", error.message(), hint(before, after));
            SettingsError::unreadable(why).after(before)
        })?;
        Ok(Self {
            text,
            stacks: stacks.into_inner(),
        })
    }

    /// Returns the keys of a stack or a part.
    pub(super) fn table<'t>(&self, value: &'t Value<'a>) -> Result<&'t DeTable<'a>, SettingsError> {
        let table = value.get_ref().as_table();
        table.ok_or_else(|| self.wrong_value(value.span(), "a table of settings"))
    }

    pub(super) fn preset(&self, value: &Value<'a>) -> Result<Preset, SettingsError> {
        let preset = Preset::deserialize(ValueDeserializer::from(value.clone()));
        preset.map_err(|error| self.rejected(&error))
    }

    /// Returns the settings of a part: those of the document, over those of `base`.
    pub(super) fn over(
        &self,
        base: &PartConfig,
        part: &Value<'a>,
    ) -> Result<PartConfig, SettingsError> {
        let keys = self.table(part)?;
        for (key, value) in keys {
            let (name, present) = (&**key.get_ref(), present(key.get_ref()));
            if name != present && keys.contains_key(present) {
                let allowed = format!("left out, because `{present}` is the same setting");
                return Err(self.wrong_value(value.span(), allowed));
            }
        }
        let is_in_file = |name: &str| keys.keys().any(|key| present(key.get_ref()) == name);
        // These stay unset, so that they follow the settings of the file.
        let unset = base.unset();
        let text = written(base);
        let base_keys = base_keys(&text).into_iter().filter(|(key, _)| {
            let name = present(key.get_ref());
            !is_in_file(name) && !unset.contains(&name)
        });
        let keys = base_keys.chain(keys.clone()).collect();
        let keys = Spanned::new(part.span(), DeValue::Table(keys));
        let kind = Spanned::new(part.span(), base.kind().into());
        let root = Spanned::new(part.span(), DeTable::from_iter([(kind, keys)]));
        PartConfig::deserialize(Deserializer::from(root)).map_err(|error| self.rejected(&error))
    }

    /// Reports a name that does not exist.
    pub(super) fn unknown(
        &self,
        key: &Key<'a>,
        missing: &'static str,
        known: Vec<&str>,
    ) -> SettingsError {
        let field = self.field(&key.span());
        SettingsError::name(field, missing, key.get_ref(), known).after(self.before(&key.span()))
    }

    /// Reports a setting of `stack` that is out of range, or that contradicts another one.
    pub(super) fn out_of_range(&self, stack: &str, error: &ConfigError) -> SettingsError {
        let part = error.part().unwrap_or_default();
        let name = error.field().rsplit('.').next().unwrap_or_default();
        let section = self.stacks.get_key_value(stack);
        let keys =
            section.and_then(|(_, section)| section.get_ref().get(part)?.get_ref().as_table());
        if let Some(value) = keys.and_then(|keys| find(keys, name)) {
            return self.wrong_value(value.span(), error.allowed());
        }
        // The value comes from the code, and contradicts one in the file.
        let field = format!("{stack}.{part}.{}", present(error.field()));
        let place = section.map(|(key, _)| key.span()).unwrap_or_default();
        SettingsError::wrong_value(field, error.value(), error.allowed()).after(self.before(&place))
    }

    /// Reports an error of serde.
    fn rejected(&self, error: &Error) -> SettingsError {
        let span = error.span().unwrap_or_default();
        let Some(known) = known_settings(error.message()) else {
            return self.wrong_value(span, allowed(error.message()));
        };
        let field = self.field(&span);
        let name = field.rsplit('.').next().unwrap_or_default().to_owned();
        SettingsError::name(field, "there is no such setting", &name, known)
            .after(self.before(&span))
    }

    fn wrong_value(&self, span: Range<usize>, allowed: impl Into<String>) -> SettingsError {
        let (field, before) = (self.field(&span), self.before(&span));
        let value = self.text.get(span).and_then(|value| value.lines().next());
        SettingsError::wrong_value(field, value.unwrap_or_default(), allowed).after(before)
    }

    fn before(&self, span: &Range<usize>) -> &'a str {
        self.text.get(..span.start).unwrap_or_default()
    }

    /// Returns the full name of the key or value at this place, such as `payments.retry.attempts`.
    fn field(&self, span: &Range<usize>) -> String {
        path(&self.stacks, span).unwrap_or_default().join(".")
    }
}

/// Returns the keys down to the innermost key or value that contains `span`.
fn path<'t>(table: &'t DeTable<'_>, span: &Range<usize>) -> Option<Vec<&'t str>> {
    let contains = |outer: Range<usize>| outer.start <= span.start && span.end <= outer.end;
    for (key, value) in table {
        // The place of a table can be its header alone, without its keys.
        let items = value.get_ref().as_array().into_iter().flatten();
        let mut values = items.chain([value]);
        let inner = values.find_map(|value| path(value.get_ref().as_table()?, span));
        if inner.is_some() || contains(key.span()) || contains(value.span()) {
            let mut path = vec![&**key.get_ref()];
            path.extend(inner.unwrap_or_default());
            return Some(path);
        }
    }
    None
}

/// Returns the value of a setting, which may be in an inner table or in a list of limits.
fn find<'t, 'a>(table: &'t DeTable<'a>, name: &str) -> Option<&'t Value<'a>> {
    table.iter().find_map(|(key, value)| {
        if present(key.get_ref()) == present(name) {
            return Some(value);
        }
        let inner = match value.get_ref().as_array() {
            Some(limits) => limits.iter().find(|limit| is_wrong_limit(limit, name))?,
            None => value,
        };
        find(inner.get_ref().as_table()?, name)
    })
}

fn is_wrong_limit(limit: &Value<'_>, field: &str) -> bool {
    let rate = Rate::deserialize(ValueDeserializer::from(limit.clone()));
    rate.is_ok_and(|rate| rate.validate().is_err_and(|error| error.field() == field))
}

/// Returns settings as TOML: one table with the name of the part.
fn written(config: &PartConfig) -> String {
    toml::to_string(config)
        .unwrap_or_else(|error| unreachable!("all settings have a form in TOML: {error}"))
}

/// Returns the keys in the only table of the text.
fn base_keys(text: &str) -> DeTable<'_> {
    let root = DeTable::parse(text).map(Spanned::into_inner);
    let part = root.ok().and_then(|root| root.into_iter().next());
    match part.map(|(_, part)| part.into_inner()) {
        Some(DeValue::Table(keys)) => keys,
        other => unreachable!("settings were written as {other:?}"),
    }
}
