//! Access to thread-locals on the path of a healthy call.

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
