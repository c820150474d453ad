//! The constructors for HTTP and gRPC.

use crate::error::ConfigError;
use crate::http::RequestContext;
use crate::value::Name;

use super::{NoReport, OneUnit, RateConfig, RateLayer, Unkeyed};

impl RateLayer<Unkeyed, OneUnit, NoReport, RequestContext> {
    /// Creates a rate limit that also reads deadlines from the request's extensions
    /// ([`RequestContext`]).
    ///
    /// All requests share the limits, unless [`key`](Self::key) is set, for example to
    /// [`ForwardedFor`](crate::http::ForwardedFor). To show clients how much remains, use
    /// [`report`](Self::report) with [`RateLimitFields`](crate::http::RateLimitFields).
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn http(name: impl Into<Name>, config: impl Into<RateConfig>) -> Result<Self, ConfigError> {
        Ok(RateLayer::new(name, config)?.context(RequestContext::default()))
    }
}

#[cfg(feature = "grpc")]
impl RateLayer<Unkeyed, OneUnit, NoReport, RequestContext> {
    /// Creates a rate limit for gRPC. It also reads deadlines from the request's extensions
    /// ([`RequestContext`]).
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn grpc(name: impl Into<Name>, config: impl Into<RateConfig>) -> Result<Self, ConfigError> {
        Self::http(name, config)
    }
}
