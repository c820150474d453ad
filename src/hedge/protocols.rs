//! The constructors for HTTP and gRPC.

use crate::error::ConfigError;
#[cfg(feature = "grpc")]
use crate::grpc::{ByCode, IdempotentMethods};
use crate::http::{ByStatus, RequestContext, SafeMethods};
use crate::value::Name;

use super::{HedgeConfig, HedgeLayer};

impl HedgeLayer<ByStatus, SafeMethods, RequestContext> {
    /// Creates a layer that hedges requests with [safe methods](SafeMethods), and classifies
    /// responses [by status](ByStatus).
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn http(
        name: impl Into<Name>,
        config: impl Into<HedgeConfig>,
    ) -> Result<Self, ConfigError> {
        Ok(HedgeLayer::new(name, config)?
            .classify(ByStatus)
            .replay(SafeMethods::default())
            .context(RequestContext::default()))
    }
}

#[cfg(feature = "grpc")]
impl HedgeLayer<ByCode, IdempotentMethods, RequestContext> {
    /// Creates a hedge layer for gRPC. It hedges only the methods that you list with
    /// [`replay`](Self::replay) and [`IdempotentMethods`]. The first attempt whose response headers
    /// show no failure wins.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn grpc(
        name: impl Into<Name>,
        config: impl Into<HedgeConfig>,
    ) -> Result<Self, ConfigError> {
        Ok(HedgeLayer::new(name, config)?
            .classify(ByCode::default())
            .replay(IdempotentMethods::default())
            .context(RequestContext::default()))
    }
}
