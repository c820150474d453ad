//! Parses `Cache-Control` and the other lists of RFC 9111.

use std::time::Duration;

use http::HeaderMap;
use http::header::{AsHeaderName, CACHE_CONTROL};

/// RFC 9111 §1.2.2: a larger number of seconds counts as this one.
const SECONDS_MAX: u64 = 1 << 31;

/// The `Cache-Control` directives of one message. If a header has bytes that are not text, its
/// other directives still apply.
pub(super) struct Directives<'a>(Vec<(&'a [u8], Option<&'a [u8]>)>);

impl<'a> Directives<'a> {
    pub(super) fn of(headers: &'a HeaderMap) -> Self {
        let split = |member: &'a [u8]| {
            let mut parts = member.splitn(2, |byte| *byte == b'=');
            let name = parts.next().unwrap_or_default().trim_ascii();
            (name, parts.next())
        };
        Self(members(headers, CACHE_CONTROL).map(split).collect())
    }

    fn values(&self, name: &'static str) -> impl Iterator<Item = Option<&'a [u8]>> {
        let all = self.0.iter();
        let named = all.filter(move |(it, _)| it.eq_ignore_ascii_case(name.as_bytes()));
        named.map(|(_, value)| *value)
    }

    pub(super) fn has(&self, name: &'static str) -> bool {
        self.values(name).next().is_some()
    }

    /// Returns true if the directive is there without a value.
    pub(super) fn is_bare(&self, name: &'static str) -> bool {
        self.values(name).next() == Some(None)
    }

    /// Returns a directive's duration, or the shortest if it is repeated. A malformed value counts
    /// as zero.
    pub(super) fn time(&self, name: &'static str) -> Option<Duration> {
        let read = |value: &[u8]| {
            let quoted = value
                .strip_prefix(b"\"")
                .and_then(|it| it.strip_suffix(b"\""));
            seconds(quoted.unwrap_or(value))
        };
        let times = self.values(name).map(|value| value.and_then(read));
        times.map(Option::unwrap_or_default).min()
    }
}

/// Returns the comma-separated members of all headers with this name. A comma in quotes is not a
/// separator.
pub(super) fn members(headers: &HeaderMap, name: impl AsHeaderName) -> impl Iterator<Item = &[u8]> {
    let lines = headers.get_all(name).into_iter();
    let members = lines.flat_map(|line| {
        let line = line.as_bytes();
        let (mut quotes, mut open) = (Quotes::default(), Quotes::default());
        // A quote that is never closed must not hide a `private` after it.
        let ends_open = line.iter().fold(false, |_, byte| open.is_inside(*byte));
        line.split(move |byte| (!quotes.is_inside(*byte) || ends_open) && *byte == b',')
    });
    members.map(<[u8]>::trim_ascii).filter(|it| !it.is_empty())
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Quotes {
    #[default]
    Outside,
    Inside,
    Escaped,
}

impl Quotes {
    /// Reads the next byte, and returns whether a quoted string is open after it.
    fn is_inside(&mut self, byte: u8) -> bool {
        *self = match (*self, byte) {
            (Self::Inside, b'\\') => Self::Escaped,
            (Self::Inside, b'"') => Self::Outside,
            (Self::Outside, b'"') | (Self::Inside | Self::Escaped, _) => Self::Inside,
            (Self::Outside, _) => Self::Outside,
        };
        *self != Self::Outside
    }
}

/// Reads a number of seconds that consists only of digits.
pub(super) fn seconds(text: &[u8]) -> Option<Duration> {
    let number = text.iter().try_fold(0_u64, |number, byte| {
        let digit = char::from(*byte).to_digit(10)?;
        Some(number.saturating_mul(10).saturating_add(digit.into()))
    })?;
    (!text.is_empty()).then(|| Duration::from_secs(number.min(SECONDS_MAX)))
}
