//! The state of one layer of a stack.

use serde::{Serialize, Serializer};
use serde_json::{Value, to_value};

use crate::layer::{DryRunCounts, LayerStats};
use crate::stack::Part;
use crate::time::Instant;

#[derive(Debug, Serialize)]
pub(super) struct PartView {
    pub(super) kind: &'static str,
    /// The name of the layer's table in settings files.
    #[serde(skip)]
    pub(super) table: String,
    pub(super) degraded: bool,
    #[serde(flatten)]
    pub(super) stats: Option<LayerStats>,
    /// The counts of a dry run, if one is active. For a `PerKeyLayer`, these are the counts of all
    /// its keys.
    #[serde(rename = "trial", skip_serializing_if = "Option::is_none")]
    pub(super) dry_run: Option<DryRunCounts>,
    /// The layer's settings, as they are written in settings files. Null for the stack of a key.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub(super) settings: Value,
}

impl Serialize for LayerStats {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.values.iter().map(|(name, value)| (name, value)))
    }
}

impl PartView {
    pub(super) fn new(
        table: String,
        part: &Part,
        dry_run: Option<DryRunCounts>,
        now: Instant,
    ) -> Self {
        Self {
            kind: part.kind(),
            table,
            dry_run,
            degraded: part.is_degraded(),
            stats: part.stats(now),
            settings: Value::Null,
        }
    }

    pub(super) fn with_settings(mut self, part: &Part) -> Self {
        // A config serializes as an object with one key: the kind of the layer.
        let mut settings = to_value(part.config()).unwrap_or_default();
        let settings = settings.get_mut(self.kind).map(Value::take);
        self.settings = settings.unwrap_or_default();
        self
    }
}
