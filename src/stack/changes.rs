//! The changes of a [`PerKeyLayer`](super::PerKeyLayer)'s settings, for the keys that come later.

use std::fmt;

use super::{PartConfig, StackHandle};

/// Applies a settings file to the stack of one key.
pub(super) type ApplyFile = Box<dyn Fn(&StackHandle) + Send>;

/// The changes that are still in force, in their order. It holds at most two for each part.
#[derive(Default)]
pub(super) struct Changes {
    before_file: Vec<PartConfig>,
    file: Option<ApplyFile>,
    after_file: Vec<PartConfig>,
}

impl Changes {
    pub(super) fn record_handle(&mut self, configs: &[PartConfig]) {
        replace(&mut self.after_file, configs);
    }

    /// Records the next file. It ends the handle's changes of the parts in `last_file`, as it does
    /// for a stack that already exists.
    #[cfg(feature = "stack-file")]
    pub(super) fn record_file(&mut self, file: Option<ApplyFile>, last_file: &[PartConfig]) {
        let mut kept = std::mem::take(&mut self.after_file);
        kept.retain(|config| of_kind(last_file, config.kind()).is_none());
        replace(&mut self.before_file, &kept);
        self.file = file;
    }

    /// Applies all changes to the stack of a new key.
    pub(super) fn replay(&self, stack: &StackHandle) {
        stack.apply(&self.before_file);
        if let Some(file) = &self.file {
            file(stack);
        }
        stack.apply(&self.after_file);
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").finish_non_exhaustive()
    }
}

pub(super) fn of_kind<'a>(configs: &'a [PartConfig], kind: &str) -> Option<&'a PartConfig> {
    configs.iter().find(|config| config.kind() == kind)
}

fn replace(old: &mut Vec<PartConfig>, new: &[PartConfig]) {
    old.retain(|config| of_kind(new, config.kind()).is_none());
    old.extend_from_slice(new);
}
