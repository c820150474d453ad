//! The clients that are compared in generated scenarios.

use std::time::Duration;

use bytes::Bytes;
use http::Response;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::hedge::HedgeConfig;
use mainstay::quota::{QuotaConfig, QuotaLayer};
use mainstay::retry::RetryConfig;
use mainstay::stack::{Preset, Stack};
use mainstay::throttle::ThrottleConfig;
use mainstay::{Rng, fallback};
use tower::ServiceExt;

use super::{Remote, Traffic};

/// Puts the layers of a client around the service.
pub(crate) type Client = fn(Remote, &Traffic, Rng) -> Remote;

pub(crate) const BARE: Client = |remote, traffic, _| {
    tower::timeout::Timeout::new(remote, Duration::from_secs_f64(traffic.timeout)).boxed_clone()
};

/// Returns a [`Client`] that sets only its timeout, and then applies `$change` to its builder.
macro_rules! client {
    (|$stack:ident| $change:expr) => {
        |remote, traffic, rng| {
            let $stack = if traffic.is_batch() {
                Stack::preset(Preset::Batch, "peer")
            } else {
                Stack::client("peer").deadline(Duration::MAX)
            };
            let stack = $change
                .timeout(Duration::from_secs_f64(traffic.timeout))
                .map_retry(|retry| retry.rng(rng.clone()))
                .map_breaker(|breaker| breaker.rng(rng.clone()))
                .without_body_timeout()
                .own_error()
                .build();
            stack
                .expect("the defaults are valid")
                .service(remote)
                .map_response(|response| response.map(|_| Bytes::new()))
                .boxed_clone()
        }
    };
}

/// `Preset::Batch` for batches, and the defaults for all other callers.
pub(crate) const RECOMMENDED: Client = client!(|stack| stack);

pub(crate) const HEDGE: Client = client!(|stack| stack.hedge(HedgeConfig::default()));

pub(crate) const QUOTA: Client = client!(|stack| {
    stack.quota(QuotaLayer::http("peer", QuotaConfig::default()).expect("the defaults are valid"))
});

pub(crate) const ADAPTIVE: Client =
    client!(|stack| stack.bulkhead(BulkheadConfig::default().adaptive(true)));

pub(crate) const THROTTLE: Client = client!(|stack| stack.throttle(ThrottleConfig::default()));

/// [`RECOMMENDED`] with a fallback that responds with 200.
pub(crate) const FALLBACK: Client =
    client!(|stack| stack.fallback(fallback::from_fn(|_| Some(Response::new("")))));

/// [`RECOMMENDED`] with `retry_timeouts(false)`.
pub(crate) const NO_RETRY_OF_TIMEOUTS: Client =
    client!(|stack| stack.retry(RetryConfig::default().retry_timeouts(false)));
