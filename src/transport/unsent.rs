//! An error of reqwest that is known to be about the first request of an attempt.

use std::error::Error as StdError;
use std::fmt;

/// The request was never sent, and no redirect came before it.
#[derive(Debug)]
pub(crate) struct Unsent(pub(crate) reqwest::Error);

impl fmt::Display for Unsent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the request was not sent")
    }
}

impl StdError for Unsent {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        Some(&self.0)
    }
}
