//! Warns of a recorder that was installed after a layer, and so gets none of its series.
//!
//! The layer does not start to use that recorder, because the recorder may send through the layer.
//! Each send would then cause the next one. `docs/decisions/telemetry.md` has the cases.

use std::thread;

use metrics::Key;
use tokio::runtime::Handle;

use crate::sync::{Number, Toggle};

use super::recorder::with_recorder;
use super::shared::{self, Family};
use super::{Labels, warning};

/// A series looks for a recorder in this many updates, so a few calls at start-up do not hide the
/// warning. Later updates must be cheap in a program that has no recorder.
const LOOKUPS_MAX: f64 = 100.0;

/// The search of one series for a recorder. It neither allocates nor locks until it finds one.
pub(super) struct Search {
    layer: &'static str,
    /// Threads may lose each other's counts, which only makes the search a little longer.
    lookups: Number,
    /// Never on for a series that has a recorder.
    has_ended: Toggle,
}

impl Search {
    pub(super) fn new(layer: &'static str) -> Self {
        Self {
            layer,
            lookups: Number::default(),
            has_ended: Toggle::new(false),
        }
    }

    #[inline]
    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.is_on()
    }

    /// Looks for a recorder. If there is one, warns once for the whole family, such as a stack.
    #[cold]
    pub(super) fn look(&self, family: Family, key: &Key) {
        let lookups = self.lookups.get() + 1.0;
        self.lookups.set(lookups);
        let is_found = with_recorder(|_, id| id.address_if_sized().is_some());
        if is_found || lookups >= LOOKUPS_MAX {
            self.has_ended.turn(true);
        }
        if is_found && shared::mark_warned(family) {
            let name = shared::name(key).unwrap_or_default();
            warn_later(Labels::new(self.layer, name.into()));
        }
    }
}

/// Logs outside of the current call. A recorder or a log writer may have made that call under its
/// own lock, which the subscriber may need too.
fn warn_later(labels: Labels) {
    let warn = move || {
        warning(
            &labels,
            "a layer exports no metrics, because it was created before the metrics recorder",
            format_args!("install the recorder before you build stacks, layers and stores"),
        );
    };
    match Handle::try_current() {
        Ok(runtime) => drop(runtime.spawn(async move { warn() })),
        Err(_) => drop(thread::Builder::new().spawn(warn)),
    }
}
