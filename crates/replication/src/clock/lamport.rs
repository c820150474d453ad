//! The clock of Lamport, "Time, Clocks, and the Ordering of Events in a Distributed System" (1978).

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::serde_as_text;

use super::{LogicalClock, StampError, check_jump, number};

/// A counter that advances beyond every stamp that it receives.
#[derive(Clone, Debug, Default)]
pub struct LamportClock {
    last: Arc<Mutex<u64>>,
}

impl LamportClock {
    /// Creates a clock at zero.
    pub fn new() -> Self {
        Self::default()
    }

    /// Continues after a stamp that was saved before a restart.
    #[must_use]
    pub fn after(self, saved: LamportStamp) -> Self {
        let mut last = self.last.lock();
        *last = saved.0.max(*last);
        drop(last);
        self
    }
}

impl LogicalClock for LamportClock {
    type Stamp = LamportStamp;
    const HEADER: &'static str = "lamport-stamp";

    fn tick(&self) -> LamportStamp {
        let mut last = self.last.lock();
        *last = last.saturating_add(1);
        LamportStamp(*last)
    }

    fn receive(&self, stamp: LamportStamp) -> Result<LamportStamp, StampError> {
        let mut last = self.last.lock();
        check_jump(*last, stamp.0)?;
        *last = stamp.0.max(*last).saturating_add(1);
        Ok(LamportStamp(*last))
    }
}

/// A stamp of a [`LamportClock`]. Its text and serde form is `lamport1-42`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LamportStamp(u64);

impl LamportStamp {
    /// Returns the counter.
    pub const fn number(self) -> u64 {
        self.0
    }

    /// Returns the stamp with this [`number`](Self::number), or `None` from 2^63.
    pub fn from_number(number: u64) -> Option<Self> {
        (number <= super::LARGEST).then_some(Self(number))
    }
}

impl fmt::Display for LamportStamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lamport1-{}", self.0)
    }
}

impl FromStr for LamportStamp {
    type Err = StampError;

    fn from_str(text: &str) -> Result<Self, StampError> {
        let expected = "`lamport1-` and a number below 2^63";
        let counter = text.trim_ascii().strip_prefix("lamport1-").and_then(number);
        counter.map(Self).ok_or(StampError::Malformed { expected })
    }
}

serde_as_text!(LamportStamp);
