//! The settings that files give to a layer which operators also change by its handle.
//!
//! Such a layer can outlive its stacks, and several stacks can share it. So the layer keeps this
//! record itself, and only a change of one of its tables changes it.

use std::collections::BTreeMap;

use crate::sync::Lock;
use crate::telemetry::warning;
use crate::time::Instant;
use crate::value::Ratio;

use super::{LayerControl, Phase, log_change};

#[derive(Debug)]
pub(crate) struct FileOverrides<C> {
    /// If tables differ, the one with the lowest reach applies.
    share_of: fn(&C) -> Ratio,
    /// The settings before the first table, and the tables by the names of their stacks.
    state: Lock<(Option<C>, BTreeMap<String, C>)>,
}

impl<C: Clone> FileOverrides<C> {
    pub(crate) fn new(share_of: fn(&C) -> Ratio) -> Self {
        let state = Lock::default();
        Self { share_of, state }
    }

    /// Returns the settings of the code, while a table overrides them.
    pub(crate) fn code_settings(&self) -> Option<C> {
        self.state.lock().0.clone()
    }
}

/// Records the table of the stack `name`, which has had these settings `since` then. `None` is no
/// table. Returns false if the table is unchanged, and then leaves the layer as it is.
pub(crate) fn apply_override<H: LayerControl>(
    handle: &H,
    name: &str,
    table: Option<H::Config>,
    since: Instant,
    phase: Phase,
) -> bool {
    let Some(overrides) = handle.file_overrides() else {
        return false;
    };
    let (from_code, by_name) = &mut *overrides.state.lock();
    if by_name.get(name) == table.as_ref() {
        return false;
    }
    from_code.get_or_insert_with(|| handle.current());
    match table {
        Some(table) => by_name.insert(name.to_owned(), table),
        None => by_name.remove(name),
    };
    let lowest = by_name
        .values()
        .min_by_key(|table| (overrides.share_of)(table));
    if by_name.values().any(|table| Some(table) != lowest) {
        let message = "the tables of several stacks differ, so the lowest share applies";
        let shares: Vec<_> = by_name
            .iter()
            .map(|(name, table)| format!("{name} has {}", (overrides.share_of)(table)))
            .collect();
        warning(
            handle.labels(),
            message,
            format_args!("{}", shares.join(", ")),
        );
    }
    let new = lowest.cloned().or_else(|| from_code.take());
    if let Some(new) = new.filter(|new| *new != handle.current() && handle.check(new).is_ok()) {
        if phase == Phase::Running {
            log_change(handle.labels(), &handle.current(), &new);
        }
        handle.apply_since(new, since);
    }
    true
}
