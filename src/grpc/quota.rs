//! Reads the state of a quota from a gRPC status.

use std::time::Duration;

use crate::classify::{Failure, Outcome, Pushback};
use crate::quota::{QuotaReport, ReadQuota};

use super::{ByCode, Code};

/// `RESOURCE_EXHAUSTED` in the response headers means that the quota is exceeded. All calls then
/// wait for its pushback.
impl<B> ReadQuota<http::Response<B>> for ByCode {
    fn read(&self, response: &http::Response<B>) -> QuotaReport {
        if Code::of_metadata(response.headers()) != Some(Code::ResourceExhausted) {
            return QuotaReport::default();
        }
        let failure = self.classify_headers(response).and_then(Outcome::failure);
        QuotaReport::default().exceeded(match failure.map(Failure::requested_pushback) {
            Some(Pushback::After(wait)) => wait,
            _ => Duration::ZERO,
        })
    }
}
