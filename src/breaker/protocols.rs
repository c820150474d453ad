//! The constructors for HTTP and gRPC.

use crate::error::ConfigError;
#[cfg(feature = "grpc")]
use crate::grpc::{AtTrailers, ByCode};
use crate::http::{ByStatus, RequestContext};
use crate::value::Name;

use super::{BreakerConfig, BreakerLayer};

impl BreakerLayer<ByStatus, RequestContext> {
    /// Creates a breaker that classifies responses by status and `Retry-After` ([`ByStatus`]). It
    /// reads deadlines from the request's extensions ([`RequestContext`]).
    ///
    /// The outcome of a call is recorded when the response headers arrive. To also count an
    /// interrupted body as a failure, use [`settle`](Self::settle) with
    /// [`AtBodyEnd`](crate::http::AtBodyEnd).
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn http(
        name: impl Into<Name>,
        config: impl Into<BreakerConfig>,
    ) -> Result<Self, ConfigError> {
        let layer = BreakerLayer::new(name, config)?;
        Ok(layer.classify(ByStatus).context(RequestContext::default()))
    }
}

#[cfg(feature = "grpc")]
impl BreakerLayer<ByCode, RequestContext, AtTrailers> {
    /// Creates a breaker for gRPC:
    ///
    /// - It reads outcomes from status codes and pushback ([`ByCode`]), also in trailers
    ///   ([`AtTrailers`]).
    /// - It reads deadlines from the request's extensions ([`RequestContext`]).
    ///
    /// To use another [`ByCode`], set it in both places:
    /// `.classify(by).settle(AtTrailers::new(by))`.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn grpc(
        name: impl Into<Name>,
        config: impl Into<BreakerConfig>,
    ) -> Result<Self, ConfigError> {
        let layer = BreakerLayer::new(name, config)?;
        Ok(layer
            .classify(ByCode::default())
            .settle(AtTrailers::default())
            .context(RequestContext::default()))
    }
}
