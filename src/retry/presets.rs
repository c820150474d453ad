//! The constructors for HTTP and gRPC.

use crate::error::ConfigError;
#[cfg(feature = "grpc")]
use crate::grpc::{ByCode, IdempotentMethods};
#[cfg(feature = "grpc")]
use crate::http::AttemptHeader;
use crate::http::{ByStatus, RequestContext, SafeMethods};
use crate::value::Name;

use super::{RetryConfig, RetryLayer};

impl RetryLayer<ByStatus, SafeMethods, RequestContext> {
    /// Creates a retry layer for HTTP:
    ///
    /// - [`ByStatus`] classifies responses by status and `Retry-After`.
    /// - [`SafeMethods`] decides which requests are retried.
    /// - The deadline and the attempt are stored in the request's extensions ([`RequestContext`]).
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn http(
        name: impl Into<Name>,
        config: impl Into<RetryConfig>,
    ) -> Result<Self, ConfigError> {
        Ok(RetryLayer::new(name, config)?
            .classify(ByStatus)
            .replay(SafeMethods::default())
            .context(RequestContext::default()))
    }
}

#[cfg(feature = "grpc")]
impl RetryLayer<ByCode, IdempotentMethods, RequestContext> {
    /// Creates a retry layer for gRPC:
    ///
    /// - It reads outcomes from status codes and pushback ([`ByCode`]).
    /// - It carries the deadline and the attempt in the request's extensions ([`RequestContext`]).
    /// - It sends the number of earlier attempts in `grpc-previous-rpc-attempts`.
    ///
    /// Only calls that did not run are retried. To allow more retries, list the methods that may
    /// run twice with [`replay`](Self::replay) and [`IdempotentMethods`].
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn grpc(
        name: impl Into<Name>,
        config: impl Into<RetryConfig>,
    ) -> Result<Self, ConfigError> {
        let context =
            RequestContext::default().attempt_header(AttemptHeader::GrpcPreviousRpcAttempts);
        Ok(RetryLayer::new(name, config)?
            .classify(ByCode::default())
            .replay(IdempotentMethods::default())
            .context(context))
    }
}
