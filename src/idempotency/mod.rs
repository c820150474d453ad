//! Runs a request once, and answers duplicates with the stored result of the first request.
//!
//! Use it on a server, in front of work that must not happen twice and cannot be undone: a charge,
//! an order, an email. A client that gets no response cannot tell whether the request or the
//! response was lost. With an idempotency key it can retry safely.
//!
//! Do **not** use it for requests that are idempotent anyway, or instead of a transaction. If the
//! process dies between the effect and its record, the outcome of that execution is unknown. If all
//! effects are rows of one PostgreSQL database, the crate `mainstay-postgres` commits the key with
//! them.
//!
//! An HTTP server, with one key space for each authenticated account:
//!
//! ```
//! # use axum::{Router, body::Body, routing::post};
//! # use http::Request;
//! # use mainstay::{error, http::RespondLayer};
//! # use mainstay::idempotency::{IdempotencyLayer, MemoryStore, MemoryStoreConfig};
//! # use std::time::Duration;
//! # use tower::ServiceBuilder;
//! # #[derive(Clone)]
//! # struct Account(&'static str);
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let store = MemoryStore::new(MemoryStoreConfig::default())?;
//! let retention = Duration::from_secs(24 * 60 * 60);
//! let once = IdempotencyLayer::http("payments", retention, store)?
//!     .scope(|request: &Request<Body>| request.extensions().get().map(|Account(id)| *id));
//! let app: Router = Router::new().route("/charges", post(|| async { "charged" })).layer(
//!     ServiceBuilder::new().layer(RespondLayer::new()).layer(once).layer(error::layer()),
//! );
//! # let _ = app;
//! # Ok(())
//! # }
//! ```
//!
//! The same for any tower service, with the rejections that a caller gets:
//!
//! ```
//! use mainstay::idempotency::{
//!     ByMessageId, DoneOnly, Fingerprint, Hasher, IdempotencyConfig, IdempotencyLayer,
//!     MemoryStore, MemoryStoreConfig,
//! };
//! use mainstay::{Executed, Kind, StackError, error};
//! use tower::{BoxError, Service, ServiceBuilder, ServiceExt};
//!
//! #[derive(Clone)]
//! struct Charge {
//!     account: &'static str,
//!     key: &'static str,
//!     cents: u32,
//! }
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), BoxError> {
//! let keys = ByMessageId::new(|charge: &Charge| Some(charge.key));
//! let keys = keys.fingerprint_by(|charge: &Charge| {
//!     Fingerprint::hashed(Hasher::new("charge").part(&charge.cents.to_be_bytes()))
//! });
//! let store = MemoryStore::new(MemoryStoreConfig::default())?;
//! let once = IdempotencyLayer::new(
//!     "charges",
//!     IdempotencyConfig::at_most_once(),
//!     keys,
//!     DoneOnly::new().response(|| "charged"),
//!     store,
//! )?
//! .scope(|charge: &Charge| Some(charge.account)); // two accounts never share a key
//!
//! let mut service = ServiceBuilder::new()
//!     .layer(once)
//!     .layer(error::layer()) // separates errors of the handler from rejections by layers
//!     .service_fn(|charge: Charge| async move {
//!         println!("charging {} cents", charge.cents);
//!         match charge.key {
//!             "order-8" => Err(std::io::Error::other("the receipt was not sent")),
//!             _ => Ok("charged"),
//!         }
//!     });
//!
//! let charge = Charge { account: "acme", key: "order-7", cents: 500 };
//! assert_eq!(service.ready().await?.call(charge.clone()).await?, "charged");
//! assert_eq!(service.ready().await?.call(charge.clone()).await?, "charged"); // replayed, not run
//!
//! // This handler fails after it has charged, so a retry does not run it again.
//! let unsent = Charge { key: "order-8", ..charge };
//! assert!(service.ready().await?.call(unsent.clone()).await.is_err());
//! let error = service.ready().await?.call(unsent).await.unwrap_err();
//! let rejection = error.rejection().expect("the handler ran and failed");
//! assert_eq!((rejection.kind(), rejection.executed()), (Kind::ResultUnavailable, Executed::Yes));
//!
//! let other = Charge { cents: 900, ..charge };
//! let error = service.ready().await?.call(other).await.unwrap_err();
//! let rejection = error.rejection().expect("the key was used for another charge");
//! assert_eq!((rejection.kind(), rejection.executed()), (Kind::KeyReused, Executed::No));
//! # Ok(())
//! # }
//! ```
//!
//! [`DoneOnly`] stores no response. With the feature `idempotency-serde`, `RecordValue` stores any
//! response that serde can write, and `RunOnce` does the same for an async function.
//!
//! See [`http`](crate::http) for a complete HTTP server and its client, and [`ByMessageId`] for
//! consumers of messages.
//!
//! # The states of a key
//! ```text
//!            claim                        finish
//!  absent ──────────▶ pending (owner) ─────────────▶ done (record, or tombstone)
//!    ▲ ▲   release      │  ▲                            │
//!    │ └────────────────┤  │ claim, TakeOver            │ retention ends
//!    │         the lease│  │                            ▼
//!    │         lapses   ▼  │                          absent
//!    └─────────────── lapsed ── claim, Indeterminate ─▶ outcome unknown, until the retention ends
//!     retention ends        ── finish, late ──────────▶ done       or an operator purges the key
//! ```
//! In every state except *absent*, the fingerprint of a request is compared first.
//!
//! Each execution claims its key under a random owner. So every store operation can be retried if
//! its response is lost.
//!
//! - The **lease** is the time for which an execution is assumed to be alive.
//! - The **retention** is the time for which the key is kept.
//!
//! A lapsed lease does not prove that nothing ran. So by default
//! ([`OnLeaseExpired::Indeterminate`]) the request does not run a second time.
//!
//! # How a request runs
//! 1. A [`Prepare`] finds the key, and a [`Scope`] names the tenant. Both are hashed. A request
//!    without a key goes straight to the inner service; it costs two reference counts and no
//!    allocation.
//! 2. The request is read as far as its fingerprint needs, and no longer than until the caller's
//!    deadline. Nothing is claimed before that.
//! 3. The layer claims the key in the store. A duplicate is answered here, even if the inner
//!    service is not ready.
//! 4. The request runs in its own task. The same task renews the lease after every third of it, up
//!    to the ceiling. So a handler that blocks its thread loses its lease.
//! 5. A [`Capture`] decides what to keep ([`Disposition`]). The result is stored **before** the
//!    response is sent. If the store fails, the layer retries in the background.
//!
//! If the handler panics or its runtime ends, the outcome is unknown.
//!
//! # What frees a key
//! Only proof that nothing ran, or your declaration:
//!
//! - The handler was never called. Either it was not ready, or a layer in between rejected the
//!   request with [`Executed::No`](crate::Executed). tower's `Overloaded` counts as well.
//! - The handler declares it: with [`Execution::release`], or over HTTP with `Executed::No` in the
//!   extensions of its response.
//! - A limit on a route, in a nested router or around a service of tonic rejects the request, and
//!   its `RespondLayer` declares `frees_key`. A limit outside of this layer needs no declaration.
//!
//! No HTTP status and no gRPC code is proof. A rejection that the handler forwards from one of its
//! own clients is no proof either: it is about another request.
//!
//! **Put `error::layer()` directly above the handler.** It wraps the errors of the handler, so a
//! rejection without the wrapper comes from a layer. The compiler does not ask for it if the
//! handler fails with `BoxError`.
//!
//! Without `error::layer()`, or if a boxed service or a layer of your own hides it, both kinds of
//! rejection look the same. The request may then have run, so the key stays claimed, and one
//! warning is logged. If your handler forwards no rejections, and those layers have no effect, call
//! [`IdempotencyLayer::trust_rejections`]: a rejection then frees the key. A rejection that tower's
//! `buffer` has boxed is never trusted, because a handler's `?` makes the same error.
//!
//! With [`IdempotencyConfig::at_least_once`], an error frees the key too, and so does a 5xx.
//!
//! But if a timeout inside of the layer has stopped the handler, or the body of its response broke
//! off, its work may still take effect. The key then stays in flight until its lease ends.
//!
//! # An outage of the store
//! A claim without a response may have been granted. So the layer rejects the request, and releases
//! the key in the background. It retries the release until the store responds, for as long as the
//! retention. The request can then be sent again.
//!
//! A store that fails gets less work. It gets each claim once instead of twice, and about one
//! release and one pending result a second. A healthy store gets all pending results at once,
//! and up to 8 releases. No release is sent for a claim that
//! [the store knows](Store::may_have_granted) it never got.
//!
//! A claim can also arrive after its release. So the release is sent again after a third of the
//! lease, and at the ceiling. If the request comes back to this process and finds its key blocked,
//! the release is sent at once.
//!
//! While 8192 releases are waiting and the store is failing, the layer sends one claim a second,
//! and rejects the other requests at once. Releases that are waiting when the process ends are
//! lost: [`drain`](IdempotencyHandle::drain) waits for them.
//!
//! # The execution outlives its caller
//! A caller that goes away does not stop the execution. The caller's deadline does not limit it
//! either: calls that the handler makes are not cut short, and the result is there for the retry.
//! Give those calls their own limits.
//!
//! The execution keeps the attempt, the trace and the `tracing` span of its caller. Task-locals are
//! lost, unless [`IdempotencyLayer::carry`] carries them.
//!
//! A handler reads its attempt, and whether its lease was lost, from [`Execution::current`]. After
//! it has lost its lease, a handler should stop before its next effect.
//!
//! # Duplicates in flight
//! By default, a duplicate is rejected while the first request is running, with a hint to retry
//! after one second. A setting makes it wait for the result, for a limited time:
//!
//! ```
//! # use mainstay::idempotency::{Duplicates, IdempotencyConfig};
//! # use std::time::Duration;
//! let config = IdempotencyConfig::at_most_once()
//!     .duplicates(Duplicates::Wait { max: Duration::from_secs(10) });
//! # let _ = config;
//! ```
//!
//! A client whose attempts time out before the handler responds needs one of the two. It either
//! retries a 409 with `Retry-After`, or its next attempt waits here. Allow enough attempts for the
//! slowest handler.
//!
//! The number of waiters is limited. A wait ends after its maximum, or at the caller's deadline if
//! that is earlier. A waiter claims the key again when the store signals a change, or after a
//! random pause. The pause is at most 25 ms at first and grows to 500 ms. So if the first request
//! frees the key, exactly one waiter runs.
//!
//! # Nested layers
//! A layer that is called inside an execution of the same key forwards the request. Otherwise a
//! layer that is mounted twice by mistake would wait for itself. Tasks that a handler spawns are
//! not inside its execution.
//!
//! # Shutdown
//! `shutdown::Shutdown` waits for the executions of all stacks in its registry, and for results
//! that are not stored yet. [`IdempotencyHandle::drain`] does the same for one layer.
//!
//! # Rejections
//! | Kind | Executed | When |
//! |---|---|---|
//! | [`KeyMissing`](crate::Kind::KeyMissing), [`KeyMalformed`](crate::Kind::KeyMalformed), [`ScopeMissing`](crate::Kind::ScopeMissing) | `No` | the request has no valid key, or no tenant |
//! | [`BodyTooLarge`](crate::Kind::BodyTooLarge), [`BodyFailed`](crate::Kind::BodyFailed) | `No` | the request cannot be read; nothing was claimed |
//! | [`KeyReused`](crate::Kind::KeyReused) | `No` | the key was used for another request |
//! | [`InFlight`](crate::Kind::InFlight) | `No` | another request with the key is running; `Yes` if this request ran too and lost its key to the other |
//! | [`TooManyWaiters`](crate::Kind::TooManyWaiters) | `No` | the limit of waiting duplicates is reached |
//! | [`OutcomeUnknown`](crate::Kind::OutcomeUnknown) | `Unknown` | an execution was lost, or the handler returned a rejection that may be about another request; waiting does not help |
//! | [`ResultUnavailable`](crate::Kind::ResultUnavailable) | `Yes` | the request ran, but its response was not kept or cannot be read |
//! | [`StoreUnavailable`](crate::Kind::StoreUnavailable) | `No` | the store does not respond; `Yes` if the request ran and its result could not be stored |
//! | [`StoreFull`](crate::Kind::StoreFull), [`BulkheadFull`](crate::Kind::BulkheadFull), [`ShuttingDown`](crate::Kind::ShuttingDown) | `No` | the store is full, the limit of executions is reached, or the layer is draining |
//! | [`NotReady`](crate::Kind::NotReady), [`DeadlineExceeded`](crate::Kind::DeadlineExceeded) | `No` | the inner service was not ready before the lease was lost; the request was not read, or did not start, before its deadline |
//!
//! `No` means that this call ran nothing. It is safe to retry, because the key prevents a second
//! execution.
//!
//! # Defaults
//! | Setting | Default | Range |
//! |---|---|---|
//! | [`lease`](IdempotencyConfig::lease) | 30 s | from 1 s |
//! | [`ceiling`](IdempotencyConfig::ceiling) | 5 min | from the lease |
//! | [`retention`](IdempotencyConfig::retention) | 24 h | from the ceiling to a hundred years |
//! | [`store_timeout`](IdempotencyConfig::store_timeout) | 1 s, with one retry | above zero, below the lease |
//! | [`on_lapse`](IdempotencyConfig::on_lapse) | `Indeterminate`; `TakeOver` with [`at_least_once`](IdempotencyConfig::at_least_once) | |
//! | [`store_down`](IdempotencyConfig::store_down) | `Refuse`: nothing runs without the store | |
//! | [`strict_finish`](IdempotencyConfig::strict_finish) | off | |
//! | [`duplicates`](IdempotencyConfig::duplicates) | `Refuse`, with a hint to retry after one second | a wait is above zero |
//! | [`waiters_per_key`](IdempotencyConfig::waiters_per_key), [`waiters`](IdempotencyConfig::waiters) | 64, 4096 | 0 rejects all |
//! | [`executions`](IdempotencyConfig::executions) | 4096 | from 1 |
//! | [`enabled`](IdempotencyConfig::enabled) | on; **a layer that is off lets duplicates run again** | |
//! | [`scope`](IdempotencyLayer::scope) | none: call it, or [`single_tenant`](IdempotencyLayer::single_tenant); otherwise the code does not compile | |
//!
//! # Telemetry
//! | Metric | Meaning |
//! |---|---|
//! | `mainstay_calls_total`, `mainstay_rejections_total` | as for every layer, with `layer="idempotency"`; a replay is `ok` |
//! | `mainstay_call_duration_seconds` | as for every layer, if its name is [`timed`](crate::Name::timed) |
//! | `mainstay_idempotency_replays_total` | responses that were replayed from a record |
//! | `mainstay_idempotency_executions_total` | executions by `disposition`: `keep`, `tombstone`, `release`, `unknown` |
//! | `mainstay_idempotency_executing` | gauge: executions that are running, or whose result is not stored yet |
//! | `mainstay_idempotency_waiting` | gauge: duplicates that wait for a result |
//! | `mainstay_idempotency_takeovers_total` | executions that took over from a lost one |
//! | `mainstay_idempotency_superseded_total` | executions whose result the store rejected, because another execution had taken over (the request ran twice), or because their transaction was rolled back |
//! | `mainstay_idempotency_lease_lost_total` | executions that lost their lease, so that another could take over |
//! | `mainstay_idempotency_finish_failed_total` | results that the store did not accept at once |
//! | `mainstay_idempotency_bypassed_total` | requests that ran without a claim, by `reason`: `store_down`, `nested`; `why` is the former name of the label |
//! | `mainstay_idempotency_keys_total` | keys that an [`IdempotencyKeyLayer`] generated, with `layer="idempotency_key"` |
//! | `mainstay_idempotency_store_records` | gauge: keys in a [`MemoryStore`], claimed and done |
//! | `mainstay_idempotency_store_bytes` | gauge: bytes in a [`MemoryStore`], including 576 for each key |
//!
//! Events are emitted when the settings change, when a lease is lost, when an execution is
//! superseded, and when a [`MemoryStore`] is nearly full. Warnings are logged when a key cannot be
//! finished or released, and when the store fails: once for each cause of an outage, with the whole
//! chain of errors. Metrics, events and `Debug` output never contain keys, scopes or bodies.
//!
//! # Anti-patterns
//! - A scope that the client chooses: a client that guesses another's scope sees its results. Use
//!   the identity that the server has authenticated.
//! - Authentication inside this layer: a 401 is stored like any other result, and is replayed after
//!   the login. If authentication must be inside, mark its response with `Executed::No`.
//! - A retention that is shorter than the time for which clients retry, or that clients do not
//!   know.
//! - [`MemoryStore`] behind a load balancer: each replica then runs each request once. The crates
//!   `mainstay-postgres` and `mainstay-redis` have stores for replicas.
//! - [`StoreDown::Run`] and [`OnLeaseExpired::TakeOver`] for work that must not happen twice.
//! - No timeout inside this layer: a handler that hangs loses its key at the ceiling. It still
//!   counts towards [`executions`](IdempotencyConfig::executions) until the process ends, because a
//!   caller that goes away does not stop it.
//!
//! # In a stack
//! Server, outermost first: CORS and compression, because their responses fit one request only;
//! `RespondLayer`; authentication; limits and load shedding; **idempotency**; a leader's layer; a
//! timeout; `error::layer()`; the handler.
//!
//! - A timeout outside this layer responds while the handler continues, so a retry finds the
//!   request in flight.
//! - A retry inside this layer runs under one claim. So the key does not stop it from running the
//!   handler twice: retry only failures without an effect. Such a handler must not call
//!   [`release_key`], which would also free the key after a later attempt has succeeded.
//!
//! Client: put [`IdempotencyKeyLayer`] outside the retries.

mod call;
mod capture;
mod client;
mod config;
#[cfg(feature = "test-util")]
pub mod conformance;
mod execution;
mod future;
mod handle;
mod key;
mod layer;
mod limit;
mod memory;
mod messages;
mod policy;
#[cfg(test)]
mod policy_tests;
mod prepare;
#[cfg(feature = "http")]
mod presets;
#[cfg(feature = "idempotency-serde")]
mod record_value;
mod rejection;
#[cfg(feature = "idempotency-serde")]
mod run_once;
mod scope;
mod service;
mod shared;
mod store;
mod wait;

pub use capture::{Capture, Disposition, OnError, Unreadable};
pub use client::{All, IdempotencyKey, IdempotencyKeyLayer, Which};
pub use config::{Duplicates, IdempotencyConfig, StoreDown};
pub use execution::{Execution, Work, release_key};
pub use future::ResponseFuture;
pub use handle::{AnyStoreHandle, IdempotencyHandle, IdempotencySnapshot};
pub use key::{ClientKey, Fingerprint, Hasher, Owner, StoreKey};
pub use layer::IdempotencyLayer;
pub use memory::{MemorySnapshot, MemoryStore, MemoryStoreConfig};
pub use messages::{Acknowledgement, ByMessageId, Defaulted, DoneOnly, Fingerprinting, IdAlone};
pub use prepare::{Prepare, Unfit};
#[cfg(feature = "idempotency-serde")]
pub use record_value::RecordValue;
#[cfg(feature = "idempotency-serde")]
pub use run_once::{CallKey, RunOnce};
pub use scope::{By, HasScope, Scope, Scoped, SingleTenant, Unscoped};
pub use service::Idempotency;
#[expect(deprecated, reason = "the old name keeps working")]
pub use store::OnLapse;
pub use store::{Claim, Claimed, Fenced, OnLeaseExpired, Store, Stored, Tombstone};
