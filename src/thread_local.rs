//! Access to thread-locals, and a guard that sets one for a single call, poll or drop.

use std::cell::Cell;
use std::marker::PhantomData;
use std::thread::LocalKey;

/// Calls `then` with a thread-local that has no destructor.
///
/// Use it instead of `LocalKey::with` and `LocalKey::get`. Without LTO, each of those methods costs
/// a function call, whereas `try_with` is inlined. `benches/peers` measures such a build.
#[inline]
pub(crate) fn with<V, T>(local: &'static LocalKey<V>, then: impl FnOnce(&V) -> T) -> T {
    let Ok(result) = local.try_with(then) else {
        unreachable!("a thread-local without a destructor is never destroyed")
    };
    result
}

/// A value that is current for a task, stored in a thread-local of its own type.
pub(crate) trait CurrentValue: Sized + 'static {
    /// Calls `then` with the thread-local.
    fn with<T>(then: impl FnOnce(&Cell<Option<Self>>) -> T) -> T;
}

/// Restores the previous value when dropped, also after a panic. It cannot move to another thread.
pub(crate) struct Entered<T: CurrentValue> {
    before: Option<T>,
    _thread: PhantomData<*const ()>,
}

impl<T: CurrentValue> Entered<T> {
    #[inline]
    pub(crate) fn new(value: T) -> Self {
        // A value that `with` returns would be copied through a `Result`.
        let mut before = None;
        T::with(|slot| before = slot.replace(Some(value)));
        Self {
            before,
            _thread: PhantomData,
        }
    }
}

impl<T: CurrentValue> Drop for Entered<T> {
    #[inline]
    fn drop(&mut self) {
        T::with(|slot| slot.set(self.before.take()));
    }
}
