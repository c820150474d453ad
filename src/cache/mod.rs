//! Answers calls with stored results, lets equal calls share one fetch, and returns the last good
//! result while the service is down.
//!
//! Use it for reads that many calls repeat, or for which an old result is better than none.
//! **A cache belongs to one client.** `docs/caching.md` has the rules for HTTP and for users.
//!
//! Do **not** use it
//!
//! - for writes: [`CacheLayer::new`] would answer a second write without running it.
//! - for a value that must be current, such as a balance before a payment.
//! - to keep processes in step: each process has its own store, and invalidates only that.
//!
//! ```
//! use mainstay::cache::{CacheConfig, CacheLayer};
//! use std::sync::Arc;
//! use std::sync::atomic::{AtomicU32, Ordering};
//! use std::time::Duration;
//! use tower::{BoxError, Layer, ServiceExt, service_fn};
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), BoxError> {
//! const MINUTE: Duration = Duration::from_secs(60);
//!
//! // The service answers once, and is down from then on.
//! let calls = Arc::new(AtomicU32::new(0));
//! let service = service_fn(move |_product: u32| {
//!     let is_up = calls.fetch_add(1, Ordering::Relaxed) == 0;
//!     async move { if is_up { Ok(250) } else { Err(BoxError::from("down")) } }
//! });
//! let config = CacheConfig::default().ttl(MINUTE).stale_if_error(60 * MINUTE);
//! let cache = CacheLayer::new("prices", config, |product: &u32| *product)?;
//! let prices = cache.layer(service);
//!
//! assert_eq!(prices.clone().oneshot(7).await?, 250);
//! tokio::time::sleep(10 * MINUTE).await;
//! assert_eq!(prices.clone().oneshot(7).await?, 250); // stale, because the fetch failed
//!
//! cache.invalidate(&7);
//! assert!(prices.oneshot(7).await.is_err());
//! # Ok(())
//! # }
//! ```
//!
//! # Fetches
//! - A fetch runs in its own task, without any caller's deadline. A caller's deadline or
//!   cancellation ends only its own wait.
//! - A fetch ends with its last waiter, unless it refreshes a stored result. A refresh without
//!   waiters ends after ten times `abandon_after`, or sooner if half of `fetches_max` is in use.
//! - It has the trace and the priority of the call that started it. A refresh in the background has
//!   at most [`Priority::Low`](crate::Priority::Low). If a fetch fails, its waiters of a higher
//!   priority start a new one.
//! - If its result cannot be shared, all waiters send their own requests at once. For 10 s, that
//!   key then makes no call wait.
//! - A failure and the response of a fallback are never stored.
//! - Without HTTP, each fetch frees the results that have been past their stale windows for 1 s.
//!
//! # Rejections
//! | Kind | Executed | When |
//! |---|---|---|
//! | [`SharedCallFailed`](crate::Kind::SharedCallFailed) | `Unknown` | the call waited for a fetch that failed or panicked; the source has the error's text |
//! | [`DeadlineExceeded`](crate::Kind::DeadlineExceeded) | `Unknown` | the caller's deadline passed, and no stale result may answer |
//!
//! The call that started the fetch gets its error unchanged. If the error is a rejection, each
//! waiter gets a copy.
//!
//! # Defaults
//! | Setting | Default | Range |
//! |---|---|---|
//! | [`ttl`](CacheConfig::ttl) | none | required without HTTP |
//! | [`stale_while_revalidate`](CacheConfig::stale_while_revalidate) | 0 | |
//! | [`stale_if_error`](CacheConfig::stale_if_error) | 0 | |
//! | [`soft_timeout`](CacheConfig::soft_timeout) | none | |
//! | [`early_refresh`](CacheConfig::early_refresh) | `true` | |
//! | [`failure_pause`](CacheConfig::failure_pause) | 1 s | |
//! | [`entries`](CacheConfig::entries) | 10,000 | |
//! | [`capacity`](CacheConfig::capacity) | 64 MiB | a number of bytes, at least 1; only HTTP |
//! | [`body_max`](CacheConfig::body_max) | 1 MiB | up to 1 GiB; only HTTP |
//! | [`stream_after`](CacheConfig::stream_after) | 1 s | only HTTP |
//! | [`fetches_max`](CacheConfig::fetches_max) | 1,000 | at least 1 |
//! | [`waiters_max`](CacheConfig::waiters_max) | 10,000 | at least 1 |
//! | [`abandon_after`](CacheConfig::abandon_after) | 60 s | above zero |
//!
//! # Telemetry
//! | Metric | Meaning |
//! |---|---|
//! | `mainstay_calls_total`, `mainstay_rejections_total` | as for every layer, with `layer="cache"` |
//! | `mainstay_cache_results_total` | calls by their [`CacheStatus`]; `result` is `hit`, `stale`, `shared`, `miss` or `bypass` |
//! | `mainstay_cache_fetches_total` | fetches that have ended, including refreshes; `outcome` is `ok` or `error` |
//!
//! A layer logs two warnings, each once: for the first request that bypasses the cache for a
//! possible identity, and after many fetches without a hit.
//!
//! # In a stack
//! Place it outside of retry, bulkhead, breaker and timeout. A hit then needs no permit, the
//! breaker sees only real calls, and the timeout bounds each fetch. Only a fallback and a switch
//! belong outside of it.

mod by_key;
mod call;
mod config;
mod fetch;
mod flights;
mod handle;
mod layer;
#[cfg(all(test, mainstay_loom))]
mod loom_tests;
mod misses;
mod policy;
mod presets;
mod rules;
mod service;
#[cfg(feature = "stack")]
mod stack;
mod store;

pub use by_key::ByKey;
pub use config::CacheConfig;
pub use handle::CacheHandle;
pub use layer::CacheLayer;
pub use service::{Cache, ResponseFuture};

pub(crate) use misses::Miss;
pub(crate) use policy::{Demand, Life};
pub(crate) use rules::{
    Bypass, EntryOf, Fetched, Read, Reuse, Route, Rules, Storage, StoreOf, Wishes,
};
pub(crate) use store::{Entry, Expires, Room, Store};

/// The source of a call's result. An HTTP response has it in its extensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum CacheStatus {
    /// A stored result within its lifetime.
    Hit,
    /// A stored result after its lifetime.
    Stale,
    /// The result of a fetch that another call started.
    Shared,
    /// The result of a fetch that this call started.
    Miss,
    /// The call went to the service by itself, and nothing was stored.
    Bypass,
}
