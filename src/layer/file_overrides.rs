//! Overrides from settings files, for a layer that operators also change through its handle.
//!
//! Such a layer can outlive its stacks, and several stacks can share it. So the layer tracks the
//! overrides itself. A reload changes the layer only if one of its own tables has changed.

use std::collections::BTreeMap;

use crate::sync::Lock;
use crate::telemetry::warning;
use crate::time::Instant;
use crate::value::Ratio;

use super::{LayerControl, Phase, log_change};

#[derive(Debug)]
pub(crate) struct FileOverrides<C> {
    /// Returns the share that a config sets. If tables differ, the table with the lowest share
    /// applies.
    share_of: fn(&C) -> Ratio,
    /// The settings from before the first override, and the table of each stack by its name.
    state: Lock<(Option<C>, BTreeMap<String, C>)>,
}

impl<C: Clone> FileOverrides<C> {
    pub(crate) fn new(share_of: fn(&C) -> Ratio) -> Self {
        let state = Lock::default();
        Self { share_of, state }
    }

    /// Returns the settings that the code has set, or `None` if no table overrides them.
    pub(crate) fn code_settings(&self) -> Option<C> {
        self.state.lock().0.clone()
    }
}

/// Records the table of the stack `name`, and updates the layer. `None` means that the stack has no
/// table. `since` is the time from which the table has had these values. Returns false, and changes
/// nothing, if the table is unchanged.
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
