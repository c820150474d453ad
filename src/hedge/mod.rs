//! Sends a second request if the first one is unusually slow, and returns the faster response.
//!
//! Use it for reads from a service with several replicas, if a few calls are slow by chance.
//!
//! Do **not** use it
//!
//! - for requests that must not run twice. `HedgeLayer::http` hedges only safe methods such as GET.
//! - around cheap and expensive requests together: it would duplicate exactly the expensive ones.
//!   Give each kind of request its own layer, for example with `stack::PerKeyLayer`.
//! - against failures or overload. Failures need a `retry`.
//!
//! ```
//! use mainstay::hedge::HedgeConfig;
//! use mainstay::stack::Stack;
//!
//! // The stack also has retries, a timeout of 30 s, a circuit breaker and a bulkhead.
//! let search = Stack::client("search").hedge(HedgeConfig::default()).build()?;
//! # drop(search);
//! # Ok::<(), mainstay::ConfigError>(())
//! ```
//!
//! After 100 calls of 10 ms, one call hangs. Its hedge responds:
//!
//! ```
//! use mainstay::hedge::{HedgeConfig, HedgeLayer};
//! use std::sync::atomic::{AtomicU32, Ordering};
//! use tokio::time::{Duration, Instant, sleep};
//! use tower::{BoxError, ServiceBuilder, ServiceExt};
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), BoxError> {
//! static REQUESTS: AtomicU32 = AtomicU32::new(0);
//! let search = ServiceBuilder::new()
//!     .layer(HedgeLayer::new("search", HedgeConfig::default())?)
//!     .service_fn(|word: &'static str| async move {
//!         let hangs = REQUESTS.fetch_add(1, Ordering::Relaxed) == 100;
//!         sleep(Duration::from_millis(if hangs { 60_000 } else { 10 })).await;
//!         Ok::<_, BoxError>(word.len())
//!     });
//! for _ in 0..100 {
//!     search.clone().oneshot("fast").await?;
//! }
//!
//! let start = Instant::now();
//! search.oneshot("slow").await?;
//! assert_eq!(start.elapsed(), Duration::from_millis(21));
//! # Ok(())
//! # }
//! ```
//!
//! # When a hedge is sent
//! A call gets one hedge once it has taken longer than 95 % of the recent calls, if
//!
//! - the request can be copied, and is
//!   [safe to run twice at once](crate::replay::Replay::is_safe_in_parallel),
//! - it is the first attempt of an outer retry layer, or there is no such layer,
//! - a call of the median duration would end before the deadline,
//! - at most 5 % of the calls are then hedged; unused hedges are saved, up to 30,
//! - no attempt has met an overload (503) for one window, or a rate limit (429) for at least 55 s,
//!   and
//! - the [budget](HedgeLayer::budget) allows it.
//!
//! Otherwise the first attempt continues alone. The layer never rejects a call. Hedging starts
//! after `min_calls` calls, and each hedge counts toward the service's rate limit.
//!
//! Each transient failure other than a timeout uses up one hedge. If 5 % of the attempts fail,
//! almost the whole budget is left for retries.
//!
//! # Results
//! | An attempt ends with | While the other one runs | Otherwise |
//! |---|---|---|
//! | a success or a permanent failure | the call ends with it, and the other attempt is dropped | the call ends with it |
//! | a transient failure or a rejection | the call waits for the other attempt | the call ends at once |
//!
//! If both attempts fail, the caller gets the failure that may have run. In a tie, it gets the one
//! with the longer `Retry-After`, and then the later one.
//!
//! If the first attempt loses, its time so far is recorded as its duration. A breaker does not
//! count a loser, whatever its setting for cancelled calls. With HTTP/1.1, dropping the loser
//! closes its connection.
//!
//! # Defaults
//! | Setting | Default | Range |
//! |---|---|---|
//! | [`share`](HedgeConfig::share) | 5 % | above zero, at most 50 % |
//! | [`min_delay`](HedgeConfig::min_delay) | 1 ms | any |
//! | [`min_calls`](HedgeConfig::min_calls) | 100 | at least 1 |
//! | [`window`](HedgeConfig::window) | 15 s | above zero |
//!
//! # Telemetry
//! | Metric | Meaning |
//! |---|---|
//! | `mainstay_calls_total` | as for every layer, with `layer="hedge"` |
//! | `mainstay_hedges_total` | by `outcome`: `won` if the hedge succeeded first, otherwise `lost`; `denied` if the share or the budget was used up, or after an overload |
//!
//! # In a stack
//! Place it directly inside the retry layer, so that bulkhead, breaker and timeout see each
//! attempt. `Stack` gives it the classifier, the replay rule and the budget of the retry layer.

mod config;
mod future;
mod layer;
mod policy;
#[cfg(feature = "http")]
mod protocols;
mod service;

pub use config::HedgeConfig;
pub use future::ResponseFuture;
pub use layer::{HedgeHandle, HedgeLayer, HedgeSnapshot};
pub use service::Hedge;
