//! Marks a request whose idempotency key the client has just generated.

use std::sync::Arc;

use crate::sync::Toggle;

/// Proves that no earlier call has used a request's idempotency key.
///
/// It contains the key, because a later layer may replace the header. It is valid for only one
/// call, because a worker may keep a clone of the request, and resend it a day later.
#[derive(Clone, Debug)]
pub(crate) struct GeneratedKey {
    key: [u8; Self::LENGTH],
    /// Shared by all clones of the request.
    was_sent: Arc<Toggle>,
}

impl GeneratedKey {
    /// The length of a key: a quote, 32 hexadecimal digits, a quote.
    pub(crate) const LENGTH: usize = 34;

    pub(crate) fn new(key: [u8; Self::LENGTH]) -> Self {
        Self {
            key,
            was_sent: Arc::new(Toggle::new(false)),
        }
    }

    pub(crate) fn is_for(&self, key: &[u8]) -> bool {
        key == self.key
    }

    /// Records that the request is sent. Returns false if it or a clone of it was sent before.
    pub(crate) fn send(&self) -> bool {
        let is_first = !self.was_sent.is_on();
        self.was_sent.turn(true);
        is_first
    }
}
