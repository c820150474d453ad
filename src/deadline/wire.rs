//! Fields that carry the remaining time, and their encodings.

use std::fmt;
use std::time::Duration;

use crate::context::Field;

/// The name and the encoding of a field that carries the remaining time.
///
/// The value is always a duration that starts when the message is sent. A point in time would be
/// wrong by the difference between two clocks.
///
/// ```
/// use mainstay::deadline::Format;
/// use std::time::Duration;
///
/// let left = Duration::from_micros(1_500);
/// let text = Format::GRPC_TIMEOUT.encode(left).expect("there is time left");
/// assert_eq!(text.as_bytes(), b"1500000n");
/// assert_eq!(Format::GRPC_TIMEOUT.parse(b"1500000n"), Some(left));
/// assert_eq!(Format::MILLIS.encode(left).expect("at least 1 ms").as_bytes(), b"1");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    field: Field,
    encoding: Encoding,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Grpc,
    Millis,
    /// Like `Millis`, but zero means no timeout.
    Envoy,
}

/// The largest count of a `grpc-timeout`: eight digits.
const GRPC_MAX: u64 = 99_999_999;
const GRPC_DIGITS: usize = 8;
/// The longest number of digits that always fits into a `u64`.
const MILLIS_DIGITS: usize = 19;
/// The largest value that a peer with signed 64-bit integers can read.
const MILLIS_MAX: u64 = i64::MAX as u64;

impl Format {
    /// `grpc-timeout` of gRPC over HTTP/2: 1 to 8 digits and one of the units `H M S m u n` (hours,
    /// minutes, seconds, milliseconds, microseconds, nanoseconds).
    pub const GRPC_TIMEOUT: Self = Self {
        field: Field::known("grpc-timeout"),
        encoding: Encoding::Grpc,
    };

    /// `x-request-timeout-ms`: whole milliseconds.
    pub const MILLIS: Self = Self::millis(Field::known("x-request-timeout-ms"));

    /// `x-envoy-expected-rq-timeout-ms`: whole milliseconds, set by an Envoy proxy on outgoing
    /// requests. Zero means no timeout, as in Envoy's settings.
    ///
    /// A server reads it only from peers that it [trusts](crate::deadline::Trust), and removes it
    /// from other requests.
    pub const ENVOY_EXPECTED: Self = Self {
        field: Field::known("x-envoy-expected-rq-timeout-ms"),
        encoding: Encoding::Envoy,
    };

    /// All formats that have a constant.
    pub(crate) const KNOWN: [Self; 3] = [Self::GRPC_TIMEOUT, Self::MILLIS, Self::ENVOY_EXPECTED];

    /// Whole milliseconds in a field with this name: 1 to 19 digits.
    pub const fn millis(field: Field) -> Self {
        Self {
            field,
            encoding: Encoding::Millis,
        }
    }

    /// Returns the name of the field.
    pub const fn field(self) -> Field {
        self.field
    }

    /// Returns the time left; `None` if the value is malformed.
    ///
    /// Zero means that the deadline has passed. In [`ENVOY_EXPECTED`](Self::ENVOY_EXPECTED), zero
    /// means no timeout and is returned as [`Duration::MAX`].
    ///
    /// A valid value has only digits, at most as many as the format allows, and a unit if the
    /// format has one. A sign, a space or a decimal point is malformed. Nothing overflows: the
    /// longest `grpc-timeout` is 11 415 years, and 19 digits of milliseconds are 316 million years.
    /// A time beyond the range of the clock means no deadline.
    pub fn parse(self, value: &[u8]) -> Option<Duration> {
        match self.encoding {
            Encoding::Grpc => {
                let (unit, digits) = value.split_last()?;
                let unit = unit_named(*unit)?;
                let count = parse_digits(digits, GRPC_DIGITS)?;
                Some(unit.saturating_mul(u32::try_from(count).ok()?))
            }
            Encoding::Millis => parse_digits(value, MILLIS_DIGITS).map(Duration::from_millis),
            Encoding::Envoy => match parse_digits(value, MILLIS_DIGITS)? {
                0 => Some(Duration::MAX),
                millis => Some(Duration::from_millis(millis)),
            },
        }
    }

    /// Returns the value to send for `left`, rounded down, in the finest unit in which it fits.
    ///
    /// Returns `None` if `left` is shorter than the smallest unit: one nanosecond for
    /// `grpc-timeout`, one millisecond for the other formats.
    ///
    /// Longer times are sent as the largest value of the format: `99999999H`, or 9 223 372 036 854
    /// 775 807 ms, the largest value that a peer with signed 64-bit integers can read.
    pub fn encode(self, left: Duration) -> Option<Text> {
        let (count, unit) = match self.encoding {
            Encoding::Grpc => {
                let (count, unit) = in_finest_unit(left);
                (count, Some(unit))
            }
            Encoding::Millis | Encoding::Envoy => {
                let millis = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
                (millis.min(MILLIS_MAX), None)
            }
        };
        (count > 0).then(|| Text::new(count, unit))
    }
}

fn unit_named(unit: u8) -> Option<Duration> {
    match unit {
        b'H' => Some(Duration::from_hours(1)),
        b'M' => Some(Duration::from_mins(1)),
        b'S' => Some(Duration::from_secs(1)),
        b'm' => Some(Duration::from_millis(1)),
        b'u' => Some(Duration::from_micros(1)),
        b'n' => Some(Duration::from_nanos(1)),
        _ => None,
    }
}

/// Converts to the finest unit in which eight digits suffice, rounded down.
fn in_finest_unit(left: Duration) -> (u64, u8) {
    let secs = left.as_secs();
    let finer =
        |per_sec: u64, below: u32| secs.saturating_mul(per_sec).saturating_add(below.into());
    let units = [
        (finer(1_000_000_000, left.subsec_nanos()), b'n'),
        (finer(1_000_000, left.subsec_micros()), b'u'),
        (finer(1_000, left.subsec_millis()), b'm'),
        (secs, b'S'),
        (secs / 60, b'M'),
    ];
    let fits = units.into_iter().find(|(count, _)| *count <= GRPC_MAX);
    fits.unwrap_or((GRPC_MAX.min(secs / 3600), b'H'))
}

/// Parses a number of 1 to `max_digits` digits and nothing else.
fn parse_digits(digits: &[u8], max_digits: usize) -> Option<u64> {
    if digits.is_empty() || digits.len() > max_digits {
        return None;
    }
    digits.iter().try_fold(0_u64, |number, byte| {
        let digit = byte.checked_sub(b'0').filter(|digit| *digit <= 9)?;
        number.checked_mul(10)?.checked_add(digit.into())
    })
}

/// The longest value: nineteen digits and a unit.
const TEXT_LENGTH: usize = 20;

/// The value of a field that carries the remaining time; made by [`Format::encode`].
///
/// It is ASCII and stored inline: creating one does not allocate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Text {
    bytes: [u8; TEXT_LENGTH],
    start: usize,
}

impl Text {
    fn new(number: u64, unit: Option<u8>) -> Self {
        let mut text = Self {
            bytes: [b'0'; TEXT_LENGTH],
            start: TEXT_LENGTH,
        };
        if let Some(unit) = unit {
            text.prepend(unit);
        }
        let mut rest = number;
        loop {
            let digit = u8::try_from(rest % 10).unwrap_or_default();
            text.prepend(b'0'.saturating_add(digit));
            rest /= 10;
            if rest == 0 {
                return text;
            }
        }
    }

    /// Adds a byte at the front. The buffer is large enough, because no format writes more than
    /// `TEXT_LENGTH` bytes.
    fn prepend(&mut self, byte: u8) {
        self.start = self.start.saturating_sub(1);
        if let Some(slot) = self.bytes.get_mut(self.start) {
            *slot = byte;
        }
    }

    /// Returns the value as it is sent.
    pub fn as_bytes(&self) -> &[u8] {
        self.bytes.get(self.start..).unwrap_or_default()
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.as_bytes().escape_ascii().to_string())
    }
}

#[cfg(test)]
mod tests;
