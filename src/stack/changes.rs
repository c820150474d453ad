//! The changes of a [`PerKeyLayer`](super::PerKeyLayer)'s settings, for the keys that come later.

use std::fmt;

use crate::layer::Phase;

use super::StackHandle;
use super::slot::Configs;
#[cfg(feature = "stack-file")]
use super::slot::Slot;

/// Applies the settings of files and other sources to the stack of one key.
pub(super) type ApplyFile = Box<dyn Fn(&str, &StackHandle) + Send>;

/// The changes that are still in force, in their order. It holds at most two for each part.
#[derive(Default)]
pub(super) struct Changes {
    before_file: Configs,
    file: Option<ApplyFile>,
    after_file: Configs,
}

impl Changes {
    pub(super) fn record_handle(&mut self, configs: &Configs) {
        self.after_file.extend(configs.clone());
    }

    /// Records the next file. It ends the handle's changes of the parts in `last_file`, as it does
    /// for a stack that already exists. The changes of the `unchanged` parts stay above the file.
    #[cfg(feature = "stack-file")]
    pub(super) fn record_file(&mut self, file: ApplyFile, last_file: &Configs, unchanged: &[Slot]) {
        for (slot, config) in std::mem::take(&mut self.after_file) {
            if unchanged.contains(&slot) {
                self.after_file.insert(slot, config);
            } else if !last_file.contains_key(&slot) {
                self.before_file.insert(slot, config);
            }
        }
        self.file = Some(file);
    }

    /// Applies all changes to the stack of a new key.
    pub(super) fn replay(&self, key: &str, stack: &StackHandle) {
        stack.apply(&self.before_file, Phase::Running);
        if let Some(file) = &self.file {
            file(key, stack);
        }
        stack.apply(&self.after_file, Phase::Running);
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").finish_non_exhaustive()
    }
}
