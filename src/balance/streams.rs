//! Counts the response bodies of one endpoint that are still being read.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use crate::failure_history::{FAILURE_TTL_FROM_CALL_END, FAILURE_TTL_FROM_CALL_START};
use crate::time::Instant;

/// All streams older than [`FAILURE_TTL_FROM_CALL_START`] together count as at most this many
/// calls. Most are idle subscriptions, which pile up on the endpoints that have not failed. A few
/// may still be long-running work.
const MAX_OLD_STREAM_LOAD: u32 = 2;

/// The streams, in groups by the time of their request. The newest group is the first.
#[derive(Debug, Default)]
pub(super) struct Streams(VecDeque<Group>);

#[derive(Debug)]
struct Group {
    began: Instant,
    /// Each body that is being read holds a clone.
    bodies: Arc<()>,
}

impl Streams {
    /// Returns the counter for the body of a call that begins now.
    pub(super) fn counter(&mut self, now: Instant) -> Weak<()> {
        let is_current =
            |group: &&Group| now.saturating_duration_since(group.began) < FAILURE_TTL_FROM_CALL_END;
        if let Some(group) = self.0.front().filter(is_current) {
            return Arc::downgrade(&group.bodies);
        }
        self.0
            .retain(|group| group.open() > 0 || Arc::weak_count(&group.bodies) > 0);
        let bodies = Arc::new(());
        let counter = Arc::downgrade(&bodies);
        self.0.push_front(Group { began: now, bodies });
        counter
    }

    pub(super) fn open(&self) -> u32 {
        self.0.iter().map(Group::open).fold(0, u32::saturating_add)
    }

    /// Returns the load of the streams, as an equivalent number of calls.
    pub(super) fn load(&self, now: Instant) -> u32 {
        let (mut young, mut old) = (0_u32, 0_u32);
        for group in &self.0 {
            if now.saturating_duration_since(group.began) < FAILURE_TTL_FROM_CALL_START {
                young = young.saturating_add(group.open());
            } else if old < MAX_OLD_STREAM_LOAD {
                old = old.saturating_add(group.open());
            } else {
                break;
            }
        }
        young.saturating_add(old.min(MAX_OLD_STREAM_LOAD))
    }
}

impl Group {
    fn open(&self) -> u32 {
        u32::try_from(Arc::strong_count(&self.bodies).saturating_sub(1)).unwrap_or(u32::MAX)
    }
}
