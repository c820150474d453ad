//! Lists the stacks of a process.

use std::sync::Arc;

use crate::sync::Lock;
use crate::value::Name;

use super::handle::WeakStack;
use super::{Part, StackHandle};

/// Lists stacks by name, to read and change them while they run.
///
/// Clones share one list. A registry keeps no stack alive: a stack is listed while a service, a
/// layer or a handle of it exists.
///
/// ```
/// use mainstay::stack::{Registry, Stack};
/// use std::time::Duration;
///
/// # fn main() -> Result<(), mainstay::ConfigError> {
/// let registry = Registry::new();
/// let payments = Stack::client("payments").registry(&registry).build()?;
///
/// for stack in registry.stacks() {
///     println!("{}: {:?}", stack.name(), stack.parts());
/// }
/// # drop(payments);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct Registry {
    stacks: Arc<Lock<Vec<WeakStack>>>,
    /// The last contents of the settings file.
    pub(super) file: Arc<Lock<Option<Contents>>>,
}

/// The bytes of a settings file, or the reason why it cannot be read.
pub(super) type Contents = Result<Vec<u8>, String>;

impl Registry {
    /// Creates an empty registry.
    pub fn new() -> Self {
        Self::default()
    }

    /// Lists layers that were made without [`Stack`](super::Stack), by their handles. If a stack has
    /// the same name, a settings file has one table for both.
    ///
    /// ```
    /// use mainstay::breaker::{BreakerConfig, BreakerLayer};
    /// use mainstay::stack::Registry;
    ///
    /// # fn main() -> Result<(), mainstay::ConfigError> {
    /// let registry = Registry::new();
    /// let breaker = BreakerLayer::new("mail", BreakerConfig::default())?;
    /// registry.add("mail", [breaker.handle().into()]);
    /// assert_eq!(registry.stacks().len(), 1);
    /// # Ok(())
    /// # }
    /// ```
    pub fn add(&self, name: impl Into<Name>, parts: impl IntoIterator<Item = Part>) {
        let parts = parts.into_iter().collect();
        self.join(&StackHandle::new(name.into(), parts));
    }

    /// Returns the stacks that still exist, in the order in which they were made.
    pub fn stacks(&self) -> Vec<StackHandle> {
        self.stacks
            .lock()
            .iter()
            .filter_map(WeakStack::upgrade)
            .collect()
    }

    /// Returns the stacks with this name.
    pub fn get(&self, name: &str) -> Vec<StackHandle> {
        let mut stacks = self.stacks();
        stacks.retain(|stack| **stack.name() == *name);
        stacks
    }

    /// Lists a stack. Stacks of one name are listed side by side.
    pub(super) fn join(&self, stack: &StackHandle) {
        let mut stacks = self.stacks.lock();
        if stacks.len() == stacks.capacity() {
            stacks.retain(|listed| listed.upgrade().is_some());
        }
        stacks.push(stack.downgrade());
    }
}
