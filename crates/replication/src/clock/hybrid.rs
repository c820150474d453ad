//! The hybrid logical clock of Kulkarni and others, "Logical Physical Clocks" (2014).

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;

use crate::{serde_as_text, wall_clock};

use super::{LARGEST, LogicalClock, StampError, number};

/// The low bits of a stamp count events within a millisecond. A full counter carries over.
const COUNTER_BITS: u32 = 16;
const LAST_MILLISECOND: u64 = LARGEST >> COUNTER_BITS;

/// A logical clock that stays near the wall clock, and never goes back with it.
#[derive(Clone, Debug, Default)]
pub struct HybridClock {
    config: HybridConfig,
    last: Arc<Mutex<HybridStamp>>,
}

impl HybridClock {
    /// Creates a clock at the time of the wall clock.
    pub fn new(config: HybridConfig) -> Self {
        let last = Arc::default();
        Self { config, last }
    }

    /// Continues after a stamp that was saved before a restart, even if the wall clock is behind.
    #[must_use]
    pub fn after(self, saved: HybridStamp) -> Self {
        let mut last = self.last.lock();
        *last = saved.max(*last);
        drop(last);
        self
    }

    fn wall(&self) -> HybridStamp {
        HybridStamp::at((self.config.wall)())
    }
}

impl LogicalClock for HybridClock {
    type Stamp = HybridStamp;
    const HEADER: &'static str = "hybrid-stamp";

    fn tick(&self) -> HybridStamp {
        let wall = self.wall();
        let mut last = self.last.lock();
        *last = last.next().max(wall);
        *last
    }

    fn receive(&self, stamp: HybridStamp) -> Result<HybridStamp, StampError> {
        let (wall, max_offset) = (self.wall(), self.config.max_offset);
        // Measured from the wall clock. From the last stamp, offsets would add up with each hop.
        let by = Duration::from_millis(stamp.millis().saturating_sub(wall.millis()));
        let mut last = self.last.lock();
        // A stamp in this clock's past cannot advance it. Accept it, even if the wall clock
        // has gone back.
        if by > max_offset && stamp > *last {
            return Err(StampError::TimeAhead { by, max_offset });
        }
        *last = stamp.max(*last).next().max(wall);
        Ok(*last)
    }
}

/// The settings of a [`HybridClock`].
#[derive(Clone)]
#[must_use]
pub struct HybridConfig {
    max_offset: Duration,
    wall: Arc<dyn Fn() -> SystemTime + Send + Sync>,
}

impl HybridConfig {
    /// Sets how far a received stamp may be ahead of the wall clock. Default: 500 ms.
    /// `Duration::MAX` means no limit.
    pub fn max_offset(mut self, max_offset: Duration) -> Self {
        self.max_offset = max_offset;
        self
    }

    /// Sets the wall clock. Default: [`SystemTime::now`].
    pub fn wall_clock(mut self, now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        self.wall = Arc::new(now);
        self
    }
}

impl Default for HybridConfig {
    fn default() -> Self {
        Self {
            max_offset: Duration::from_millis(500),
            wall: Arc::new(wall_clock),
        }
    }
}

impl fmt::Debug for HybridConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("HybridConfig");
        debug.field("max_offset", &self.max_offset);
        debug.finish_non_exhaustive()
    }
}

/// A stamp of a [`HybridClock`]: milliseconds since 1970, and a counter.
///
/// Its text and serde form is `hybrid1-001766707200000-00003`. Texts sort as their stamps do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HybridStamp(u64);

impl HybridStamp {
    /// Returns the first stamp of the millisecond of `time`. Times before 1970 count as 1970.
    pub fn at(time: SystemTime) -> Self {
        let millis = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let millis = u64::try_from(millis.as_millis()).unwrap_or(u64::MAX);
        Self(millis.min(LAST_MILLISECOND) << COUNTER_BITS)
    }

    /// Returns the milliseconds since 1970.
    pub const fn millis(self) -> u64 {
        self.0 >> COUNTER_BITS
    }

    /// Returns the whole stamp as a number with the same order, for a `bigint` column.
    pub const fn number(self) -> u64 {
        self.0
    }

    /// Returns the stamp with this [`number`](Self::number), or `None` from 2^63.
    pub fn from_number(number: u64) -> Option<Self> {
        (number <= LARGEST).then_some(Self(number))
    }

    const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for HybridStamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counter = self.0 & u64::from(u16::MAX);
        write!(f, "hybrid1-{:015}-{counter:05}", self.millis())
    }
}

impl FromStr for HybridStamp {
    type Err = StampError;

    fn from_str(text: &str) -> Result<Self, StampError> {
        let parse = || {
            let parts = text.trim_ascii().strip_prefix("hybrid1-")?;
            let (millis, counter) = parts.split_once('-')?;
            let millis = number(millis).filter(|millis| *millis <= LAST_MILLISECOND)?;
            let counter = u16::try_from(number(counter)?).ok()?;
            Some(Self((millis << COUNTER_BITS) | u64::from(counter)))
        };
        let expected = "`hybrid1-`, milliseconds below 2^47, `-` and a counter below 65536";
        parse().ok_or(StampError::Malformed { expected })
    }
}

serde_as_text!(HybridStamp);
