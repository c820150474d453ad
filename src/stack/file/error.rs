//! The error for settings that were rejected.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::value::readable_value;

/// The maximum number of characters of a name or a value that a message quotes.
const MAX_QUOTED_CHARS: usize = 100;

/// The maximum number of known names that a message lists.
const MAX_LISTED_NAMES: usize = 24;

/// Settings that were rejected, from a file or another source. Nothing has changed then.
///
/// ```
/// use mainstay::stack::{Registry, Stack};
///
/// let registry = Registry::new();
/// let payments = Stack::client("payments").registry(&registry).build()?;
/// let error = registry
///     .apply(serde_json::json!({ "payments": { "retry": { "attempts": 0 } } }))
///     .unwrap_err();
/// assert_eq!(error.to_string(), "payments.retry.attempts is 0, but must be at least 1");
/// # Ok::<(), mainstay::ConfigError>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct SettingsError {
    path: Option<PathBuf>,
    position: Option<Position>,
    details: Box<Details>,
}

#[derive(Clone, PartialEq, Eq)]
struct Details {
    /// The start of the message that names an environment variable, or empty.
    variable: String,
    problem: Problem,
    /// The end of the message, or empty.
    advice: String,
}

/// A line and a column, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Position {
    line: usize,
    column: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Problem {
    /// The source as a whole cannot be read.
    Unreadable(String),
    /// A value is invalid.
    Value {
        field: String,
        value: String,
        allowed: String,
    },
    /// There is no stack, layer or setting with this name.
    Name {
        field: String,
        missing: &'static str,
        nearest: Option<String>,
        known: String,
    },
}

/// Truncates and escapes a name or a value, so that a message can quote it.
pub(super) fn quotable(text: &str) -> String {
    printable(text, MAX_QUOTED_CHARS)
}

/// Returns at most `max_chars` characters. Line breaks and terminal control characters are escaped.
fn printable(text: &str, max_chars: usize) -> String {
    let mut shown = String::new();
    for letter in text.chars().take(max_chars) {
        match letter {
            '"' | '\'' | '\\' => shown.push(letter),
            _ => shown.extend(letter.escape_debug()),
        }
    }
    shown + text.chars().nth(max_chars).map_or("", |_| "...")
}

impl SettingsError {
    pub(super) fn unreadable(why: impl AsRef<str>) -> Self {
        Self::new(Problem::Unreadable(printable(
            why.as_ref(),
            3 * MAX_QUOTED_CHARS,
        )))
    }

    /// Reports that `field` is `value`, but must be `allowed`.
    pub(super) fn invalid_value(field: &str, value: &str, allowed: &str) -> Self {
        Self::new(Problem::Value {
            field: quotable(field),
            value: quotable(value.lines().next().unwrap_or_default()),
            allowed: printable(allowed, 3 * MAX_QUOTED_CHARS),
        })
    }

    /// Reports that the end of `field` is not one of the `known` names.
    pub(super) fn unknown_name(
        field: &str,
        missing: &'static str,
        nearest: Option<&str>,
        mut known: Vec<&str>,
    ) -> Self {
        known.sort_unstable();
        known.dedup();
        if known.len() > MAX_LISTED_NAMES {
            known.truncate(MAX_LISTED_NAMES);
            known.push("...");
        }
        Self::new(Problem::Name {
            field: quotable(field),
            missing,
            nearest: nearest.map(quotable),
            known: known
                .into_iter()
                .map(quotable)
                .collect::<Vec<_>>()
                .join(", "),
        })
    }

    fn new(problem: Problem) -> Self {
        Self {
            path: None,
            position: None,
            details: Box::new(Details {
                variable: String::new(),
                problem,
                advice: String::new(),
            }),
        }
    }

    /// Adds the line and the column. `before` is the text up to the error.
    pub(super) fn with_position(mut self, before: &str) -> Self {
        let line = before.rsplit('\n').next().unwrap_or_default();
        self.position = Some(Position {
            line: before.matches('\n').count().saturating_add(1),
            column: line.chars().count().saturating_add(1),
        });
        self
    }

    /// Names the file.
    pub(super) fn in_file(mut self, path: &Path) -> Self {
        self.path = Some(path.to_owned());
        self
    }

    /// Names the environment variable.
    pub(super) fn in_variable(mut self, name: &str) -> Self {
        self.details.variable = format!("{}: ", quotable(name));
        self
    }

    /// Adds the values of the settings that the range depends on.
    pub(super) fn with_other_settings(mut self, others: &str) -> Self {
        self.details.advice.insert_str(0, others);
        self
    }

    pub(super) fn with_advice(mut self, advice: &str) -> Self {
        self.details.advice = format!(" ({})", quotable(advice));
        self
    }

    /// Returns the file, or the name of a [text](crate::stack::Registry::load_text). `None` for
    /// another source.
    pub fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// Returns the line, counted from 1. `None` if the error has no line.
    pub fn line(&self) -> Option<usize> {
        self.position.map(|position| position.line)
    }

    /// Returns the column in characters, counted from 1. `None` if the error has no line.
    pub fn column(&self) -> Option<usize> {
        self.position.map(|position| position.column)
    }

    /// Returns the stack, layer or setting, such as `payments.retry.attempts`.
    pub fn field(&self) -> Option<&str> {
        match &self.details.problem {
            Problem::Unreadable(_) => None,
            Problem::Value { field, .. } | Problem::Name { field, .. } => Some(field),
        }
    }

    /// Returns the rejected value, as it is written in the file: at most the start of its first
    /// line.
    pub fn value(&self) -> Option<&str> {
        match &self.details.problem {
            Problem::Value { value, .. } => Some(value),
            Problem::Unreadable(_) | Problem::Name { .. } => None,
        }
    }

    /// Returns the range or the condition that the value must meet, or the known names.
    pub fn allowed(&self) -> Option<&str> {
        match &self.details.problem {
            Problem::Value { allowed, .. } => Some(allowed),
            Problem::Name { known, .. } => Some(known),
            Problem::Unreadable(_) => None,
        }
    }
}

/// The same text as `Display`, because a `main` that returns the error prints this form.
impl fmt::Debug for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl fmt::Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(path) = &self.path {
            write!(f, "{}:", path.display())?;
            if let Some(Position { line, column }) = self.position {
                write!(f, "{line}:{column}:")?;
            }
            f.write_str(" ")?;
        }
        f.write_str(&self.details.variable)?;
        match &self.details.problem {
            Problem::Unreadable(why) => f.write_str(why),
            Problem::Value {
                field,
                value,
                allowed,
            } => {
                let value = readable_value(value);
                write!(f, "{field} is {value}, but must be {allowed}")
            }
            Problem::Name {
                field,
                missing,
                nearest: Some(nearest),
                ..
            } => write!(f, "{field}: {missing}; did you mean `{nearest}`?"),
            Problem::Name {
                field,
                missing,
                known,
                ..
            } => write!(f, "{field}: {missing}; known: {known}"),
        }?;
        f.write_str(&self.details.advice)
    }
}

impl std::error::Error for SettingsError {}
