//! Rejections, and the error type of a stack.
//!
//! A layer that ends a call itself returns a [`Rejection`]: the reason ([`Kind`]), the name of the
//! layer, when to retry, and whether the request can have run ([`Executed`]). The error of the
//! inner service must be able to hold it: that is the bound [`StackError`]. The error type is the
//! same along the whole stack.
//!
//! | Error of your service | What to do |
//! |---|---|
//! | [`tower::BoxError`] | nothing |
//! | any other type `E` | add `error::layer()` as the innermost layer; the error becomes [`Error<E>`] |
//! | your own enum | implement `From<Rejection>` and [`StackError`] |
//!
//! ```
//! use mainstay::{Error, Kind, error, timeout::TimeoutLayer};
//! use std::{convert::Infallible, time::Duration};
//! use tower::{Service, ServiceBuilder, ServiceExt};
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut service = ServiceBuilder::new()
//!     .layer(TimeoutLayer::new("slow", Duration::from_millis(10))?)
//!     .layer(error::layer()) // innermost: makes `Infallible` an `Error<Infallible>`
//!     .service_fn(|request: u32| async move {
//!         tokio::time::sleep(Duration::from_secs(request.into())).await;
//!         Ok::<_, Infallible>(request)
//!     });
//!
//! assert_eq!(service.ready().await?.call(0).await?, 0);
//! match service.ready().await?.call(1).await {
//!     Err(Error::Rejected(rejection)) => assert_eq!(rejection.kind(), Kind::Timeout),
//!     other => panic!("{other:?}"),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! [`guide::troubleshooting`](crate::guide::troubleshooting) explains the compiler's errors.
//!
//! # A stack inside another stack
//! Suppose that your function calls through a stack, and returns the `CallError` with `?`. The
//! function itself runs inside a second stack, or in the relay that delivers the messages of a
//! transactional outbox. These outer layers still recognise some rejections:
//!
//! | The inner call ended with | The outer layers see |
//! |---|---|
//! | a rejection by a circuit breaker, a bulkhead, a rate limit, a quota or a throttle, and no attempt ran | that rejection, so they do not retry the call or count it as a failure |
//! | the timeout of an attempt | that rejection, which they count as a failure |
//! | anything else, such as the inner stack's deadline | an ordinary error |
//!
//! The table also applies if your function returns an `anyhow::Error`, or your own error with the
//! `CallError` as its source. To hide the rejection from the outer layers, convert it to a string.
//! For the outer layers, `executed()` is always `Unknown`, because your function may have had an
//! effect before the inner call.
//!
//! `merge` differs from `?`. If it merges into a `BoxError`, the outer layers get the original
//! rejection, with its original `executed()`. After `merge` into an `anyhow::Error`, or after
//! `into_error`, they see an ordinary error. The exception is an `Error` in a `BoxError`:
//! `retry_if` and `failure_if` read its rejection.
//!
//! So if your service returns another client's error as a `BoxError`, these two methods treat it by
//! its type. `ClientStack` and `FunctionStack` fail with `CallError`.
//!
//! | The other client ended with | As a `mainstay::Error` or a `Rejection` | As a `CallError` |
//! |---|---|---|
//! | a timeout | retried and counted | the same |
//! | an open circuit or a full bulkhead | returned at once, and not counted | the same if no attempt ran. Otherwise your closure decides |
//! | `DeadlineExceeded`, even for its own deadline | returned at once, and not counted. If that client hangs until its deadline, your circuit stays closed | your closure decides |
//!
//! To let the closure decide about all of that client's errors, add `error::layer()`. A retry layer
//! also turns off that client's retries.
//!
//! # tower's layers between mainstay's layers
//! tower's `buffer`, `timeout` and `load_shed` convert the `Error<E>` of the layers inside them
//! into a `BoxError`. A server still responds to a boxed rejection with its HTTP status or gRPC
//! code. After a boxed timeout, the idempotency layer still does not release the request's key. But
//! with the default classifier, a retry layer or a circuit breaker further out sees only an
//! ordinary error.
//!
//! `retry_if` and `failure_if` judge a boxed rejection by its kind, and do not call your closure,
//! as for a `mainstay::Error` in the table above.
//!
//! Put tower's layers outside all of mainstay's layers if you can. Inside all of them works too,
//! unless you use the idempotency layer: keep tower's layers outside that one.

mod boxed;
mod failed;
mod kind;
mod layer;
mod rejection;
mod stack_error;

pub use crate::value::ConfigError;
pub(crate) use boxed::{boxed_rejection, rejection_in_box};
pub(crate) use failed::Failed;
pub(crate) use kind::Class;
pub use kind::Kind;
pub use layer::{ErrorLayer, ErrorService, ResponseFuture, layer};
pub use rejection::{Executed, Rejection};
pub(crate) use stack_error::InnerError;
pub(crate) use stack_error::SOURCE_DEPTH_MAX;
pub use stack_error::{Error, StackError};
