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
