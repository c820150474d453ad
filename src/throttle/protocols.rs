//! The constructors for HTTP and gRPC.

use crate::error::ConfigError;
#[cfg(feature = "grpc")]
use crate::grpc::ByCode;
use crate::http::ByStatus;
use crate::value::Name;

use super::{ThrottleConfig, ThrottleLayer};

impl ThrottleLayer<ByStatus> {
    /// Creates a throttle that counts a 503 as overload; see [`ByStatus`].
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn http(
        name: impl Into<Name>,
        config: impl Into<ThrottleConfig>,
    ) -> Result<Self, ConfigError> {
        Ok(ThrottleLayer::new(name, config)?.classify(ByStatus))
    }
}

#[cfg(feature = "grpc")]
impl ThrottleLayer<ByCode> {
    /// Creates a throttle that counts `RESOURCE_EXHAUSTED` as overload.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn grpc(
        name: impl Into<Name>,
        config: impl Into<ThrottleConfig>,
    ) -> Result<Self, ConfigError> {
        Ok(ThrottleLayer::new(name, config)?.classify(ByCode::default().uncounted([])))
    }
}
