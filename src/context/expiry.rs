//! Shows a destructor that a timeout has ended its call.

use std::time::Duration;

use crate::signal::DropCause;

/// Returns the time for which a call has run, while a timeout layer drops the call's future.
///
/// The destructor of an inner layer's future can use it to distinguish a timeout from a caller that
/// stopped waiting.
pub fn expired_after() -> Option<Duration> {
    match DropCause::current()? {
        DropCause::Timeout(elapsed) | DropCause::Deadline(elapsed) => Some(elapsed),
        DropCause::Superseded | DropCause::Max(_) => None,
    }
}
