//! Counts cache misses and their reasons, to warn about a cache that reuses nothing.

use std::fmt;

/// The cache warns after this many fetches without any reuse. A cold start needs one fetch for each
/// key, so the number is high.
const FETCHES_TO_WARN: u32 = 1000;

/// The cache warns before [`FETCHES_TO_WARN`] if this many fetches without any reuse have a known
/// [`Miss`] reason.
const EXPLAINED_MISSES_TO_WARN: u32 = 100;

/// The reason why a call needed a fetch, or why the next call will need one too.
#[derive(Clone, Debug)]
pub struct Miss {
    /// One word, for `Cache-Status`.
    pub(crate) detail: &'static str,
    /// The names of the headers that differ. They depend on other users, so they are only logged.
    pub(crate) headers: Vec<String>,
}

impl From<&'static str> for Miss {
    fn from(detail: &'static str) -> Self {
        Self {
            detail,
            headers: Vec::new(),
        }
    }
}

/// The fetches since a stored result was last used.
#[derive(Debug, Default)]
pub(super) struct Misses {
    /// The layer's total of hits and stale results when the count of `fetches` began.
    reused: u64,
    fetches: u32,
    explained: u32,
    last: Option<Miss>,
}

impl Misses {
    /// Counts a fetch that succeeded. Returns true if the warning is due.
    pub(super) fn count_and_should_warn(&mut self, reused: u64, miss: Option<Miss>) -> bool {
        if reused != self.reused {
            *self = Self {
                reused,
                ..Self::default()
            };
        }
        self.fetches = self.fetches.saturating_add(1);
        self.explained = self.explained.saturating_add(miss.is_some().into());
        self.last = miss.or(self.last.take());
        self.fetches >= FETCHES_TO_WARN || self.explained >= EXPLAINED_MISSES_TO_WARN
    }
}

impl fmt::Display for Misses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} fetches without a hit; ", self.fetches)?;
        let Some(Miss { detail, headers }) = &self.last else {
            return f.write_str("no key was asked for again while its result was stored");
        };
        write!(f, "the last reason is `{detail}`")?;
        if !headers.is_empty() {
            write!(f, " ({})", headers.join(", "))?;
        }
        f.write_str(", see docs/caching.md")
    }
}
