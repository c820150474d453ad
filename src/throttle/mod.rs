//! Rejects a share of the calls in the client while the service rejects most of them as overload.
//!
//! Use it if rejections cost the service so much that a flood of them slows down its other work.
//!
//! Do **not** use it
//!
//! - for a service that is down: a `breaker` stops those calls, and resumes them earlier.
//! - for a service that rejects most calls at any load: fewer calls then mean fewer responses.
//! - to keep within a known rate limit: a `quota` does that without rejections by the service.
//!
//! ```
//! use mainstay::stack::Stack;
//! use mainstay::throttle::ThrottleConfig;
//!
//! // The stack also has retries, a timeout of 30 s, a circuit breaker and a bulkhead.
//! let stock = Stack::client("stock").throttle(ThrottleConfig::default()).build()?;
//! # drop(stock);
//! # Ok::<(), mainstay::ConfigError>(())
//! ```
//!
//! A service that responds only with 503 gets about a tenth of the calls:
//!
//! ```
//! use mainstay::throttle::{ThrottleConfig, ThrottleLayer};
//! use tower::{BoxError, ServiceBuilder, ServiceExt};
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), BoxError> {
//! let stock = ServiceBuilder::new()
//!     .layer(ThrottleLayer::http("stock", ThrottleConfig::default())?)
//!     .service_fn(async |()| {
//!         Ok::<_, BoxError>(http::Response::builder().status(503).body(())?)
//!     });
//!
//! let mut sent = 0;
//! for _ in 0..1000 {
//!     sent += u32::from(stock.clone().oneshot(()).await.is_ok());
//! }
//! assert!((50..200).contains(&sent));
//! # Ok(())
//! # }
//! ```
//!
//! # The share of rejections
//! The formula is from *Site Reliability Engineering* (chapter 21), with the padding of gRPC:
//!
//! ```text
//! (calls - accepted / accept_ratio) / (calls + padding)
//! ```
//!
//! - `calls` are those in flight and those that ended in the window, including the throttle's own
//!   rejections.
//! - `accepted` are those that did not end with an [overload](crate::Failure::overload), such as
//!   a 503. Other failures, and calls in flight, count as accepted.
//! - Cancelled calls, and calls that an inner layer rejects without sending them, are not counted.
//!
//! The share is zero while chance can explain the overloads: until the numerator is `sqrt(padding)`
//! standard deviations above zero. By default, that takes 8 overloads in 8 calls, or 65 in 100.
//!
//! After a second without an overload, each accepted call halves the share. The eighth ends the
//! throttling. By the formula alone, a recovered service would wait a minute for its full load.
//!
//! In a tonic stack, set [`count_rate_limits`](ThrottleConfig::count_rate_limits), so that
//! `RESOURCE_EXHAUSTED` counts as overload.
//!
//! # Rejections
//! | Kind | Executed | When |
//! |---|---|---|
//! | [`Throttled`](crate::Kind::Throttled) | `No` | by chance, with the probability above; the call is not retried |
//!
//! # Defaults
//! | Setting | Default | Range |
//! |---|---|---|
//! | [`accept_ratio`](ThrottleConfig::accept_ratio) | 50 % | above zero, below 100 % |
//! | [`max_rejected`](ThrottleConfig::max_rejected) | 90 % | below 100 % |
//! | [`padding`](ThrottleConfig::padding) | 8 | at least 1 |
//! | [`window`](ThrottleConfig::window) | 30 s | 1 s to 1 h |
//! | [`count_rate_limits`](ThrottleConfig::count_rate_limits) | `false` | |
//!
//! # Telemetry
//! | Metric | Meaning |
//! |---|---|
//! | `mainstay_calls_total`, `mainstay_rejections_total` | as for every layer, with `layer="throttle"` |
//!
//! # In a stack
//! Place it inside retry and hedge, so that it counts each attempt. Place it outside quota,
//! bulkhead and breaker, so that a rejected call neither waits nor uses quota. `Stack` gives it the
//! classifier of the retry layer.

mod config;
mod layer;
mod policy;
#[cfg(feature = "http")]
mod protocols;
mod service;

pub use config::ThrottleConfig;
pub use layer::{ThrottleHandle, ThrottleLayer, ThrottleSnapshot};
pub use service::{ResponseFuture, Throttle};
