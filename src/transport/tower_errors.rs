//! Recognises the errors of tower's own layers.

use std::error::Error as StdError;

use tower::load_shed::error::Overloaded;

/// Returns true for the error of `load_shed`, which has not called its inner service.
pub(crate) fn is_shed(error: &(dyn StdError + 'static)) -> bool {
    error.is::<Overloaded>()
}

/// Returns the error of `load_shed`.
pub(crate) fn shed() -> impl StdError + Send + Sync + 'static {
    Overloaded::new()
}

/// Returns true for the error of tower's timeout.
#[cfg(any(feature = "retry", feature = "idempotency", feature = "tonic"))]
pub(crate) fn is_elapsed(error: &(dyn StdError + 'static)) -> bool {
    error.is::<tower::timeout::error::Elapsed>()
}
