//! Keeps a service working while its dependencies are slow, failing or overloaded.
//!
//! **Start with [`Stack`].** It builds the recommended [tower](https://docs.rs/tower) layers of a client or a server,
//! in the right order. **The [`guide`] is the manual,** and leads [from a problem](guide#by-problem) to its page.
//!
//! | Subject | Pages |
//! |---|---|
//! | Start | [clients](guide::clients), [servers](guide::servers), [gRPC](guide::grpc), [any service](guide::any_service), [Cargo features](guide::features) |
//! | Failing dependencies | [timeout and deadline](guide::timeout), [retry](guide::retry), [circuit breaker](guide::breaker), [bulkhead](guide::bulkhead) |
//! | Several services or replicas | [idempotency keys](guide::idempotency), [trace context](guide::tracing), [leader locks](guide::coordination) |
//! | Production | [metrics and settings](guide::operations), [health and shutdown](guide::status), [testing](guide::testing), [stability](guide::stability) |
//!
//! # Three programs
//! The crate is not published yet. Add it by its path, or [pin a commit](guide::stability#pin-a-commit):
//!
//! ```toml
//! [dependencies]
//! mainstay = { path = "../mainstay", features = ["reqwest"] }
//! axum = "0.8"
//! reqwest = "0.13"
//! tokio = { version = "1", features = ["macros", "net", "rt-multi-thread"] }
//! ```
//!
//! A call of **reqwest**, with a timeout, retries and a circuit breaker:
//!
//! ```no_run
//! use mainstay::stack::{ClientStack, SendWith, Stack};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let orders: ClientStack = Stack::client("orders").build()?.into();
//!     let request = reqwest::Client::new().get("http://127.0.0.1:3000/orders");
//!     let response = request.send_with(&orders).await?;
//!     println!("{}", response.error_for_status()?.text().await?);
//!     Ok(())
//! }
//! ```
//!
//! The same for **any async function** that is safe to run twice:
//!
//! ```no_run
//! use mainstay::stack::{FunctionStack, Stack};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let orders: FunctionStack = Stack::plain_client("orders").build()?.into();
//!     let stream = orders.run(|| tokio::net::TcpStream::connect("127.0.0.1:3000")).await?;
//!     println!("connected to {}", stream.peer_addr()?);
//!     Ok(())
//! }
//! ```
//!
//! The **axum server** that both call. It rejects excess load, and ends slow requests:
//!
//! ```no_run
//! use axum::{Router, routing::get};
//! use mainstay::stack::Stack;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let stack = Stack::server("orders").build()?;
//!     let app = Router::new().route("/orders", get(async || "no orders")).layer(stack);
//!     Ok(axum::serve(tokio::net::TcpListener::bind("127.0.0.1:3000").await?, app).await?)
//! }
//! ```
//!
//! Build a stack once for each dependency, and keep it: it holds the circuit. Settings go before
//! `build`, as in `.timeout(Duration::from_secs(2)).retry(4)`. The timeout is for each attempt, and
//! the 4 attempts include the first. The module [`stack`] has all settings and presets.
//!
//! # A leader lock
//! With the feature `coordination`, one node at a time is the leader.
//! [Leader locks](guide::coordination) has the programs, and says which lock to choose.
//!
//! # Limits
//! - By default, [retries](guide::retry) are limited by a budget. A POST is retried only if it did
//!   not run, or if it has an [idempotency key](guide::idempotency).
//! - The default client fails fast in an outage. A loop over many items takes
//!   [`Preset::Batch`](guide::retry#jobs), whose calls wait.
//! - Circuits, budgets and the `MemoryStore` for idempotency keys belong to one process. To share
//!   keys, replicas need [PostgreSQL or Redis](guide#companion-crates).
//!
//! # Single layers
//!
//! | Module | What it does |
//! |---|---|
//! | [`timeout`] | ends a call after a limit, or at the caller's deadline |
//! | [`retry`] | retries transient failures, within a budget and the deadline |
//! | [`breaker`] | stops calls to a dependency that keeps failing, and probes it until it works again |
//! | [`bulkhead`] | limits concurrent calls to a fixed or an adaptive number, with an optional queue |
//! | [`rate`] | limits the rate of calls, for each client |
//! | [`quota`] | keeps a client within the limits of a service, in requests and tokens |
//! | [`hedge`] | sends a second request if the first one is unusually slow |
//! | [`throttle`] | rejects a share of the calls to an overloaded service |
//! | [`balance`] | spreads calls over replicas, regions or providers, and ejects those that fail |
//! | [`fallback`] | responds with a value or a second service while a service is down |
//! | [`switch`] | turns a feature off, for all users or for a share of them |
//! | [`chaos`] | injects faults into a share of the calls; feature `chaos` |
//! | [`trace`] | propagates the W3C trace context |
//! | [`deadline`] | propagates the remaining time |
//! | [`cache`] | stores results, shares equal calls, and returns stale results in an outage; feature `cache` |
//! | [`idempotency`] | runs a request once and replays its response to duplicates; feature `idempotency` |
//! | [`coordination`] | leader locks with fencing tokens; feature `coordination` |
//! | [`http`] | statuses, methods, `Retry-After` and bodies for all layers; responses for rejections |
//! | [`grpc`] | the same for gRPC; feature `grpc` |
//! | [`transport`] | classifies the errors of HTTP clients: never sent, caller's mistake, or failure |
//! | [`error`], [`classify`], [`context`], [`budget`], [`replay`], [`telemetry`] | shared by all layers |
//! | [`status`] | health checks and a status page for axum; feature `status` |
//! | [`shutdown`] | stops servers, keyed handlers and workers in order, on SIGTERM; feature `shutdown` |
//! | [`test_util`] | a test kit for your own layers; feature `test-util` |
//!
//! ```
//! use mainstay::breaker::{BreakerConfig, BreakerLayer};
//! use mainstay::retry::{RetryConfig, RetryLayer};
//! use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
//! use mainstay::{Attempt, Kind, StackError};
//! use tower::{BoxError, Service, ServiceBuilder, ServiceExt};
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), BoxError> {
//! let mut service = ServiceBuilder::new()
//!     .layer(RetryLayer::new("stock", RetryConfig::default())?)
//!     .layer(BreakerLayer::new("stock", BreakerConfig::default())?)
//!     .layer(TimeoutLayer::new("stock", TimeoutConfig::default())?)
//!     .service_fn(|answers: bool| async move {
//!         match Attempt::current() {
//!             Some(attempt) if attempt.number() == 1 => Err(BoxError::from("connection reset")),
//!             _ if answers => Ok("in stock"),
//!             _ => std::future::pending().await,
//!         }
//!     });
//!
//! assert_eq!(service.ready().await?.call(true).await?, "in stock"); // by a retry
//!
//! let error = service.ready().await?.call(false).await.unwrap_err();
//! let rejection = error.rejection().expect("the last attempt timed out");
//! assert_eq!(rejection.kind(), Kind::Timeout);
//! # Ok(())
//! # }
//! ```
//!
//! [Any service](guide::any_service) puts six layers around a service with its own request,
//! response and error.
//!
//! # How layers fit together
//! - **Order for a client**, outermost first: retry, bulkhead, breaker, timeout,
//!   [`error::layer()`]. For a server: `http::RespondLayer`, bulkhead, timeout, [`error::layer()`].
//!   [Clients](guide::clients#the-order) and [servers](guide::servers#the-order) give the reasons.
//! - **One layer value for each dependency.** All services made from it share its state. Clone the
//!   service for each call.
//! - **One error type along the stack.** It must be able to hold a [`Rejection`]: see
//!   [`StackError`].
//! - **An off switch.** With `enabled(false)` in the settings of a layer, calls pass through it. It
//!   can be turned on again while in use. An idempotency or leader layer that is off protects
//!   nothing. A fencing layer has no switch.
//!
//! # Runtime
//! Make calls inside a tokio runtime with time enabled, such as that of `#[tokio::main]`. Elsewhere
//! a call works until a layer has to wait, and then panics with the name of that layer. Under
//! another executor, hold the guard of `Runtime::enter` on each
//! thread that polls calls.
//!
//! [`Stack`]: stack::Stack
// A module that is turned off has no page, so its link leads to the list of features.
#![cfg_attr(not(feature = "chaos"), doc = "[`chaos`]: guide::features")]
#![cfg_attr(not(feature = "cache"), doc = "[`cache`]: guide::features")]
#![cfg_attr(not(feature = "idempotency"), doc = "[`idempotency`]: guide::features")]
#![cfg_attr(
    not(feature = "coordination"),
    doc = "[`coordination`]: guide::features"
)]
#![cfg_attr(not(feature = "grpc"), doc = "[`grpc`]: guide::features")]
#![cfg_attr(not(feature = "status"), doc = "[`status`]: guide::features")]
#![cfg_attr(not(feature = "shutdown"), doc = "[`shutdown`]: guide::features")]
#![cfg_attr(not(feature = "test-util"), doc = "[`test_util`]: guide::features")]
#![cfg_attr(docsrs, feature(doc_cfg))]
// With few features, parts of the core modules are unused. With all of them, unused code is an
// error.
#![cfg_attr(
    not(feature = "full"),
    allow(
        dead_code,
        unused_imports,
        unused_macros,
        reason = "a part of the whole"
    )
)]
#![warn(
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::indexing_slicing
)]
#![warn(clippy::panic, clippy::string_slice, clippy::unwrap_used)]
#![cfg_attr(
    test,
    allow(
        clippy::arithmetic_side_effects,
        clippy::expect_used,
        clippy::indexing_slicing,
        clippy::panic,
        clippy::unwrap_used,
        reason = "a test may panic"
    )
)]

mod accessors;
pub mod budget;
pub mod classify;
pub mod context;
pub mod error;
mod guess;
pub mod guide;
mod layer;
pub mod replay;
mod settings;
mod sync;
pub mod telemetry;
mod time;
pub mod transport;
mod value;
mod verdict;

#[cfg(feature = "balance")]
pub mod balance;
#[cfg(feature = "breaker")]
pub mod breaker;
#[cfg(feature = "bulkhead")]
pub mod bulkhead;
#[cfg(feature = "cache")]
pub mod cache;
#[cfg(feature = "chaos")]
pub mod chaos;
#[cfg(feature = "coordination")]
pub mod coordination;
#[cfg(feature = "deadline")]
pub mod deadline;
#[cfg(feature = "fallback")]
pub mod fallback;
#[cfg(feature = "grpc")]
pub mod grpc;
#[cfg(feature = "hedge")]
pub mod hedge;
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "idempotency")]
pub mod idempotency;
#[cfg(feature = "quota")]
pub mod quota;
#[cfg(feature = "rate")]
pub mod rate;
#[cfg(feature = "retry")]
pub mod retry;
#[cfg(feature = "shutdown")]
pub mod shutdown;
#[cfg(feature = "stack")]
pub mod stack;
#[cfg(feature = "status")]
pub mod status;
#[cfg(feature = "switch")]
pub mod switch;
#[cfg(feature = "test-util")]
pub mod test_util;
#[cfg(feature = "throttle")]
pub mod throttle;
#[cfg(feature = "timeout")]
pub mod timeout;
#[cfg(feature = "trace")]
pub mod trace;

pub use classify::{Classify, Failure, Outcome, Pushback};
pub use context::{Attempt, Deadline, Degraded, Priority};
pub use error::{ConfigError, Error, Executed, Kind, Rejection, StackError};
pub use value::{Name, Rate, Ratio, Rng};

/// The programs of the README, as tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
