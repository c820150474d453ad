//! Limits the number of event streams.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::sync::Lock;
use crate::time::Instant;

pub(super) const STREAMS_MAX: usize = 32;

/// The maximum duration of a stream. Browsers then reconnect, and clients that are gone no longer
/// count toward [`STREAMS_MAX`].
pub(super) const STREAM_LIFETIME: Duration = Duration::from_secs(20);

/// The permits of all open event streams, each with the time at which it was taken.
#[derive(Debug, Default)]
pub(super) struct StreamLimit(Lock<Vec<(Instant, Weak<StreamPermit>)>>);

/// Allows one event stream. Once it is dropped, the stream no longer counts toward [`STREAMS_MAX`].
#[derive(Debug)]
pub(super) struct StreamPermit;

impl StreamLimit {
    /// Returns a permit, or `None` if all are taken.
    ///
    /// A permit also expires after [`STREAM_LIFETIME`], because the connection of a client that is
    /// gone may stay open much longer.
    pub(super) fn take(&self, now: Instant) -> Option<Arc<StreamPermit>> {
        let mut permits = self.0.lock();
        permits.retain(|(taken, permit)| {
            now.saturating_duration_since(*taken) < STREAM_LIFETIME && permit.strong_count() > 0
        });
        if permits.len() >= STREAMS_MAX {
            return None;
        }
        let permit = Arc::new(StreamPermit);
        permits.push((now, Arc::downgrade(&permit)));
        Some(permit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time;

    #[test]
    fn slot_is_freed_when_its_permit_is_dropped_or_expires() {
        let (permits, now) = (StreamLimit::default(), time::now());
        let take = |now| permits.take(now);
        let mut streams: Vec<_> = (0..STREAMS_MAX).map(|_| take(now).unwrap()).collect();
        assert!(take(now).is_none());
        streams.pop();
        streams.push(take(now).unwrap());
        assert!(take(now + STREAM_LIFETIME - Duration::from_nanos(1)).is_none());
        assert!(take(now + STREAM_LIFETIME).is_some());
    }
}
