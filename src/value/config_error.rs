//! The error for a setting that is out of range.

use std::fmt;

/// A setting that is out of range: its name, its value and the allowed range.
///
/// Layers return it when they are made or reconfigured. A call never does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// The kind of the stack's layer that the setting belongs to, or empty.
    part: &'static str,
    field: &'static str,
    value: String,
    allowed: &'static str,
}

/// Renamed settings, as `(former name, current name)`. Serialized settings and
/// [`ConfigError::field`] still use the former names.
const RENAMED_SETTINGS: &[(&str, &str)] = &[
    ("base", "base_delay"),
    ("delay_max", "max_delay"),
    ("elapsed_max", "max_elapsed"),
    ("volume_min", "min_calls"),
    ("wait_max", "max_wait"),
];

/// Returns the current name of a setting.
pub(crate) fn current_name(name: &str) -> &str {
    let renamed = RENAMED_SETTINGS.iter().find(|(former, _)| *former == name);
    renamed.map_or(name, |(_, current)| current)
}

impl ConfigError {
    /// Reports that `field` is `value` but must be `allowed`: a range or a condition.
    pub fn new(field: &'static str, value: impl fmt::Display, allowed: &'static str) -> Self {
        Self {
            part: "",
            field,
            value: value.to_string(),
            allowed,
        }
    }

    /// As [`new`](Self::new), for a value that is a duration.
    pub(crate) fn duration(
        field: &'static str,
        value: std::time::Duration,
        allowed: &'static str,
    ) -> Self {
        Self {
            part: "",
            field,
            value: format!("{value:?}"),
            allowed,
        }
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
        &self.value
    }

    /// Returns the range or the condition that the value must meet.
    pub fn allowed(&self) -> &'static str {
        self.allowed
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(part) = self.part() {
            write!(f, "{part}.")?;
        }
        write!(
            f,
            "{} is {}, but must be {}",
            current_name(self.field),
            self.value,
            self.allowed
        )
    }
}

impl std::error::Error for ConfigError {}
