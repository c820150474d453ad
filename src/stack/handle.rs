//! The handle that reads and changes a whole stack.

use std::fmt::Debug;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::error::ConfigError;
use crate::name::Name;
use crate::sync::Lock;

use super::part::WeakPart;
use super::{Part, PartConfig};

/// Reads and changes the settings of a whole stack while it runs.
///
/// It keeps the state of the layers alive, as the handle of a single layer does.
#[derive(Clone, Debug)]
pub struct StackHandle {
    name: Name,
    parts: Vec<Part>,
    keys: Option<Arc<dyn Instances>>,
    /// The code's settings of the parts that a settings file has changed. `None` before any file.
    pub(super) before_file: Arc<Lock<Option<Vec<PartConfig>>>>,
}

/// The stacks that a [`PerKeyLayer`](super::PerKeyLayer) has made.
pub(super) trait Instances: Debug + Send + Sync {
    fn all(&self) -> Vec<(Arc<str>, StackHandle)>;
}

impl StackHandle {
    pub(super) fn new(name: Name, parts: Vec<Part>) -> Self {
        Self {
            name,
            parts,
            keys: None,
            before_file: Arc::default(),
        }
    }

    pub(super) fn keyed(mut self, keys: Arc<dyn Instances>) -> Self {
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

    /// Replaces the settings of these parts, and of no others. Calls in flight continue, and no
    /// state is reset.
    ///
    /// # Errors
    /// If a part is missing in the stack, if a setting is out of range, or if two parts contradict
    /// each other. Then nothing has changed.
    pub fn reconfigure(
        &self,
        configs: impl IntoIterator<Item = PartConfig>,
    ) -> Result<(), ConfigError> {
        let configs: Vec<_> = configs.into_iter().collect();
        self.check(&configs)?;
        self.apply(&configs);
        Ok(())
    }

    /// Checks new settings together with those that stay.
    pub(super) fn check(&self, configs: &[PartConfig]) -> Result<(), ConfigError> {
        for config in configs {
            config.validate()?;
            if !self.parts.iter().any(|part| part.kind() == config.kind()) {
                return Err(missing(config.kind()));
            }
            self.parts.iter().try_for_each(|part| part.check(config))?;
        }
        let stays = |old: &PartConfig| configs.iter().all(|new| new.kind() != old.kind());
        let unchanged = self.parts.iter().map(Part::config).filter(stays);
        check_together(configs.iter().cloned().chain(unchanged))
    }

    /// Applies settings that were checked.
    pub(super) fn apply(&self, configs: &[PartConfig]) {
        for part in &self.parts {
            let new = configs.iter().find(|config| config.kind() == part.kind());
            if let Some(new) = new.filter(|new| **new != part.config()) {
                let result = part.reconfigure(new.clone());
                debug_assert_eq!(result, Ok(()), "the settings were checked");
            }
        }
        // Last: a key that is added now has copied the settings above.
        for (_, stack) in self.keys() {
            stack.apply(configs);
            stack.share_settings(self);
        }
    }

    /// Applies the settings of another stack with the same parts. Repeats if they changed
    /// meanwhile, because the change may have reached this stack before the copy did.
    pub(super) fn copy_settings(&self, from: &Self) {
        let settings = || from.parts.iter().map(Part::config).collect::<Vec<_>>();
        let mut copied = settings();
        loop {
            self.apply(&copied);
            let current = settings();
            if current == copied {
                return self.share_settings(from);
            }
            copied = current;
        }
    }

    fn share_settings(&self, other: &Self) {
        for (part, other) in self.parts.iter().zip(&other.parts) {
            part.share_settings(other);
        }
    }

    pub(super) fn downgrade(&self) -> WeakStack {
        WeakStack {
            name: self.name.clone(),
            parts: self.parts.iter().map(Part::downgrade).collect(),
            keys: self.keys.as_ref().map(Arc::downgrade),
            before_file: Arc::clone(&self.before_file),
        }
    }
}

/// A reference that does not keep a stack alive.
#[derive(Debug)]
pub(super) struct WeakStack {
    name: Name,
    parts: Vec<WeakPart>,
    keys: Option<Weak<dyn Instances>>,
    before_file: Arc<Lock<Option<Vec<PartConfig>>>>,
}

impl WeakStack {
    /// Returns the stack, unless all its parts are gone.
    pub(super) fn upgrade(&self) -> Option<StackHandle> {
        let parts: Vec<_> = self.parts.iter().filter_map(WeakPart::upgrade).collect();
        (!parts.is_empty()).then(|| StackHandle {
            name: self.name.clone(),
            parts,
            keys: self.keys.as_ref().and_then(Weak::upgrade),
            before_file: Arc::clone(&self.before_file),
        })
    }
}

/// The error for settings of a part that a stack does not have.
pub(super) fn missing(kind: &'static str) -> ConfigError {
    ConfigError::new("settings", kind, "for a part of this stack")
}

/// Finds settings that are in range but contradict each other.
fn check_together(configs: impl Iterator<Item = PartConfig>) -> Result<(), ConfigError> {
    let (mut limit, mut total, mut lease) = (Duration::MAX, Duration::MAX, Duration::MAX);
    for config in configs {
        match config {
            PartConfig::Timeout(timeout) if timeout.enabled => limit = timeout.limit,
            PartConfig::Deadline(deadline) if deadline.enabled => total = deadline.total,
            PartConfig::Breaker(breaker) if breaker.enabled => lease = breaker.probe_lease,
            _ => {}
        }
    }
    let allowed = if limit == Duration::MAX {
        return Ok(());
    } else if limit > total {
        "at most `deadline.total`, or an attempt could outlast the whole call"
    } else if limit > lease {
        "at most `breaker.probe_lease`, or a slow probe could never close the circuit"
    } else {
        return Ok(());
    };
    Err(ConfigError::duration("limit", limit, allowed).of("timeout"))
}
