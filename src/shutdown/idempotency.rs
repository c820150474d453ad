//! Waits for running requests with an idempotency key, in the stacks of the shutdown's registries.

use crate::stack::{Registry, StackHandle};
use crate::value::Name;

#[derive(Debug, Default)]
pub(super) struct IdempotencyLayers {
    pub(super) registries: Vec<Registry>,
    /// Strong references to the stacks. A registry keeps no stack alive, and a stopping server
    /// drops its stacks while their handlers still run.
    stacks: Vec<StackHandle>,
}

impl IdempotencyLayers {
    /// Takes strong references to the stacks that exist now.
    pub(super) fn hold_stacks(&mut self) {
        let stacks = self.registries.iter().flat_map(Registry::stacks);
        self.stacks = stacks.collect();
    }
}

#[cfg(feature = "idempotency")]
impl IdempotencyLayers {
    /// Waits until each idempotency layer has been idle once, with no handler running.
    pub(super) async fn idle(&self) {
        for (_, layer) in self.layers() {
            layer.idle().await;
        }
    }

    /// Makes each idempotency layer reject new executions from now on.
    pub(super) fn close(&self) {
        for (_, layer) in self.layers() {
            layer.close();
        }
    }

    /// Returns each stack with handlers that still run or whose results are not stored yet, and
    /// their number.
    pub(super) fn running(&self) -> Vec<(Name, u32)> {
        let layers = self.layers().into_iter();
        let counts = layers.map(|(name, layer)| (name, layer.snapshot().executing()));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    /// Returns each idempotency layer once, also if several stacks or registries have it.
    fn layers(&self) -> Vec<(Name, crate::idempotency::AnyStoreHandle)> {
        let (mut layers, mut seen) = (Vec::new(), std::collections::BTreeSet::new());
        for stack in &self.stacks {
            let keys = stack.keys();
            let of_keys = keys.iter().flat_map(|(_, key)| key.parts());
            for part in stack.parts().iter().chain(of_keys) {
                match part {
                    crate::stack::Part::Idempotency(layer) if seen.insert(layer.id()) => {
                        layers.push((stack.name().clone(), layer.clone()));
                    }
                    _ => {}
                }
            }
        }
        layers
    }
}

#[cfg(not(feature = "idempotency"))]
#[expect(clippy::unused_self, reason = "the shape of the type with handlers")]
impl IdempotencyLayers {
    pub(super) fn idle(&self) -> std::future::Ready<()> {
        std::future::ready(())
    }

    pub(super) const fn close(&self) {}

    pub(super) const fn running(&self) -> Vec<(Name, u32)> {
        Vec::new()
    }
}
