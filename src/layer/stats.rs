//! The state of a layer as plain data. The status page writes it as HTML and JSON.

use std::collections::BTreeMap;
use std::fmt::Display;

/// One row of the status page.
#[derive(Debug)]
pub(crate) struct LayerStats {
    /// The name of the row.
    pub(crate) label: &'static str,
    /// The summary that the HTML page shows. Plain text, which the page escapes.
    pub(crate) text: String,
    /// Further lines of the row, such as one for each endpoint. Plain text too.
    pub(crate) details: Vec<String>,
    /// The values for `state.json`. The names are the fields of this layer's entry in `parts`.
    pub(crate) values: Vec<(&'static str, Stat)>,
    /// True if there are recent calls.
    pub(crate) has_calls: bool,
}

impl LayerStats {
    pub(crate) fn new(label: &'static str, text: impl Display) -> Self {
        Self {
            label,
            text: text.to_string(),
            details: Vec::new(),
            values: Vec::new(),
            has_calls: false,
        }
    }

    /// Appends to the text if `is_shown`.
    pub(crate) fn note(mut self, is_shown: bool, text: impl Display) -> Self {
        if is_shown {
            self.text += &text.to_string();
        }
        self
    }

    pub(crate) fn value(mut self, name: &'static str, value: impl Into<Stat>) -> Self {
        self.values.push((name, value.into()));
        self
    }

    pub(crate) const fn has_calls(mut self, has_calls: bool) -> Self {
        self.has_calls = has_calls;
        self
    }
}

/// Defines [`Stat`], and the conversion from the type of each variant.
macro_rules! stat {
    ($($variant:ident($value:ty),)*) => {
        /// One value in `state.json`.
        #[derive(Debug)]
        #[cfg_attr(feature = "serde", derive(serde::Serialize), serde(untagged))]
        pub(crate) enum Stat {
            Unknown,
            $($variant($value),)*
        }

        $(impl From<$value> for Stat {
            fn from(value: $value) -> Self {
                Self::$variant(value)
            }
        })*
    };
}

stat! {
    Flag(bool),
    Count(u32),
    Total(u64),
    Number(f64),
    Label(&'static str),
    Text(String),
    Rows(Vec<BTreeMap<&'static str, Stat>>),
    Counts(BTreeMap<&'static str, u64>),
}

impl<T: Into<Self>> From<Option<T>> for Stat {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Unknown, Into::into)
    }
}
