//! A position in the log of a cluster, and its text.

use std::fmt;
use std::str::FromStr;

/// The longest text that is parsed, with spaces around it.
const LONGEST: usize = 64;

/// The newest state of the database that a user has written or read.
///
/// The default is the position of a new user, which any replica may serve.
///
/// Its text has at most 46 characters, and needs no escaping in a cookie, a header or a URL:
/// `1-68f1c0de5a7e2b19-00000002-000000000301a4c8`. The parts are the version of the format, the
/// cluster, the timeline and the LSN. A position that only the primary may serve ends with `-p`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Position {
    pub(super) history: History,
    pub(super) lsn: u64,
    /// True if the user may have seen more than `lsn`.
    pub(super) needs_primary: bool,
}

/// A timeline of a cluster. Only LSNs of the same history can be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct History {
    pub(super) cluster: u64,
    /// Starts at 1, and grows with each promotion.
    pub(super) timeline: u32,
}

/// The error for a text that is not a [`Position`]. It does not contain the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParsePositionError(&'static str);

impl Position {
    /// A position that only the primary may serve. Use it in place of an unreadable one.
    pub const PRIMARY: Self = Self {
        history: History::NONE,
        lsn: 0,
        needs_primary: true,
    };

    /// Returns a position that includes both, for example those of two tabs of one user.
    ///
    /// If they cannot be compared, the next read uses the primary.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        let (one, another) = ((self.history, self.lsn), (other.history, other.lsn));
        let (older, (history, lsn)) = (one.min(another).0, one.max(another));
        let is_comparable = older == history || older == History::NONE;
        Self {
            history,
            lsn,
            needs_primary: self.needs_primary || other.needs_primary || !is_comparable,
        }
    }

    pub(super) const fn new(history: History, lsn: u64) -> Self {
        Self {
            history,
            lsn,
            needs_primary: false,
        }
    }

    /// Returns true if this is the position of another timeline or cluster.
    pub(super) fn is_outside(self, history: History) -> bool {
        self.history != History::NONE && self.history != history
    }
}

impl History {
    /// The history of a user who has seen nothing.
    const NONE: Self = Self {
        cluster: 0,
        timeline: 0,
    };

    /// Returns true if `other` comes from a later promotion in the same cluster.
    pub(super) const fn is_before(self, other: Self) -> bool {
        self.cluster == other.cluster && self.timeline < other.timeline
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let History { cluster, timeline } = self.history;
        let suffix = if self.needs_primary { "-p" } else { "" };
        write!(
            f,
            "1-{cluster:016x}-{timeline:08x}-{:016x}{suffix}",
            self.lsn
        )
    }
}

impl FromStr for Position {
    type Err = ParsePositionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.len() > LONGEST {
            return Err(ParsePositionError("it must have at most 64 bytes"));
        }
        let mut parts = text.trim_ascii().splitn(5, '-');
        if parts.next() != Some("1") {
            return Err(ParsePositionError("it must begin with the version, `1-`"));
        }
        let cluster = hexadecimal(parts.next(), "the cluster must have 16 hexadecimal digits")?;
        let timeline = hexadecimal(parts.next(), "the timeline must have 8 hexadecimal digits")?;
        let lsn = hexadecimal(parts.next(), "the LSN must have 16 hexadecimal digits")?;
        let needs_primary = match parts.next() {
            None => false,
            Some("p" | "P") => true,
            Some(_) => return Err(ParsePositionError("only `-p` may follow the LSN")),
        };
        Ok(Self {
            history: History { cluster, timeline },
            lsn,
            needs_primary,
        })
    }
}

impl fmt::Display for ParsePositionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid position: {}", self.0)
    }
}

impl std::error::Error for ParsePositionError {}

/// Requires all digits of `T`, so that a text that was cut off is not read as an earlier position.
fn hexadecimal<T: TryFrom<u64>>(
    part: Option<&str>,
    rule: &'static str,
) -> Result<T, ParsePositionError> {
    part.filter(|part| part.len() == size_of::<T>().saturating_mul(2))
        .filter(|part| part.bytes().all(|byte| byte.is_ascii_hexdigit()))
        .and_then(|part| u64::from_str_radix(part, 16).ok()?.try_into().ok())
        .ok_or(ParsePositionError(rule))
}
