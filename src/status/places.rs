//! Limits the number of event streams.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::sync::Lock;
use crate::time::Instant;

pub(super) const READERS_MAX: usize = 32;

/// The maximum duration of a stream. Browsers then reconnect, and clients that are gone lose their
/// slots.
pub(super) const STREAM_MAX: Duration = Duration::from_secs(20);

/// The permits of all open event streams, each with the time at which it was taken.
#[derive(Debug, Default)]
pub(super) struct Places(Lock<Vec<(Instant, Weak<Place>)>>);

/// Allows one event stream. Dropping it frees the stream's slot.
#[derive(Debug)]
pub(super) struct Place;

impl Places {
    /// Returns a permit, or `None` if all are taken.
    ///
    /// A permit also expires after [`STREAM_MAX`], because the connection of a client that is gone
    /// may stay open much longer.
    pub(super) fn take(&self, now: Instant) -> Option<Arc<Place>> {
        let mut places = self.0.lock();
        places.retain(|(taken, place)| {
            now.saturating_duration_since(*taken) < STREAM_MAX && place.strong_count() > 0
        });
        if places.len() >= READERS_MAX {
            return None;
        }
        let place = Arc::new(Place);
        places.push((now, Arc::downgrade(&place)));
        Some(place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time;

    #[test]
    fn place_is_free_after_its_reader_or_its_time_ends() {
        let (places, now) = (Places::default(), time::now());
        let take = |now| places.take(now);
        let mut readers: Vec<_> = (0..READERS_MAX).map(|_| take(now).unwrap()).collect();
        assert!(take(now).is_none());
        readers.pop();
        readers.push(take(now).unwrap());
        assert!(take(now + STREAM_MAX - Duration::from_nanos(1)).is_none());
        assert!(take(now + STREAM_MAX).is_some());
    }
}
