//! The error that the layers of a `FunctionStack` see in place of the function's own.

use std::error::Error as StdError;
use std::sync::Arc;

use tower::BoxError;

/// Marks an attempt that has stored a transient error.
#[derive(Debug)]
pub struct Failed {
    /// The text of that error, for the log.
    text: BoxError,
    /// While this marker exists, the next attempt does not drop the stored error.
    _keeps_error: Arc<()>,
}

impl Failed {
    pub(crate) fn new(text: String, keeps_error: Arc<()>) -> Self {
        Self {
            text: text.into(),
            _keeps_error: keeps_error,
        }
    }
}

impl AsRef<dyn StdError + Send + Sync> for Failed {
    fn as_ref(&self) -> &(dyn StdError + Send + Sync + 'static) {
        &*self.text
    }
}

impl From<Failed> for BoxError {
    fn from(failed: Failed) -> Self {
        failed.text
    }
}
