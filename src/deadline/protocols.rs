//! The constructors for HTTP and gRPC.

use crate::error::ConfigError;
#[cfg(feature = "grpc")]
use crate::grpc::CoverStream;
use crate::http::CoverBody;
use crate::value::Name;

#[cfg(feature = "grpc")]
use super::Format;
use super::{DeadlineClientConfig, DeadlineClientLayer, DeadlineServerConfig, DeadlineServerLayer};

impl DeadlineServerLayer<CoverBody> {
    /// Reads the same headers as [`new`](DeadlineServerLayer::new). They include `grpc-timeout`,
    /// because gRPC requests may arrive at the same server.
    ///
    /// A deadline from the caller applies until the response body ends; see [`CoverBody`]. The
    /// server's own time limits apply only until the response headers.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn http(
        name: impl Into<Name>,
        config: impl Into<DeadlineServerConfig>,
    ) -> Result<Self, ConfigError> {
        let name = name.into();
        Ok(DeadlineServerLayer::new(name.clone(), config)?.cover(CoverBody::new(name)))
    }
}

impl DeadlineClientLayer<CoverBody> {
    /// Writes `x-request-timeout-ms`. The deadline applies until the response body ends; see
    /// [`CoverBody`].
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn http(
        name: impl Into<Name>,
        config: impl Into<DeadlineClientConfig>,
    ) -> Result<Self, ConfigError> {
        let name = name.into();
        Ok(DeadlineClientLayer::new(name.clone(), config)?.cover(CoverBody::new(name)))
    }
}

#[cfg(feature = "grpc")]
impl DeadlineServerLayer<CoverStream> {
    /// Creates a layer that reads `grpc-timeout`. The deadline applies until the response's
    /// trailers. A stream that exceeds it ends with the status `DEADLINE_EXCEEDED`, see
    /// [`CoverStream`].
    ///
    /// The server's own time limits apply only until the response headers. If the caller sent no
    /// `grpc-timeout`, a stream continues without a limit.
    ///
    /// tonic's server reads `grpc-timeout` too, outside of all layers. It cancels calls that have
    /// no response headers when that time has passed. With
    /// [`Expired::Observe`](crate::deadline::Expired::Observe) or
    /// [`refusals_max`](DeadlineServerConfig::refusals_max), an expired request therefore succeeds
    /// only if its response is ready immediately.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn grpc(
        name: impl Into<Name>,
        config: impl Into<DeadlineServerConfig>,
    ) -> Result<Self, ConfigError> {
        let name = name.into();
        let layer = DeadlineServerLayer::new(name.clone(), config)?;
        Ok(layer
            .formats([Format::GRPC_TIMEOUT])
            .cover(CoverStream::new(name)))
    }
}

#[cfg(feature = "grpc")]
impl DeadlineClientLayer<CoverBody> {
    /// Creates a layer that writes `grpc-timeout`. The deadline applies until the response's
    /// trailers. A stream that exceeds it fails, see [`CoverBody`].
    ///
    /// tonic's channel reads `grpc-timeout` too, and ends a call that has no response headers when
    /// that time has passed. This is earlier than this layer would end it, by the margin.
    ///
    /// In a stack or inside `grpc::channel`, that is a `Timeout` if
    /// [`max`](DeadlineClientConfig::max) was the shortest time, and otherwise `DeadlineExceeded`.
    /// If a status from the server arrives first, it stays as it is.
    ///
    /// Around a bare channel, the error is tonic's `TimeoutExpired`, which is not a rejection. The
    /// classifier of an outer breaker decides how to count it.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn grpc(
        name: impl Into<Name>,
        config: impl Into<DeadlineClientConfig>,
    ) -> Result<Self, ConfigError> {
        Ok(Self::http(name, config)?.formats([Format::GRPC_TIMEOUT]))
    }
}
