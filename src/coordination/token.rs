//! Fencing tokens.

use std::error::Error as StdError;
use std::fmt;
use std::io::Write as _;
use std::num::NonZeroU64;
use std::str::FromStr;

use crate::context::{Carrier, Field};

/// The number of a leader's term. Later terms have larger tokens, so a resource that has seen a
/// token can reject writes of earlier leaders.
///
/// The text form is the number in decimal digits. Signs, spaces and leading zeros are errors. So
/// each token has exactly one text, and texts can be compared for equality.
///
/// ```
/// use mainstay::coordination::FencingToken;
///
/// let token: FencingToken = "7".parse()?;
/// assert_eq!((u64::from(token), token.to_string()), (7, "7".to_owned()));
/// for not_a_token in ["0", "07", "+7", " 7", "7,7", "18446744073709551616"] {
///     assert!(not_a_token.parse::<FencingToken>().is_err());
/// }
/// # Ok::<(), mainstay::coordination::MalformedToken>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct FencingToken(NonZeroU64);

impl FencingToken {
    /// The first token.
    pub const FIRST: Self = Self(NonZeroU64::MIN);

    /// The message field that carries the token: an HTTP header or a gRPC metadata key.
    pub const FIELD: Field = Field::known("fencing-token");

    /// Returns `None` for 0, which is not a token.
    pub const fn from_number(number: u64) -> Option<Self> {
        match NonZeroU64::new(number) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }

    /// The number, from 1.
    pub const fn number(self) -> u64 {
        self.0.get()
    }

    /// Returns the next token, or `None` after 2⁶⁴ − 1. Then no further term can begin.
    pub const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }

    /// Reads the token from the [`FIELD`](Self::FIELD) of a message.
    ///
    /// # Errors
    /// Returns an error if the value is malformed, or if the field is there more than once. It is
    /// then unclear which value counts.
    pub fn read(fields: &impl Carrier) -> Result<Option<Self>, MalformedToken> {
        Self::read_from(fields, Self::FIELD)
    }

    /// Writes the token to the fields of a message, and replaces an existing value. A message that
    /// cannot store the field is left without a token.
    pub fn write(self, fields: &mut impl Carrier) {
        let mut digits = [0; 20];
        let mut rest = &mut digits[..];
        // Cannot fail: 2⁶⁴ − 1 has 20 digits.
        let _ = write!(rest, "{self}");
        let unused = rest.len();
        let written = digits.len().saturating_sub(unused);
        fields.set(Self::FIELD, digits.get(..written).unwrap_or_default());
    }

    pub(super) fn read_from(
        fields: &impl Carrier,
        field: Field,
    ) -> Result<Option<Self>, MalformedToken> {
        let mut values = fields.get_all(field);
        match (values.next(), values.next()) {
            (None, _) => Ok(None),
            (Some(value), None) => Self::from_text(value).map(Some),
            (Some(_), Some(_)) => Err(MalformedToken { _private: () }),
        }
    }

    /// Parses the bytes of a field value.
    ///
    /// # Errors
    /// Returns an error unless the bytes are a number from 1 to 2⁶⁴ − 1, in decimal digits only.
    pub fn from_text(text: &[u8]) -> Result<Self, MalformedToken> {
        plain_number(text)
            .and_then(Self::from_number)
            .ok_or(MalformedToken { _private: () })
    }
}

impl From<FencingToken> for u64 {
    fn from(token: FencingToken) -> Self {
        token.number()
    }
}

/// For a token in the extensions of a request.
impl From<&FencingToken> for u64 {
    fn from(token: &FencingToken) -> Self {
        token.number()
    }
}

/// Parses a decimal number without leading zeros.
pub(super) fn plain_number(digits: &[u8]) -> Option<u64> {
    let is_plain = match digits {
        [b'0'] => true,
        [b'1'..=b'9', rest @ ..] => rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    let digits = std::str::from_utf8(digits).ok().filter(|_| is_plain)?;
    digits.parse().ok()
}

impl FromStr for FencingToken {
    type Err = MalformedToken;

    fn from_str(text: &str) -> Result<Self, MalformedToken> {
        Self::from_text(text.as_bytes())
    }
}

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The value is not a valid fencing token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MalformedToken {
    _private: (),
}

impl fmt::Display for MalformedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let most = u64::MAX;
        write!(
            f,
            "a fencing token must be one number from 1 to {most}, in decimal digits only"
        )
    }
}

impl StdError for MalformedToken {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn token_converts_to_its_number() {
        for number in [1, 7, u64::MAX] {
            let token = FencingToken::from_number(number).unwrap();
            assert_eq!(u64::from(token), number);
            assert_eq!(u64::from(&token), number);
        }
    }

    #[test]
    fn only_plain_numbers_in_range_are_parsed() {
        for number in [1, 9, 10, u64::MAX - 1, u64::MAX] {
            let token = FencingToken::from_number(number).unwrap();
            assert_eq!(number.to_string().parse(), Ok(token));
        }
        let too_long = "1".repeat(1 << 20);
        for text in [
            "",
            "0",
            "00",
            "01",
            "+1",
            "-1",
            "-0",
            " 1",
            "1 ",
            "1\n",
            "\t1",
            "1,1",
            "1, 1",
            "1.0",
            "1e3",
            "0x1",
            "1_000",
            "\"1\"",
            "１",
            "١",
            "NaN",
            "18446744073709551616",
            "99999999999999999999",
            &too_long,
        ] {
            let shown = text.get(..text.len().min(20));
            assert!(text.parse::<FencingToken>().is_err(), "{shown:?}");
        }
        assert!(FencingToken::from_text(b"1\xff").is_err());
        assert!(FencingToken::from_text(b"1\0").is_err());
    }

    #[test]
    fn parse_error_describes_the_format() {
        let text = "x".parse::<FencingToken>().unwrap_err().to_string();
        assert_eq!(
            text,
            "a fencing token must be one number from 1 to 18446744073709551615, in decimal digits only"
        );
    }

    proptest! {
        #[test]
        fn every_token_round_trips_as_text(number in 1..=u64::MAX) {
            let token = FencingToken::from_number(number).unwrap();
            prop_assert_eq!(token.to_string().parse(), Ok(token));
        }

        #[test]
        fn every_parsed_text_is_canonical(text in "[ +0-9-]{0,24}|\\PC{0,8}") {
            if let Ok(token) = text.parse::<FencingToken>() {
                prop_assert_eq!(token.to_string(), text);
            }
        }

        #[test]
        fn arbitrary_bytes_parse_like_their_number(bytes in prop::collection::vec(any::<u8>(), 0..24)) {
            let expected = std::str::from_utf8(&bytes).ok().and_then(|text| text.parse::<u64>().ok());
            let expected = expected.filter(|number| number.to_string().as_bytes() == bytes);
            let read = FencingToken::from_text(&bytes).ok().map(FencingToken::number);
            prop_assert_eq!(read, expected.filter(|number| *number > 0));
        }
    }
}
