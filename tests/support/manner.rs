//! The manners in which a dependency fails.

use std::io;
use std::time::Duration;

/// The manner of a fault. A test of an outage runs with [each of them](Self::ALL).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manner {
    /// The connection is refused at once.
    Refuses,
    /// The connection is reset after a while.
    FailsSlowly,
    /// The call never ends.
    Hangs,
}

impl Manner {
    /// All manners, from the quickest failure to the slowest.
    pub const ALL: [Self; 3] = [Self::Refuses, Self::FailsSlowly, Self::Hangs];

    /// Returns the error of one call. A slow failure takes `slow`.
    pub async fn fail(self, slow: Duration) -> io::Error {
        match self {
            Self::Refuses => io::ErrorKind::ConnectionRefused.into(),
            Self::FailsSlowly => {
                tokio::time::sleep(slow).await;
                io::ErrorKind::ConnectionReset.into()
            }
            Self::Hangs => std::future::pending().await,
        }
    }
}
