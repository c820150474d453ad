//! Finds the layers that several keys of a `PerKeyLayer` share. A key's table must not change them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::stack::changes::AllKeys;
use crate::stack::handle::WeakStack;
use crate::stack::{LayerId, Part, StackHandle};
use crate::sync::Lock;

/// Counts the stacks that have each layer.
pub(super) struct LayerUses(HashMap<usize, usize>);

impl LayerUses {
    pub(super) fn of<'a>(stacks: impl Iterator<Item = &'a StackHandle>) -> Self {
        let mut uses = HashMap::<_, usize>::new();
        for part in stacks.flat_map(StackHandle::parts) {
            let count = uses.entry(part.layer_address()).or_default();
            *count = count.saturating_add(1);
        }
        Self(uses)
    }

    /// Returns the layers of `stack` that another of the counted stacks has too.
    pub(super) fn shared_in(&self, stack: &StackHandle) -> Vec<LayerId> {
        let shared = stack
            .layers_with_ids()
            .filter(|(_, part)| self.is_shared(part));
        shared.map(|(layer_id, _)| layer_id).collect()
    }

    fn is_shared(&self, part: &Part) -> bool {
        self.0.get(&part.layer_address()).is_some_and(|it| *it > 1)
    }
}

/// Lets all `stacks` that share a layer record the same settings from the code for it.
///
/// A key that is added while a file has changed the layer takes those settings for the code's. So a
/// record that differs from the layer's current settings is the right one.
pub(super) fn agree_on_code_settings(stacks: &[(Arc<str>, StackHandle)], uses: &LayerUses) {
    let mut from_code = HashMap::new();
    for (_, stack) in stacks {
        let sources = stack.sources.lock();
        for (layer_id, part) in stack.layers_with_ids().filter(|(_, it)| uses.is_shared(it)) {
            let recorded = sources.before_file.get(&layer_id);
            if let Some(config) = recorded.filter(|it| **it != part.config()) {
                from_code.insert(part.layer_address(), config.clone());
            }
        }
    }
    for (_, stack) in stacks {
        for (layer_id, part) in stack.layers_with_ids() {
            if let Some(config) = from_code.get(&part.layer_address()) {
                stack
                    .sources
                    .lock()
                    .before_file
                    .insert(layer_id, config.clone());
            }
        }
    }
}

/// The keys that have a table. A later key can turn out to share one of their layers.
#[derive(Default)]
pub(super) struct KeysWithTables(Lock<BTreeMap<Arc<str>, WeakStack>>);

/// A key that shares some layers with a new key.
pub(super) struct Sibling {
    pub(super) key: Arc<str>,
    pub(super) stack: StackHandle,
    pub(super) layers: Vec<LayerId>,
}

impl KeysWithTables {
    pub(super) fn add(&self, key: &str, stack: &StackHandle) {
        self.0.lock().insert(key.into(), stack.downgrade());
    }

    /// Returns the keys that share a layer with the `new` stack, if either key has a table. Most
    /// keys have none, and are compared only with the few that have one.
    pub(super) fn siblings(
        &self,
        key: &str,
        new: &StackHandle,
        has_table: bool,
        keys: AllKeys<'_>,
    ) -> Vec<Sibling> {
        let others = if has_table { keys() } else { self.all() };
        let sibling = |(key, stack): (Arc<str>, StackHandle)| {
            let layers = LayerUses::of([new, &stack].into_iter()).shared_in(new);
            (!layers.is_empty()).then_some(Sibling { key, stack, layers })
        };
        let others = others.into_iter().filter(|(other, _)| &**other != key);
        others.filter_map(sibling).collect()
    }

    fn all(&self) -> Vec<(Arc<str>, StackHandle)> {
        let keys = self.0.lock();
        let upgrade = |(key, stack): (_, &WeakStack)| Some((Arc::clone(key), stack.upgrade()?));
        keys.iter().filter_map(upgrade).collect()
    }
}
