//! Warns if a builder's setter changes a layer that a clone of the builder shares.

use std::sync::Arc;

use crate::sync::Toggle;
use crate::telemetry::{Labels, warning};
use crate::value::Name;

use super::handle::Sources;
use super::{Part, PartConfig, defaults};

/// A builder refers to each of its layers twice: with the layer, and with its handle.
const OWN_REFERENCES: usize = 2;

/// The state that a builder and its clones share.
#[derive(Clone, Debug)]
pub(super) struct BuilderClones(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    name: Name,
    has_built: Toggle,
    has_warned: Toggle,
}

impl BuilderClones {
    pub(super) fn new(name: Name) -> Self {
        Self(Arc::new(Shared {
            name,
            has_built: Toggle::new(false),
            has_warned: Toggle::new(false),
        }))
    }

    pub(super) fn record_build(&self) {
        self.0.has_built.turn(true);
    }

    /// Runs `setter`, which sets the layer of `kind` among `parts`. Warns if that changes a shared
    /// layer.
    pub(super) fn watch<T>(
        &self,
        kind: &str,
        parts: &[Part],
        sources: &Sources,
        setter: impl FnOnce() -> T,
    ) -> T {
        let has_built = self.0.has_built.is_on();
        if !has_built && Arc::strong_count(&self.0) == 1 {
            return setter();
        }
        let before = built_configs(parts, sources);
        let result = setter();
        let after = built_configs(parts, sources);

        let changes = parts.iter().zip(before.iter().zip(&after));
        let shared_changes = changes.filter(|(part, (before, after))| {
            // Each `build` derives the defaults of the other layers again. So their change
            // affects only a stack that is already built.
            let has_effect = part.kind() == kind || (has_built && part.config() != **after);
            before != after && has_effect && part.references() > OWN_REFERENCES
        });
        let kinds: Vec<_> = shared_changes.map(|(part, _)| part.kind()).collect();
        if !kinds.is_empty() {
            self.warn(&kinds);
        }
        result
    }

    fn warn(&self, layers: &[&str]) {
        if self.0.has_warned.turn_on_first() {
            warning(
                &Labels::new("stack", self.0.name.clone()),
                "a setter changes a layer that a clone of the builder shares",
                format_args!(
                    "the clones and their stacks also get new settings for `{}`; instead of \
                     `clone`, use a closure that returns a new builder",
                    layers.join("` and `")
                ),
            );
        }
    }
}

/// Returns the settings that `build` would give the layers, with their derived defaults.
fn built_configs(parts: &[Part], sources: &Sources) -> Vec<PartConfig> {
    let mut configs: Vec<_> = parts.iter().map(Part::config).collect();
    defaults::derive_for_stack(&mut configs, sources.code_preset, sources.is_client);
    configs
}
