//! The error for a setting that is out of range.

use std::fmt;

/// A setting that is out of range: its name, its value and the allowed range.
///
/// Layers return it when they are made or reconfigured. A call never does.
///
/// If the range depends on other settings, an error from this crate ends with the values of those
/// settings. `==` does not compare those values.
#[derive(Clone, Eq)]
pub struct ConfigError {
    /// The kind of the stack's layer that the setting belongs to, or empty.
    part: &'static str,
    field: &'static str,
    /// The rejected value, and then a note for each setting that the range depends on. They share
    /// a field, because a larger error could trip clippy's `result_large_err` in users' code.
    texts: Vec<String>,
    allowed: &'static str,
}

/// Replaces the `Debug` text of the largest duration.
pub(crate) fn readable_value(value: &str) -> &str {
    match value {
        "18446744073709551615.999999999s" => "unlimited",
        other => other,
    }
}

impl ConfigError {
    /// Reports that `field` is `value` but must be `allowed`: a range or a condition.
    pub fn new(field: &'static str, value: impl fmt::Display, allowed: &'static str) -> Self {
        Self {
            part: "",
            field,
            texts: vec![value.to_string()],
            allowed,
        }
    }

    /// As [`new`](Self::new), for a value that is a duration.
    pub(crate) fn duration(
        field: &'static str,
        value: std::time::Duration,
        allowed: &'static str,
    ) -> Self {
        Self::new(field, format_args!("{value:?}"), allowed)
    }

    /// Adds a setting that the range depends on. A duration is not rounded, because the rejected
    /// value could then seem to be in range.
    pub(crate) fn given(mut self, field: &str, value: impl fmt::Debug) -> Self {
        let value = format!("{value:?}");
        self.texts
            .push(format!("; `{field}` is {}", readable_value(&value)));
        self
    }

    /// Returns the end of the text, with the settings that the range depends on. It may be empty.
    pub(crate) fn other_settings(&self) -> String {
        self.texts.get(1..).unwrap_or_default().concat()
    }

    /// Names the layer of a stack that the setting belongs to.
    #[cfg(feature = "stack")]
    pub(crate) fn of(mut self, part: &'static str) -> Self {
        self.part = part;
        self
    }

    /// Returns the layer of a stack that the setting belongs to, such as `retry`. `None` for a
    /// layer outside a stack.
    pub fn part(&self) -> Option<&'static str> {
        (!self.part.is_empty()).then_some(self.part)
    }

    /// Returns the name of the setting.
    pub fn field(&self) -> &'static str {
        self.field
    }

    /// Returns the rejected value, as text.
    pub fn value(&self) -> &str {
        self.texts.first().map_or("", String::as_str)
    }

    /// Returns the range or the condition that the value must meet.
    pub fn allowed(&self) -> &'static str {
        self.allowed
    }
}

impl PartialEq for ConfigError {
    fn eq(&self, other: &Self) -> bool {
        self.part == other.part
            && self.field == other.field
            && self.value() == other.value()
            && self.allowed == other.allowed
    }
}

/// Contains the text of `Display`, because a `main` that returns the error prints this form.
impl fmt::Debug for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ConfigError({self})")
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(part) = self.part() {
            write!(f, "{part}.")?;
        }
        let others = self.other_settings();
        let value = readable_value(self.value());
        write!(
            f,
            "{} is {value}, but must be {}{others}",
            self.field, self.allowed
        )
    }
}

impl std::error::Error for ConfigError {}
