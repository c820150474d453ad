//! The ids that settings use for the layers of a stack.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use super::PartConfig;

/// Identifies a layer by its kind and its position among the layers of that kind. It prints as the
/// name of the layer's table: `rate` for the first rate limit, and `rate_2` for the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LayerId {
    pub(super) kind: &'static str,
    /// The position among the layers of this kind, counted from 1.
    pub(super) number: usize,
}

pub(super) type TableName = Cow<'static, str>;

/// New settings for some layers of a stack.
pub(super) type Configs = BTreeMap<LayerId, PartConfig>;

impl LayerId {
    /// Returns a function that numbers the layers of each kind: each call returns the next id.
    pub(super) fn numbering() -> impl FnMut(&'static str) -> Self {
        let mut counts = BTreeMap::<_, usize>::new();
        move |kind| {
            let count = counts.entry(kind).or_default();
            *count = count.saturating_add(1);
            let number = *count;
            Self { kind, number }
        }
    }

    pub(super) const fn first(kind: &'static str) -> Self {
        Self { kind, number: 1 }
    }
}

impl fmt::Display for LayerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.number {
            1 => f.write_str(self.kind),
            number => write!(f, "{}_{number}", self.kind),
        }
    }
}
