#![doc = include_str!("../../docs/clocks.md")]

mod hybrid;
mod lamport;
mod layer;
mod vector;

use std::error::Error;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use mainstay::context::{Carrier, Field};

pub use hybrid::{HybridClock, HybridConfig, HybridStamp};
pub use lamport::{LamportClock, LamportStamp};
pub use layer::{Client, Server, StampLayer, StampService};
pub use vector::{VectorClock, VectorStamp};

/// The largest number in a received stamp. It fits a `bigint`, and later ticks cannot overflow.
const LARGEST: u64 = i64::MAX.unsigned_abs();
/// The largest step of a counter. A million ticks a second need nine years for it.
const MAX_JUMP: u64 = 1 << 48;

/// A clock that gives a cause a smaller stamp than its effect. Clones share one clock.
pub trait LogicalClock: Clone + Send + Sync + 'static {
    /// The time of an event.
    type Stamp: Clone + PartialOrd + fmt::Display + FromStr<Err = StampError> + Send + Sync;

    /// The header that carries the stamp. It must be a valid [`Field`].
    const HEADER: &'static str;

    /// Returns the stamp of a new event. It is larger than all earlier stamps of this clock.
    fn tick(&self) -> Self::Stamp;

    /// Returns the stamp for the receipt of a message. It is also larger than the message's stamp.
    ///
    /// # Errors
    /// Returns an error if the stamp is too far ahead. The clock is then unchanged.
    fn receive(&self, stamp: Self::Stamp) -> Result<Self::Stamp, StampError>;

    /// Ticks, and writes the stamp to the header of a message.
    fn inject(&self, message: &mut impl Carrier) -> Self::Stamp {
        let stamp = self.tick();
        message.set(field::<Self>(), stamp.to_string().as_bytes());
        stamp
    }

    /// Receives the stamp in the header of a message. Without that header, the clock only ticks.
    ///
    /// # Errors
    /// Returns an error if the header is malformed, repeated or too far ahead. The clock is then
    /// unchanged.
    fn extract(&self, message: &impl Carrier) -> Result<Self::Stamp, StampError> {
        let malformed = |expected| StampError::Malformed { expected };
        let mut values = message.get_all(field::<Self>());
        match (values.next(), values.next()) {
            (None, _) => Ok(self.tick()),
            (Some(value), None) => {
                let text = std::str::from_utf8(value).map_err(|_| malformed("ASCII text"))?;
                self.receive(text.parse()?)
            }
            (Some(_), Some(_)) => Err(malformed("one header with one stamp")),
        }
    }
}

/// Why a stamp was rejected. The message never contains text from the sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StampError {
    /// The text is not a stamp of this clock and version.
    Malformed {
        /// The correct form.
        expected: &'static str,
    },
    /// The time of a hybrid stamp is too far ahead of this machine's wall clock.
    TimeAhead {
        /// The distance from the wall clock.
        by: Duration,
        /// The setting [`HybridConfig::max_offset`].
        max_offset: Duration,
    },
    /// A counter is more than 2^48 ahead of this clock.
    CounterAhead {
        /// The distance from this clock's counter.
        by: u64,
    },
    /// A vector stamp contains events of this node that its clock has not counted.
    OwnCounterAhead {
        /// The number of these events.
        by: u64,
    },
    /// A vector stamp would have more than 64 nodes.
    TooManyNodes,
}

impl fmt::Display for StampError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed { expected } => {
                write!(f, "the stamp is malformed; expected {expected}")
            }
            Self::TimeAhead { by, max_offset } => write!(
                f,
                "the stamp is {} ms ahead of the wall clock, but max_offset is {} ms; \
                 check the clocks of both machines",
                by.as_millis(),
                max_offset.as_millis()
            ),
            Self::CounterAhead { by } => {
                write!(f, "the stamp is {by} ticks ahead, but the limit is 2^48")
            }
            Self::OwnCounterAhead { by } => write!(
                f,
                "the stamp is {by} ticks ahead of this node's own counter; \
                 restore the clock after a restart, or give the node a new name"
            ),
            Self::TooManyNodes => f.write_str("the stamp would have more than 64 nodes"),
        }
    }
}

impl Error for StampError {}

fn field<C: LogicalClock>() -> Field {
    Field::new(C::HEADER).unwrap_or_else(|error| unreachable!("`HEADER` is invalid: {error}"))
}

/// Parses a decimal number of at most [`LARGEST`], without a sign.
pub(crate) fn number(text: &str) -> Option<u64> {
    let is_plain = text.len() <= 19 && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = is_plain.then(|| text.parse().ok())?;
    number.filter(|number| *number <= LARGEST)
}

fn check_jump(own: u64, received: u64) -> Result<(), StampError> {
    match received.saturating_sub(own) {
        by if by > MAX_JUMP => Err(StampError::CounterAhead { by }),
        _ => Ok(()),
    }
}
