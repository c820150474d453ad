//! Decides on the size of a relay's claims. A claim that is too large for its time limit would
//! otherwise be sent again forever.
//!
//! # Invariants
//! - L1: consecutive timeouts lead to the smallest claim: one key, without a large payload.
//! - L2: a quick claim raises the limit of bytes to at most twice its own size. Large messages stay
//!   locked for a moment after a timeout, and small ones prove nothing about the link.
//! - L3: reduced limits end by themselves, even if the relay claims nothing.
//! - L4: a timeout does not lower the limit of keys below a claim that has succeeded since the
//!   previous timeout. So a spike of latency does not slow a busy relay.

use std::time::Duration;

use tokio::time::Instant;

/// The first limit of keys. Each claim costs three round trips, so a lower limit slows a relay with
/// 2,000 slots.
const FIRST_KEYS_MAX: usize = 2048;
/// No further message of a key is claimed after this many bytes.
const KEY_BYTES_MAX: usize = 64 * 1024;
/// A larger payload is read by a statement of its own, so that it cannot make a claim time out.
const INLINE_PAYLOAD_MAX: usize = 256 * 1024;
/// The bytes after a first timeout. With the default time limit, they need a link of 0.3 MB/s.
const REDUCED_BYTES_MAX: usize = 1024 * 1024;
/// The bytes after four timeouts. Only this limit also makes the first key of a claim smaller.
const REDUCED_BYTES_MIN: usize = 16 * 1024;
/// A payload that is read later counts as this many bytes. So the smallest claim has at most one
/// such payload, which then raises the limit. Otherwise their reads would pile up in the pool.
pub(super) const UNREAD_PAYLOAD_BYTES: usize = REDUCED_BYTES_MIN;
/// Each timeout stops a relay for the whole time limit, so it divides the limits by more than two.
const DIVISOR: usize = 4;
/// The duration of reduced limits, in time limits. If the link stays slow, the relay then meets
/// its timeouts again.
const REDUCED_FOR: u32 = 12;

/// The limits of one claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ClaimSize {
    pub(super) keys: usize,
    /// No further key is claimed after this many bytes. The server then reads each message twice,
    /// so there is no such limit before a timeout.
    pub(super) bytes: Option<usize>,
}

impl ClaimSize {
    /// Returns the bytes after which no further message of a key is claimed.
    pub(super) fn bytes_of_key(self) -> usize {
        self.unless_smallest(KEY_BYTES_MAX)
    }

    /// Returns the size of the largest payload that the claim itself reads.
    pub(super) fn largest_payload(self) -> usize {
        self.unless_smallest(INLINE_PAYLOAD_MAX)
    }

    /// The first key is always claimed, so the last step must make that key smaller too.
    fn unless_smallest(self, usual: usize) -> usize {
        match self.bytes {
            Some(REDUCED_BYTES_MIN) => REDUCED_BYTES_MIN,
            _ => usual,
        }
    }
}

/// The limits of a relay's claims.
#[derive(Debug)]
pub(super) struct ClaimLimit {
    /// A claim within this time could have been twice as large, with time left for its commit.
    quick: Duration,
    reduced_for: Duration,
    keys: usize,
    /// The most keys of a claim that has succeeded since the last timeout.
    proven_keys: usize,
    reduced: Option<Reduced>,
}

#[derive(Clone, Copy, Debug)]
struct Reduced {
    bytes: usize,
    since: Instant,
}

impl ClaimLimit {
    pub(super) fn new(time_limit: Duration, poll_interval: Duration) -> Self {
        let reduced_for = time_limit.saturating_mul(REDUCED_FOR);
        Self {
            quick: time_limit.checked_div(4).unwrap_or_default(),
            // A relay pauses for that interval after the timeout.
            reduced_for: reduced_for.saturating_add(poll_interval),
            keys: FIRST_KEYS_MAX,
            proven_keys: 0,
            reduced: None,
        }
    }

    /// Returns the size of the next claim, for a relay with `free` slots.
    pub(super) fn next(&mut self, free: usize, now: Instant) -> ClaimSize {
        let is_over =
            |it: &mut Reduced| now.saturating_duration_since(it.since) >= self.reduced_for;
        if self.reduced.take_if(is_over).is_some() {
            self.keys = self.keys.max(FIRST_KEYS_MAX);
        }
        ClaimSize {
            keys: self.keys.min(free),
            bytes: self.reduced.map(|it| it.bytes),
        }
    }

    /// Records that a claim of `size` has exceeded its time limit.
    pub(super) fn timed_out(&mut self, size: ClaimSize, now: Instant) {
        self.keys = size.keys.div_ceil(DIVISOR).max(self.proven_keys);
        self.proven_keys = 0;
        let bytes = size.bytes.unwrap_or(usize::MAX).div_ceil(DIVISOR);
        self.reduced = Some(Reduced {
            bytes: bytes.clamp(REDUCED_BYTES_MIN, REDUCED_BYTES_MAX),
            since: now,
        });
    }

    /// Records that a claim has read `keys` and `bytes`, and `took` this long beyond a round trip.
    pub(super) fn succeeded(&mut self, keys: usize, bytes: usize, took: Duration) {
        self.proven_keys = self.proven_keys.max(keys);
        if took >= self.quick {
            return;
        }
        self.keys = self.keys.max(keys.saturating_mul(2));
        if let Some(reduced) = &mut self.reduced {
            reduced.bytes = reduced.bytes.max(bytes.saturating_mul(2));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the limit of a relay with default settings after consecutive timeouts.
    fn after_timeouts(count: usize, slots: usize, now: Instant) -> ClaimLimit {
        let mut limit = ClaimLimit::new(5 * SECOND, SECOND / 2);
        for _ in 0..count {
            let size = limit.next(slots, now);
            limit.timed_out(size, now);
        }
        limit
    }

    #[test]
    fn first_claim_has_at_most_2048_keys() {
        let now = Instant::now();
        for (free, keys) in [(1, 1), (2048, 2048), (2049, 2048), (usize::MAX, 2048)] {
            let size = after_timeouts(0, free, now).next(free, now);
            assert_eq!(size, ClaimSize { keys, bytes: None });
        }
    }

    #[test]
    fn quick_claim_allows_twice_its_keys() {
        let now = Instant::now();
        let mut limit = after_timeouts(0, 9000, now);
        for keys in [2048, 4096, 8192, 9000] {
            assert_eq!(limit.next(9000, now).keys, keys);
            limit.succeeded(keys, 0, SECOND);
        }
    }

    #[test]
    fn single_timeout_keeps_the_keys_that_succeeded_l4() {
        let now = Instant::now();
        let mut limit = after_timeouts(0, 32, now);
        limit.succeeded(32, 0, 4 * SECOND);
        for (free, keys) in [(1, 32), (32, 8)] {
            let size = limit.next(free, now);
            limit.timed_out(size, now);
            assert_eq!(limit.next(32, now).keys, keys);
        }
    }

    #[test]
    fn timeouts_lead_to_the_smallest_claim_l1() {
        let now = Instant::now();
        for (slots, timeouts) in [(1, 4), (32, 4), (usize::MAX, 6), (32, 100)] {
            let size = after_timeouts(timeouts, slots, now).next(slots, now);
            assert_eq!(size.keys, 1);
            assert_eq!([size.bytes_of_key(), size.largest_payload()], [16_384; 2]);
        }
        let size = after_timeouts(3, 32, now).next(32, now);
        assert_eq!(size.largest_payload(), INLINE_PAYLOAD_MAX);
    }

    #[test]
    fn only_a_quick_and_full_claim_raises_a_limit_l2() {
        const MIB: usize = 1024 * 1024;
        let now = Instant::now();
        for (keys, bytes, took, expected) in [
            (0, 0, Duration::ZERO, (8, MIB)),
            (8, 800, Duration::ZERO, (16, MIB)),
            (4, MIB, SECOND, (8, 2 * MIB)),
            (8, MIB, 2 * SECOND, (8, MIB)),
        ] {
            let mut limit = after_timeouts(1, 32, now);
            limit.succeeded(keys, bytes, took);
            let size = limit.next(32, now);
            assert_eq!((size.keys, size.bytes.unwrap()), expected);
        }
    }

    #[test]
    fn reduced_limits_end_after_a_minute_l3() {
        let now = Instant::now();
        let mut limit = after_timeouts(9, 32, now);
        assert_eq!(limit.next(32, now + 60 * SECOND).keys, 1);
        let size = limit.next(32, now + 61 * SECOND);
        assert_eq!((size.keys, size.bytes), (32, None));
    }

    #[test]
    fn reduced_limits_outlast_a_long_poll_interval() {
        let now = Instant::now();
        let day = Duration::from_hours(24);
        let mut limit = ClaimLimit::new(SECOND, day);
        let size = limit.next(32, now);
        limit.timed_out(size, now);
        assert_eq!(limit.next(32, now + day + SECOND).keys, 8);
    }
}
