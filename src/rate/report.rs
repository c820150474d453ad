//! Reports the remaining limits to callers.

use std::fmt;

use super::Remaining;

/// Adds the state of the limits to responses. With HTTP, use `http::RateLimitFields`.
pub trait Report<Res> {
    /// Returns false if there is nothing to add. The layer then does not compute the state.
    fn is_on(&self) -> bool;

    /// Adds the state of the limits of the request's key to its response.
    fn report(&self, remaining: &[Remaining], response: &mut Res);
}

/// The default: leaves responses as they are.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoReport;

impl<Res> Report<Res> for NoReport {
    fn is_on(&self) -> bool {
        false
    }

    fn report(&self, _remaining: &[Remaining], _response: &mut Res) {}
}

/// The limits that a rejected request would have exceeded: the source of the
/// [`Rejection`](crate::Rejection) if the layer [reports](super::RateLayer::report).
#[derive(Clone, Debug)]
pub struct RateExceeded {
    limits: Vec<Remaining>,
}

impl RateExceeded {
    /// Keeps the limits that have fewer units than the request costs.
    pub(super) fn new(mut limits: Vec<Remaining>, cost: u32) -> Self {
        limits.retain(|limit| limit.units() < cost);
        Self { limits }
    }

    /// Returns the exceeded limits.
    pub fn limits(&self) -> &[Remaining] {
        &self.limits
    }
}

/// For example `10 per 1s has 0 left`.
impl fmt::Display for RateExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, limit) in self.limits.iter().enumerate() {
            let comma = if at == 0 { "" } else { ", " };
            write!(f, "{comma}{} has {} left", limit.rate(), limit.units())?;
        }
        Ok(())
    }
}

impl std::error::Error for RateExceeded {}
