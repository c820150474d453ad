//! Limits the rate of calls, in total or for each client.
//!
//! Use it on a server
//!
//! - to give each client a fair share, so that one of them cannot take the capacity of the others.
//! - to enforce the limits of a pricing plan, such as 1,000 requests an hour.
//!
//! Do **not** use it
//!
//! - to protect a service from overload: the rate that it can handle depends on the calls. A
//!   [`bulkhead`](crate::bulkhead) limits the calls in flight instead.
//! - to share one limit between several processes without a [store](RateLayer::shared): each
//!   process then counts separately.
//!
//! ```
//! use mainstay::rate::{Rate, RateLayer};
//! use mainstay::{Kind, StackError};
//! use std::time::Duration;
//! use tower::{BoxError, Service, ServiceBuilder, ServiceExt};
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), BoxError> {
//! let mut search = ServiceBuilder::new()
//!     .layer(RateLayer::new("search", Rate::per_second(2))?)
//!     .service_fn(|word: &'static str| async move { Ok::<_, BoxError>(word.len()) });
//!
//! assert_eq!(search.ready().await?.call("one").await?, 3);
//! assert_eq!(search.ready().await?.call("three").await?, 5);
//! let error = search.ready().await?.call("more").await.unwrap_err();
//! let rejection = error.rejection().expect("two have passed in this second");
//! assert_eq!(rejection.kind(), Kind::RateLimited);
//! assert_eq!(rejection.retry_after(), Some(Duration::from_millis(500)));
//! # Ok(())
//! # }
//! ```
//!
//! Several limits for each tenant, and requests that cost more than others:
//!
//! ```
//! use mainstay::rate::{Rate, RateConfig, RateKey, RateLayer};
//! # use tower::{BoxError, Service, ServiceBuilder, ServiceExt};
//!
//! struct Export {
//!     tenant: String,
//!     pages: u32,
//! }
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), BoxError> {
//! let limits = RateConfig::from([Rate::per_second(10), Rate::per_hour(1_000)]);
//! let layer = RateLayer::new("exports", limits)?
//!     .key(|export: &Export| Some(RateKey::of(&export.tenant)))
//!     .cost(|export: &Export| export.pages);
//! let handle = layer.handle();
//! let mut exports = ServiceBuilder::new()
//!     .layer(layer)
//!     .service_fn(|export: Export| async move { Ok::<_, BoxError>(export.pages) });
//!
//! let export = |tenant: &str, pages| Export { tenant: tenant.into(), pages };
//! exports.ready().await?.call(export("acme", 8)).await?;
//! assert!(exports.ready().await?.call(export("acme", 3)).await.is_err()); // costs nothing
//! exports.ready().await?.call(export("other", 3)).await?;
//!
//! let left = handle.remaining(Some(RateKey::of("acme")));
//! assert_eq!((left[0].units(), left[1].units()), (2, 992));
//! # Ok(())
//! # }
//! ```
//!
//! # Limits
//! A limit refills continuously: with 10 a second, there is one more unit after 100 ms. In any time
//! `t`, at most one [burst](Rate::burst) passes, plus the units that refill in `t`.
//!
//! A call is charged to all limits of its key or to none. So a call that exceeds the limit of an
//! hour takes nothing from the limit of a second, and a rejected call costs nothing.
//!
//! With [`max_wait`](RateConfig::max_wait), calls wait for their turn, in order. A caller that
//! leaves before its turn gets its units refunded, unless another call waits behind it. At most
//! [`queue`](RateConfig::queue) calls wait.
//!
//! # Changing the limits
//! A settings file or the [handle](RateHandle::reconfigure) can change the limits at any time.
//!
//! - Each key keeps its used units, up to the new burst. A used-up limit of 1,000 a day that is
//!   raised to 1,500 has 500 left.
//! - A limit with the same or a higher rate has at least as many units left, up to its burst.
//! - A limit is identified by its period, and not by its position in the list. A limit with a new
//!   period takes over from the removed limit with the nearest period. A limit that is only added
//!   starts unused.
//! - A key that is idle during two changes skips the limit between them. Say that a key has used
//!   100 of 100 a day. The limit then becomes 100 a minute for ten minutes, and then 120 a minute.
//!   The key has only 20 units left.
//!
//! # Keys
//! Choose a key that a client cannot change at will. With a new key for each request, it would
//! never reach its limit.
//!
//! | Key | Risk |
//! |---|---|
//! | the authenticated tenant, or its API key | none, if this layer is inside the authentication |
//! | the address of the connection | **Behind a proxy, all clients have the address of the proxy.** Clients behind one router share an address. |
//! | `X-Forwarded-For` | The first address is the client's own claim. `http::ForwardedFor` counts from the end, where your proxies write. |
//! | an IPv6 address | One customer has whole networks. [`RateKey::address`] uses the /56, and [`RateKey::network`] any other prefix. |
//!
//! All requests without a key share one set of limits. The layer counts them and logs a warning,
//! because a proxy that sends no address would otherwise look like one busy client.
//!
//! # The table of keys
//! Each key has limits of its own. It stays in the table until its limits are full again, and is
//! dropped as new keys come. If the table has [`keys`](RateConfig::keys) keys:
//!
//! - A new key replaces one that has used little. That key starts with full limits when it comes
//!   back. No key is rejected for the calls of another.
//! - A key that has used more than half of a burst stays, so a flood of new keys does not free it.
//! - If almost all keys have used that much, they stay, and new keys replace each other in a
//!   reserve. It has an eighth of `keys`, and at least 64.
//! - The layer logs a warning, and the status page shows the calls that found the table full.
//!
//! A limit for each key does not bound a flood of new keys. Add a limit for all calls for that.
//!
//! # A limit for several processes
//! [`RateLayer::shared`] keeps the limits in a [`RateStore`], such as that of `mainstay-redis`.
//! Each call asks the store once. A store fails if it misses the [`timeout`](Sharing::timeout).
//!
//! - While the store fails, each process admits its share: the limits divided by the number of
//!   processes. A share admits at least one call, so ten processes admit ten calls of a limit of 5.
//! - Until the store has failed for a second, a call that the share would reject waits for the
//!   store. So a late response rejects no call that is within its limit, also after a quiet time.
//! - Other calls do not wait then, except for one probe at a time. The pause before a probe is four
//!   times as long as the failed request took, and at least 100 ms.
//! - When the store is back, a process reports the calls of its share with its next call of the
//!   same key. Until then, other processes can use these units again.
//! - A store that is late, but responds within a second, is still asked for each call. The request
//!   continues in a background task. If the store rejects a call that the share has admitted, the
//!   process reports that call too. If the store charges a call that the share has rejected, the
//!   next call gets its units. So the rate holds, but one burst can be up to twice as large.
//! - A request without a response within a second, or within a longer timeout, counts as charged.
//!   If a store stalls repeatedly, and for most of the time, less than half of the limit may pass.
//! - A limit keeps its used units also while the processes have different settings. A new period
//!   starts with the usage that the calling process has last seen.
//! - A call waits for the store at most half of the time to its deadline, and then uses the share.
//! - A caller that leaves does not get its units back from the store.
//! - [`RateHandle::remaining`] shows the last response that this process has had for the key.
//! - The limit holds for any number of keys: [`keys`](RateConfig::keys) bounds only the memory of
//!   the process. The store keeps each key until its limits are full again, so limit its memory
//!   too.
//!
//! # A trial
//! [`trial`](RateConfig::trial) turns on a dry run, also known as shadow mode. The layer decides as
//! usual, but rejects no call. It counts each call that it would have rejected, and logs it at
//! level debug. [`guide::limits`](crate::guide::limits) shows a rollout.
//!
//! - A call that passes only because of the dry run costs nothing, as a rejected call does. So the
//!   counts are those of an enforcing layer, and each key keeps its used units when the dry run
//!   ends.
//! - No call waits, and no response gets a [report](RateLayer::report).
//! - A shared limit asks its store in a task, while the call runs. If 2,048 requests to the store
//!   are in flight, the local share decides further calls.
//! - In a dry run, a shared limit has separate keys in the store, so it uses no units of an
//!   enforced limit. When the dry run ends, each process carries over the usage that it last saw
//!   for a key. While only some replicas enforce the limit, the enforced limit covers only their
//!   calls.
//! - The layer's key does not turn on a bulkhead's per-client limit, unless that bulkhead has a
//!   `key_concurrency`. The default of that limit takes effect when you enforce the rate limit. The
//!   dry run counts the bulkhead's rejections in neither case.
//! - A layer cannot enforce one value and try another. To try new numbers for a rate limit that you
//!   rely on, add a second rate limit after it. The second sees only the calls that the first
//!   admits, so it can try only lower numbers.
//! - `trial` together with a `max_wait` is a configuration error.
//!
//! # Rejections
//! | Kind | Executed | When | Details |
//! |---|---|---|---|
//! | [`RateLimited`](crate::Kind::RateLimited) | `No` | a limit is used up, and the call may not wait for its turn, or the queue is full | the exact time until the same call could pass |
//! | [`CostTooHigh`](crate::Kind::CostTooHigh) | `No` | the cost is above a burst, so the call could never pass | |
//! | [`DeadlineExceeded`](crate::Kind::DeadlineExceeded) | `No` | the deadline passed before the inner service was called | the limit and the elapsed time |
//!
//! `http::RespondLayer` turns the first into a 429 with `Retry-After`, `grpc::RespondLayer` into
//! `RESOURCE_EXHAUSTED`. A client with the [`retry`](crate::retry) of this crate then waits for
//! that time, and its breaker does not count the response. With `http::RateLimitFields`, responses
//! also show how much remains.
//!
//! # Defaults
//! | Setting | Default | Range |
//! |---|---|---|
//! | [`limits`](RateConfig::limits) | 1,000 a second | 1 to 4 limits |
//! | [`burst`](Rate::burst) of a limit | its count | at least 1; must refill within ten years |
//! | [`max_wait`](RateConfig::max_wait) | zero: reject at once | any; [`Duration::MAX`](std::time::Duration::MAX) means no limit |
//! | [`queue`](RateConfig::queue) | 10,000 | at least 1; another value needs a `max_wait` |
//! | [`keys`](RateConfig::keys) | 100,000 | any; with 0, all keys share their limits, and a warning is logged |
//! | [`trial`](RateConfig::trial) | `false` | `true` needs a `max_wait` of zero |
//! | [`key`](RateLayer::key) | none: all calls share the limits | |
//! | [`cost`](RateLayer::cost) | one unit | 0 always passes |
//! | [`report`](RateLayer::report) | off | |
//! | [`timeout`](Sharing::timeout) of a shared limit | 50 ms | above zero |
//!
//! # Telemetry
//! | Metric | Meaning |
//! |---|---|
//! | `mainstay_calls_total`, `mainstay_rejections_total` | as for every layer, with `layer="rate"` |
//! | `mainstay_call_duration_seconds` | histogram, only for [a stack's outermost layer or a timed name](crate::telemetry): duration of calls that passed, including their wait |
//! | `mainstay_trial_rejections_total` | calls that a dry run would have rejected, by `kind` |
//! | `mainstay_rate_waiting` | gauge: calls that wait for their turn |
//! | `mainstay_rate_local_total` | calls of a shared limit that were decided without the store, because it failed or was late |
//! | `mainstay_keys_without_room_total` | calls whose key found the table full |
//! | `mainstay_rate_without_key_total` | calls without a key, in a layer that has a [`key`](RateLayer::key) |
//!
//! # In a stack
//! Place it on a server
//!
//! - inside CORS. Otherwise preflight requests cost units, and browsers cannot read a rejection.
//! - inside the authentication, if the key is the client's identity.
//! - outside the bulkhead, so that a client above its limit takes no permit.

mod bucket;
mod buckets;
mod config;
mod dry_run;
mod explanation;
mod future;
mod health;
mod key;
mod layer;
mod ledger;
mod policy;
#[cfg(all(test, not(mainstay_loom)))]
mod policy_tests;
#[cfg(feature = "http")]
mod protocols;
mod remote;
mod report;
mod service;
mod store;
mod table;

pub use crate::value::Rate;
pub use config::RateConfig;
pub use future::ResponseFuture;
pub(crate) use key::IPV6_PREFIX;
pub use key::{Cost, FindKey, OneUnit, RateKey, Unkeyed};
pub use layer::{RateHandle, RateLayer, RateSnapshot};
pub use policy::Remaining;
pub use report::{NoReport, RateExceeded, Report};
pub use service::RateLimit;
pub use store::{Meter, RateStore, Sharing};
