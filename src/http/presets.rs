//! Constructors that set up each layer for HTTP.

#[cfg(feature = "breaker")]
use crate::breaker::{BreakerConfig, BreakerLayer};
#[cfg(feature = "bulkhead")]
use crate::bulkhead::{BulkheadConfig, BulkheadLayer, UntilResponse};
#[cfg(feature = "deadline")]
use crate::deadline::{
    DeadlineClientConfig, DeadlineClientLayer, DeadlineServerConfig, DeadlineServerLayer,
};
use crate::error::ConfigError;
#[cfg(feature = "hedge")]
use crate::hedge::{HedgeConfig, HedgeLayer};
#[cfg(feature = "idempotency")]
use crate::idempotency::{IdempotencyConfig, IdempotencyKeyLayer, IdempotencyLayer, Unscoped};
#[cfg(feature = "quota")]
use crate::quota::{NoTokens, QuotaConfig, QuotaLayer};
#[cfg(feature = "rate")]
use crate::rate::{NoReport, OneUnit, RateConfig, RateLayer, Unkeyed};
#[cfg(feature = "retry")]
use crate::retry::{RetryConfig, RetryLayer};
#[cfg(feature = "throttle")]
use crate::throttle::{ThrottleConfig, ThrottleLayer};
#[cfg(feature = "timeout")]
use crate::timeout::{Fixed, TimeoutConfig, TimeoutLayer};
use crate::value::Name;

#[cfg(feature = "deadline")]
use super::CoverBody;
#[cfg(feature = "quota")]
use super::QuotaFields;
use super::{ByStatus, RequestContext, SafeMethods};
#[cfg(feature = "idempotency")]
use super::{KeyHeader, PostAndPatch, RecordResponse};

#[cfg(feature = "timeout")]
impl TimeoutLayer<Fixed, RequestContext> {
    /// Creates a timeout that also reads deadlines from the request's extensions; see
    /// [`RequestContext`].
    ///
    /// The limit covers the upload and the response head together, unless
    /// [`while_uploading`](Self::while_uploading) is set. It does not cover the response body. For
    /// that, put a [`BodyTimeoutLayer`](crate::http::BodyTimeoutLayer) directly above this layer.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn http(
        name: impl Into<Name>,
        config: impl Into<TimeoutConfig>,
    ) -> Result<Self, ConfigError> {
        Ok(TimeoutLayer::new(name, config)?.context(RequestContext::default()))
    }
}

#[cfg(feature = "retry")]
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

#[cfg(feature = "hedge")]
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

#[cfg(feature = "throttle")]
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

#[cfg(feature = "quota")]
impl QuotaLayer<NoTokens, NoTokens, QuotaFields, RequestContext> {
    /// Creates a quota that also follows the rate limit headers of responses; see [`QuotaFields`].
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

#[cfg(feature = "breaker")]
impl BreakerLayer<ByStatus, RequestContext> {
    /// Creates a breaker that classifies responses by status and `Retry-After` ([`ByStatus`]). It
    /// reads deadlines from the request's extensions ([`RequestContext`]).
    ///
    /// The outcome of a call is recorded with the response head. To also count an interrupted body
    /// as a failure, use [`settle`](Self::settle) with [`AtBodyEnd`](crate::http::AtBodyEnd).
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

#[cfg(feature = "bulkhead")]
impl BulkheadLayer<UntilResponse, RequestContext> {
    /// Creates a bulkhead that also reads deadlines from the request's extensions
    /// ([`RequestContext`]).
    ///
    /// A permit is released with the response head. To hold it until the body has been read, use
    /// [`hold`](Self::hold) with [`UntilBodyEnd`](crate::http::UntilBodyEnd).
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn http(
        name: impl Into<Name>,
        config: impl Into<BulkheadConfig>,
    ) -> Result<Self, ConfigError> {
        Ok(BulkheadLayer::new(name, config)?.context(RequestContext::default()))
    }
}

#[cfg(feature = "rate")]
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

#[cfg(feature = "deadline")]
impl DeadlineServerLayer<CoverBody> {
    /// Reads the same headers as [`new`](DeadlineServerLayer::new). They include `grpc-timeout`,
    /// because gRPC requests may arrive at the same server.
    ///
    /// A deadline from the caller applies until the response body ends; see [`CoverBody`]. The
    /// server's own time limits apply only until the response head.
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

#[cfg(feature = "deadline")]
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

#[cfg(feature = "idempotency")]
impl<T> IdempotencyLayer<KeyHeader, RecordResponse, T, Unscoped, RequestContext> {
    /// Creates an idempotency layer for HTTP:
    ///
    /// - [`KeyHeader`] reads keys from the `Idempotency-Key` header of POST and PATCH requests.
    ///   Replace it with [`prepare`](Self::prepare).
    /// - [`RecordResponse`] stores and replays responses. Replace it with
    ///   [`capture`](Self::capture).
    /// - Deadlines are read from the request's extensions ([`RequestContext`]).
    ///
    /// The handler gets an [`Execution`](crate::idempotency::Execution) in the extensions of its
    /// request.
    ///
    /// `config` decides whether a failed request runs again:
    ///
    /// - With [`IdempotencyConfig::at_most_once`], a request that has started never runs again.
    /// - With [`IdempotencyConfig::at_least_once`], a failed request runs again.
    ///
    /// [`ResultPolicy`](crate::http::ResultPolicy) lists the result for each status.
    /// **Authentication belongs outside of this layer**; `ResultPolicy` explains why.
    ///
    /// If a client's attempt times out before the handler responds, its retry is a duplicate of its
    /// own request. Let duplicates wait for the result
    /// ([`duplicates`](IdempotencyConfig::duplicates)), or configure enough attempts.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn http(
        name: impl Into<Name>,
        config: impl Into<IdempotencyConfig>,
        store: T,
    ) -> Result<Self, ConfigError> {
        let (prepare, capture) = (KeyHeader::default(), RecordResponse::default());
        let layer = IdempotencyLayer::new(name, config, prepare, capture, store)?;
        Ok(layer.context(RequestContext::default()))
    }
}

#[cfg(feature = "idempotency")]
impl IdempotencyKeyLayer<PostAndPatch> {
    /// Adds an `Idempotency-Key` header to POST and PATCH requests without a key. A retry layer
    /// below then retries these requests (see `SafeMethods`). Use it only for callees that support
    /// the header.
    ///
    /// ```
    /// # use http::Request;
    /// # use http_body_util::Full;
    /// # use bytes::Bytes;
    /// use mainstay::idempotency::IdempotencyKeyLayer;
    /// use mainstay::retry::{RetryConfig, RetryLayer};
    /// use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
    /// # use tower::{BoxError, ServiceBuilder};
    ///
    /// # fn main() -> Result<(), BoxError> {
    /// # let transport = tower::service_fn(async |_: Request<Full<Bytes>>| {
    /// #     Ok::<_, BoxError>(http::Response::new(Full::<Bytes>::default()))
    /// # });
    /// let client = ServiceBuilder::new()
    ///     .layer(IdempotencyKeyLayer::http("payments")) // one key for all attempts
    ///     .layer(RetryLayer::http("payments", RetryConfig::default().attempts(5))?)
    ///     .layer(TimeoutLayer::http("payments", TimeoutConfig::default())?)
    ///     .service(transport);
    /// # let _ = client;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// After a timeout, the request of the first attempt still runs at the server. The next attempt
    /// is rejected with a retry hint of one second, or waits for the result. See
    /// [`IdempotencyConfig::duplicates`].
    pub fn http(name: impl Into<Name>) -> Self {
        IdempotencyKeyLayer::new(name).only(PostAndPatch)
    }
}
