//! The constructors for HTTP and gRPC.

use crate::error::ConfigError;
#[cfg(feature = "grpc")]
use crate::grpc::ByCode;
use crate::http::{QuotaFields, RequestContext};
use crate::value::Name;

use super::{NoTokens, QuotaConfig, QuotaLayer};

impl QuotaLayer<NoTokens, NoTokens, QuotaFields, RequestContext> {
    /// Creates a quota that also obeys the rate limit headers of responses; see [`QuotaFields`].
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn http(
        name: impl Into<Name>,
        config: impl Into<QuotaConfig>,
    ) -> Result<Self, ConfigError> {
        Ok(QuotaLayer::new(name, config)?
            .reports(QuotaFields)
            .context(RequestContext::default()))
    }
}

#[cfg(feature = "grpc")]
impl QuotaLayer<NoTokens, NoTokens, ByCode, RequestContext> {
    /// Creates a quota that also waits for the pushback of a `RESOURCE_EXHAUSTED`.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn grpc(
        name: impl Into<Name>,
        config: impl Into<QuotaConfig>,
    ) -> Result<Self, ConfigError> {
        Ok(QuotaLayer::new(name, config)?
            .reports(ByCode::default())
            .context(RequestContext::default()))
    }
}
