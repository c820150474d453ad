//! The handle that reads and changes a whole stack.

use std::fmt::Debug;
use std::sync::{Arc, Weak};

use crate::error::ConfigError;
use crate::sync::Lock;
use crate::value::Name;

use super::changes::{Changes, of_kind};
use super::part::WeakPart;
use super::{Part, PartConfig, Preset, defaults};

/// Reads and changes the settings of a whole stack while it runs.
///
/// It keeps the state of the layers alive, as the handle of a single layer does.
#[derive(Clone, Debug)]
pub struct StackHandle {
    name: Name,
    parts: Vec<Part>,
    pub(super) keys: Option<Arc<dyn Instances>>,
    /// Locked while the settings change.
    pub(super) sources: Arc<Lock<Sources>>,
}

/// The sources of a stack's settings, beside the settings that its parts have now.
#[derive(Clone, Debug, Default)]
pub(super) struct Sources {
    pub(super) is_client: bool,
    pub(super) code_preset: Option<Preset>,
    pub(super) file_preset: Option<Preset>,
    /// The code's settings of the parts that a settings file has changed. `None` before any file.
    pub(super) before_file: Option<Vec<PartConfig>>,
}

impl Sources {
    fn preset(&self) -> Option<Preset> {
        self.file_preset.or(self.code_preset)
    }
}

/// The stacks that a [`PerKeyLayer`](super::PerKeyLayer) has made.
pub(super) trait Instances: Debug + Send + Sync {
    fn all(&self) -> Vec<(Arc<str>, StackHandle)>;

    /// Locked while the settings change, and while a key is added.
    fn changes(&self) -> &Lock<Changes>;
}

impl StackHandle {
    pub(super) fn new(name: Name, parts: Vec<Part>) -> Self {
        Self {
            name,
            parts,
            keys: None,
            sources: Arc::default(),
        }
    }

    /// Returns the handle of all keys. `self` is the stack of the keys without room.
    pub(super) fn keyed(mut self, name: Name, keys: Arc<dyn Instances>) -> Self {
        self.name = name;
        self.keys = Some(keys);
        self
    }

    /// Returns the name of the stack.
    pub const fn name(&self) -> &Name {
        &self.name
    }

    /// Returns the parts that have settings.
    ///
    /// For a [`PerKeyLayer`](super::PerKeyLayer), these are the parts of the stack for keys without
    /// room.
    pub fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// Returns the stacks of the single keys. Empty, unless this is the handle of a
    /// [`PerKeyLayer`](super::PerKeyLayer).
    pub fn keys(&self) -> Vec<(Arc<str>, Self)> {
        self.keys.as_ref().map_or_else(Vec::new, |keys| keys.all())
    }

    /// Replaces the settings of these parts. Calls in flight continue, and no state is reset.
    ///
    /// Settings that are not set [follow](super#defaults) the preset and the new settings, also in
    /// other parts. The keys of a [`PerKeyLayer`](super::PerKeyLayer) keep their own settings of
    /// all other parts.
    ///
    /// # Errors
    /// If a part is missing in the stack, if a setting is out of range, or if two parts contradict
    /// each other. Then nothing has changed.
    pub fn reconfigure(
        &self,
        configs: impl IntoIterator<Item = PartConfig>,
    ) -> Result<(), ConfigError> {
        let configs: Vec<_> = configs.into_iter().collect();
        let mut changes = self.keys.as_ref().map(|keys| keys.changes().lock());
        let sources = self.sources.lock();
        self.check(&configs, &sources)?;
        self.store(self.resolve(&configs, &sources));
        drop(sources);
        if let Some(changes) = &mut changes {
            changes.record_handle(&configs);
        }
        for (_, stack) in self.keys() {
            stack.apply(&configs);
            stack.share_settings(self);
        }
        Ok(())
    }

    /// Checks new settings together with those that stay.
    pub(super) fn check(
        &self,
        configs: &[PartConfig],
        sources: &Sources,
    ) -> Result<(), ConfigError> {
        for config in configs {
            defaults::alone(config.clone()).validate()?;
            if !self.parts.iter().any(|part| part.kind() == config.kind()) {
                return Err(missing(config.kind()));
            }
            self.parts.iter().try_for_each(|part| part.check(config))?;
        }
        defaults::check_together(&self.resolve(configs, sources))
    }

    /// Applies settings that are in range.
    pub(super) fn apply(&self, configs: &[PartConfig]) {
        if !configs.is_empty() {
            let sources = self.sources.lock();
            self.store(self.resolve(configs, &sources));
        }
    }

    /// Returns the settings that each part has after this change.
    fn resolve(&self, configs: &[PartConfig], sources: &Sources) -> Vec<PartConfig> {
        let config =
            |part: &Part| of_kind(configs, part.kind()).map_or_else(|| part.config(), Clone::clone);
        let mut all: Vec<_> = self.parts.iter().map(config).collect();
        defaults::follow(&mut all, sources.preset(), sources.is_client);
        all
    }

    fn store(&self, all: Vec<PartConfig>) {
        for (part, new) in self.parts.iter().zip(all) {
            if !new.is_same(&part.config()) {
                let result = part.reconfigure(new);
                debug_assert_eq!(result, Ok(()), "the settings were checked");
            }
        }
    }

    /// Keeps one copy of the settings that this stack and `other` have in common.
    pub(super) fn share_settings(&self, other: &Self) {
        for (part, other) in self.parts.iter().zip(&other.parts) {
            part.share_settings(other);
        }
    }

    pub(super) fn downgrade(&self) -> WeakStack {
        WeakStack {
            name: self.name.clone(),
            parts: self.parts.iter().map(Part::downgrade).collect(),
            keys: self.keys.as_ref().map(Arc::downgrade),
            sources: Arc::clone(&self.sources),
        }
    }
}

/// A reference that does not keep a stack alive.
#[derive(Debug)]
pub(super) struct WeakStack {
    name: Name,
    parts: Vec<WeakPart>,
    keys: Option<Weak<dyn Instances>>,
    sources: Arc<Lock<Sources>>,
}

impl WeakStack {
    /// Returns the stack, unless all its parts are gone.
    pub(super) fn upgrade(&self) -> Option<StackHandle> {
        let parts: Vec<_> = self.parts.iter().filter_map(WeakPart::upgrade).collect();
        (!parts.is_empty()).then(|| StackHandle {
            name: self.name.clone(),
            parts,
            keys: self.keys.as_ref().and_then(Weak::upgrade),
            sources: Arc::clone(&self.sources),
        })
    }
}

/// The error for settings of a part that a stack does not have.
pub(super) fn missing(kind: &'static str) -> ConfigError {
    ConfigError::new("settings", kind, "for a part of this stack")
}
