//! Constructors that set up each layer for gRPC.

#[cfg(feature = "idempotency")]
use http::Method;

#[cfg(feature = "breaker")]
use crate::breaker::{BreakerConfig, BreakerLayer};
#[cfg(feature = "bulkhead")]
use crate::bulkhead::{BulkheadConfig, BulkheadLayer};
#[cfg(feature = "deadline")]
use crate::deadline::{
    DeadlineClientConfig, DeadlineClientLayer, DeadlineServerConfig, DeadlineServerLayer, Format,
};
use crate::error::ConfigError;
#[cfg(feature = "hedge")]
use crate::hedge::{HedgeConfig, HedgeLayer};
#[cfg(feature = "deadline")]
use crate::http::CoverBody;
#[cfg(feature = "bulkhead")]
use crate::http::UntilBodyEnd;
use crate::http::{AttemptHeader, RequestContext};
#[cfg(feature = "idempotency")]
use crate::http::{KeyHeader, RecordResponse};
#[cfg(feature = "idempotency")]
use crate::idempotency::{IdempotencyConfig, IdempotencyLayer, Unscoped};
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

#[cfg(feature = "breaker")]
use super::AtTrailers;
use super::ByCode;
#[cfg(feature = "deadline")]
use super::CoverStream;
use super::IdempotentMethods;
#[cfg(feature = "idempotency")]
use super::ResultPolicy;

#[cfg(feature = "timeout")]
impl TimeoutLayer<Fixed, RequestContext> {
    /// Creates a timeout for gRPC. It also reads deadlines from the request's extensions; see
    /// [`RequestContext`].
    ///
    /// The timeout ends with the head of the response. A service may send the head before its first
    /// message, or together with it.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn grpc(
        name: impl Into<Name>,
        config: impl Into<TimeoutConfig>,
    ) -> Result<Self, ConfigError> {
        Self::http(name, config)
    }
}

#[cfg(feature = "retry")]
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

#[cfg(feature = "hedge")]
impl HedgeLayer<ByCode, IdempotentMethods, RequestContext> {
    /// Creates a hedge layer for gRPC. It hedges only the methods that you list with
    /// [`replay`](Self::replay) and [`IdempotentMethods`]. The first response head without a
    /// failure wins.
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

#[cfg(feature = "throttle")]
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

#[cfg(feature = "quota")]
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

#[cfg(feature = "breaker")]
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

#[cfg(feature = "bulkhead")]
impl BulkheadLayer<UntilBodyEnd, RequestContext> {
    /// Creates a bulkhead for gRPC:
    ///
    /// - It holds the permit until the trailers, because a call is in flight until it has its
    ///   status ([`UntilBodyEnd`]).
    /// - It also reads deadlines from the request's extensions ([`RequestContext`]).
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn grpc(
        name: impl Into<Name>,
        config: impl Into<BulkheadConfig>,
    ) -> Result<Self, ConfigError> {
        let layer = BulkheadLayer::new(name, config)?;
        Ok(layer.hold(UntilBodyEnd).context(RequestContext::default()))
    }
}

#[cfg(feature = "rate")]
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

#[cfg(feature = "deadline")]
impl DeadlineServerLayer<CoverStream> {
    /// Creates a layer that reads `grpc-timeout`. The deadline applies until the response's
    /// trailers. A stream that exceeds it ends with the status `DEADLINE_EXCEEDED`, see
    /// [`CoverStream`].
    ///
    /// The server's own time limits apply only to the head. If the caller sent no `grpc-timeout`, a
    /// stream continues without a limit.
    ///
    /// tonic's server reads `grpc-timeout` too, outside of all layers. It cancels calls that have
    /// no head when that time has passed. With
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

#[cfg(feature = "deadline")]
impl DeadlineClientLayer<CoverBody> {
    /// Creates a layer that writes `grpc-timeout`. The deadline applies until the response's
    /// trailers. A stream that exceeds it fails, see [`CoverBody`].
    ///
    /// tonic's channel reads `grpc-timeout` too, and ends a call that has no head when that time
    /// has passed. This is earlier than this layer would end it, by the margin. The error is
    /// tonic's `TimeoutExpired`, which is not a rejection. The classifier of an outer breaker
    /// decides how to count it.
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

#[cfg(feature = "idempotency")]
impl<T> IdempotencyLayer<KeyHeader, RecordResponse<ResultPolicy>, T, Unscoped, RequestContext> {
    /// Creates an idempotency layer for gRPC:
    ///
    /// - It reads keys from the metadata `idempotency-key` of any method ([`KeyHeader`]).
    /// - It stores and replays responses by their status code ([`ResultPolicy`],
    ///   [`RecordResponse`]).
    /// - It reads deadlines from the request's extensions ([`RequestContext`]).
    ///
    /// Two calls are equal if they have the same method and the same message bytes on the wire. A
    /// message with another compression or encoding therefore counts as different.
    ///
    /// Use it for calls with a single request message:
    ///
    /// - It reads a stream of requests completely before the handler gets the first one.
    /// - A client of a bidirectional stream may wait for a response before it sends its next
    ///   request. The layer would then wait until the deadline, or forever without one. Send such
    ///   calls without a key.
    /// - A stream of responses that has not ended in time is forwarded as it arrives, and leaves a
    ///   tombstone.
    ///
    /// Results follow `config`. With [`IdempotencyConfig::at_most_once`], a request that has
    /// started never runs again. With [`IdempotencyConfig::at_least_once`], a failed request can
    /// run again.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn grpc(
        name: impl Into<Name>,
        config: impl Into<IdempotencyConfig>,
        store: T,
    ) -> Result<Self, ConfigError> {
        let prepare = KeyHeader::default().methods([Method::POST]);
        let capture = RecordResponse::new(ResultPolicy::default());
        let layer = IdempotencyLayer::new(name, config, prepare, capture, store)?;
        Ok(layer.context(RequestContext::default()))
    }
}
