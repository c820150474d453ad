//! Trace ids and span ids, and their hexadecimal form.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use crate::error::ConfigError;
use crate::value::Rng;

/// The id of a trace: 16 bytes, not all zero.
///
/// As text it has 32 lower-case hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TraceId([u8; 16]);

/// The id of one call in a trace, called `parent-id` in `traceparent`: 8 bytes, not all zero.
///
/// As text it has 16 lower-case hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SpanId(NonZeroU64);

impl TraceId {
    /// Returns `None` if all bytes are zero.
    pub const fn from_bytes(bytes: [u8; 16]) -> Option<Self> {
        if u128::from_ne_bytes(bytes) == 0 {
            return None;
        }
        Some(Self(bytes))
    }

    /// Converts an 8-byte id of another tracing system, with zeros on the left. Returns `None` for
    /// zero.
    ///
    /// Leave the random flag of the context unset: it states that the 7 right-most bytes are
    /// random, which is unknown for such an id.
    pub const fn from_u64(id: u64) -> Option<Self> {
        // A widening cast, because `From` is not const.
        Self::from_bytes((id as u128).to_be_bytes())
    }

    /// Returns the bytes in the order in which they are sent.
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0
    }

    /// Returns a new random id.
    pub fn random(rng: &Rng) -> Self {
        loop {
            let bits = u128::from(rng.bits()).rotate_left(64) | u128::from(rng.bits());
            if let Some(id) = Self::from_bytes(bits.to_be_bytes()) {
                return id;
            }
        }
    }
}

impl SpanId {
    /// Returns `None` if all bytes are zero.
    pub const fn from_bytes(bytes: [u8; 8]) -> Option<Self> {
        match NonZeroU64::new(u64::from_be_bytes(bytes)) {
            Some(id) => Some(Self(id)),
            None => None,
        }
    }

    /// Returns the bytes in the order in which they are sent.
    pub const fn to_bytes(self) -> [u8; 8] {
        self.0.get().to_be_bytes()
    }

    /// Returns a new random id.
    pub fn random(rng: &Rng) -> Self {
        loop {
            if let Some(id) = NonZeroU64::new(rng.bits()) {
                return Self(id);
            }
        }
    }
}

/// Writes lower-case hexadecimal digits.
impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// Writes lower-case hexadecimal digits.
impl fmt::Display for SpanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for SpanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for TraceId {
    type Err = ConfigError;

    fn from_str(digits: &str) -> Result<Self, ConfigError> {
        let allowed = "32 lower-case hexadecimal digits, not all zero";
        let id = digits.as_bytes().try_into().ok().and_then(decode::<16, 32>);
        let id = id.and_then(Self::from_bytes);
        id.ok_or_else(|| ConfigError::new("trace id", digits, allowed))
    }
}

impl FromStr for SpanId {
    type Err = ConfigError;

    fn from_str(digits: &str) -> Result<Self, ConfigError> {
        let allowed = "16 lower-case hexadecimal digits, not all zero";
        let id = digits.as_bytes().try_into().ok().and_then(decode::<8, 16>);
        let id = id.and_then(Self::from_bytes);
        id.ok_or_else(|| ConfigError::new("span id", digits, allowed))
    }
}

/// Decodes lower-case hexadecimal digits, two for each byte.
///
/// Hand-written because `from_str_radix` accepts a sign, upper-case digits and too few digits. The
/// loops have no early exit, so that the compiler can vectorize them.
#[inline]
pub(super) fn decode<const N: usize, const DIGITS: usize>(
    digits: &[u8; DIGITS],
) -> Option<[u8; N]> {
    const { assert!(DIGITS == 2 * N) };
    let (mut values, mut seen) = ([0; DIGITS], 0);
    for (value, digit) in values.iter_mut().zip(digits) {
        *value = value_of(*digit);
        seen |= *value;
    }
    let mut bytes = [0; N];
    let (pairs, _) = values.as_chunks();
    for (byte, [high, low]) in bytes.iter_mut().zip(pairs) {
        *byte = (high << 4) | low;
    }
    (seen <= 0xf).then_some(bytes)
}

/// Decodes a trace id and a span id together. Not inlined: inlined, the compiler does not vectorize
/// it.
#[inline(never)]
pub(super) fn decode_ids(digits: &[u8; 48]) -> Option<[u8; 24]> {
    decode(digits)
}

/// Encodes each byte as two lower-case digits. Not inlined: inlined, the compiler does not
/// vectorize it.
#[inline(never)]
pub(super) fn encode<const N: usize, const DIGITS: usize>(bytes: &[u8; N]) -> [u8; DIGITS] {
    const { assert!(DIGITS == 2 * N) };
    let mut digits = [0; DIGITS];
    let (pairs, _) = digits.as_chunks_mut();
    for (pair, byte) in pairs.iter_mut().zip(bytes) {
        let byte = u16::from(*byte);
        let halves = (byte >> 4) | ((byte & 0xf) << 8);
        *pair = halves.to_le_bytes();
    }
    for digit in &mut digits {
        *digit = digit_of(*digit);
    }
    digits
}

/// Returns the value of a digit, or more than 15 if the byte is not a digit.
const fn value_of(digit: u8) -> u8 {
    let (number, letter) = (digit.wrapping_sub(b'0'), digit.wrapping_sub(b'a'));
    if number <= 9 {
        number
    } else if letter <= 5 {
        letter.wrapping_add(10)
    } else {
        u8::MAX
    }
}

const fn digit_of(value: u8) -> u8 {
    let zero = if value <= 9 { b'0' } else { b'a' - 10 };
    zero.wrapping_add(value)
}
