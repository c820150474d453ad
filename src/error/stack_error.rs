//! The bound on the error type of a stack, and an error type that meets it.

use std::error::Error as StdError;
use std::fmt;
use std::iter::successors;

use tower::BoxError;

use super::{Rejection, boxed};

/// An error type that can hold a [`Rejection`].
///
/// [`tower::BoxError`] implements it, and so does [`Error<E>`], into which
/// [`layer()`](super::layer()) wraps any other error. To implement it for your own enum:
///
/// ```
/// use mainstay::{Rejection, StackError};
///
/// enum PaymentError {
///     Declined,
///     Rejected(Rejection),
/// }
///
/// impl From<Rejection> for PaymentError {
///     fn from(rejection: Rejection) -> Self {
///         Self::Rejected(rejection)
///     }
/// }
///
/// impl StackError for PaymentError {
///     fn rejection(&self) -> Option<&Rejection> {
///         match self {
///             Self::Rejected(rejection) => Some(rejection),
///             Self::Declined => None,
///         }
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot hold the rejections of mainstay's layers",
    label = "the service below fails with `{Self}`, which cannot hold a `mainstay::Rejection`",
    note = "if a `Stack` is inside `route(..)`, remove `route`: write `.layer(stack)`",
    note = "with axum, wrap single layers: write `.layer(mainstay::http::route(layers))`, for one layer or a tuple. Create each with `::http`, as in `BreakerLayer::http(..)`: with `::new`, a 500 counts as a success",
    note = "with tonic, write `mainstay::grpc::server(layers).layer(service)` or `mainstay::grpc::channel(layers).layer(channel)`; both need the feature `tonic`. Create each layer with `::grpc`: `::new` ignores gRPC statuses",
    note = "a retry for tonic must list the methods that may run twice: `RetryLayer::grpc(..)?.replay(mainstay::grpc::IdempotentMethods::new([\"/package.Service/Method\"])?)`",
    note = "with poem, add `tower::util::MapErrLayer::new(tower::BoxError::from)` as the innermost layer: `error::layer()` would turn poem's errors, such as a 404, into a 500",
    note = "elsewhere, add `.layer(mainstay::error::layer())` as the innermost layer, directly above the service: it makes the error `mainstay::Error<{Self}>`",
    note = "`tower::BoxError` can hold rejections; for your own error type, implement `From<mainstay::Rejection>` and `mainstay::StackError`"
)]
pub trait StackError: From<Rejection> {
    /// Returns the rejection if a layer of this stack ended the call.
    fn rejection(&self) -> Option<&Rejection>;

    /// Returns the error of the client below the stack, for classifiers that [read
    /// it](crate::transport). Default: `None`; every error then counts as a failure of the service.
    ///
    /// Return only the error of this very call. If it is *connection refused*, the request is sent
    /// again even if a second execution would do harm.
    ///
    /// ```
    /// use mainstay::{Rejection, StackError};
    /// use std::{error, io};
    ///
    /// enum PaymentError {
    ///     Client(io::Error),
    ///     Rejected(Rejection),
    /// }
    /// # impl From<Rejection> for PaymentError {
    /// #     fn from(rejection: Rejection) -> Self {
    /// #         Self::Rejected(rejection)
    /// #     }
    /// # }
    ///
    /// impl StackError for PaymentError {
    ///     fn rejection(&self) -> Option<&Rejection> {
    ///         match self {
    ///             Self::Rejected(rejection) => Some(rejection),
    ///             Self::Client(_) => None,
    ///         }
    ///     }
    ///
    ///     fn service_error(&self) -> Option<&(dyn error::Error + 'static)> {
    ///         match self {
    ///             Self::Client(error) => Some(error),
    ///             Self::Rejected(_) => None,
    ///         }
    ///     }
    /// }
    /// ```
    fn service_error(&self) -> Option<&(dyn StdError + 'static)> {
        None
    }
}

/// The maximum number of sources to search. An error may name itself as its source.
pub(crate) const SOURCE_DEPTH_MAX: usize = 16;

/// Finds a boxed rejection, and the rejection of a `stack::CallError` that `?` has boxed, also
/// through anyhow.
///
/// The second is about another request, which the service made after it may have had an effect. So
/// its [`executed()`](Rejection::executed) is `Unknown`. Other rejections among the sources do not
/// count.
impl StackError for BoxError {
    fn rejection(&self) -> Option<&Rejection> {
        self.downcast_ref().or_else(|| {
            let sources = successors(self.source(), |&error| error.source());
            let rejection: &Rejection = sources
                .take(SOURCE_DEPTH_MAX)
                .find_map(<dyn StdError>::downcast_ref)?;
            rejection.forwarded()
        })
    }

    fn service_error(&self) -> Option<&(dyn StdError + 'static)> {
        match self.rejection() {
            Some(_) => None,
            None => Some(&**self),
        }
    }
}

/// The error of a stack over a service that fails with `E`.
// Exhaustive, because a new way to end a call is a new `Kind`, and not a third variant.
#[derive(Clone, Debug)]
pub enum Error<E> {
    /// A layer ended the call.
    Rejected(Rejection),
    /// The service returned this error.
    Inner(E),
}

impl<E> From<Rejection> for Error<E> {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl<E> StackError for Error<E> {
    fn rejection(&self) -> Option<&Rejection> {
        match self {
            Self::Rejected(rejection) => Some(rejection),
            Self::Inner(_) => None,
        }
    }
}

impl<E> Error<E> {
    /// Returns the service's error, or `None` if a layer ended the call.
    pub fn into_inner(self) -> Option<E> {
        match self {
            Self::Rejected(_) => None,
            Self::Inner(error) => Some(error),
        }
    }

    /// Returns the service's error, or the rejection as an error of the same type. Use it before
    /// `?` if `E` is [`BoxError`] or `anyhow::Error`: `.map_err(Error::merge)?`.
    pub fn merge(self) -> E
    where
        E: From<Rejection>,
    {
        match self {
            Self::Rejected(rejection) => rejection.into(),
            Self::Inner(error) => error,
        }
    }
}

/// Prints the rejection or the inner error, without a text of its own.
impl<E: fmt::Display> fmt::Display for Error<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(rejection) => rejection.fmt(f),
            Self::Inner(error) => error.fmt(f),
        }
    }
}

/// The same as [`std::error::Error`], with a compiler message that names the remedy.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a `std::error::Error`; add `.map_err(|error| error.merge())` to the call, or `.own_error()` to the stack",
    label = "the call needs `.map_err(|error| error.merge())`",
    note = "`merge` is for `anyhow::Error` and boxed errors, and `own_error` for a tower service that fails with `BoxError`",
    note = "the stack of a tonic client takes `.boxed_errors()` instead of `.own_error()`",
    note = "for an error type of your own, implement `std::error::Error`"
)]
pub trait InnerError: StdError {}

#[diagnostic::do_not_recommend]
impl<E: StdError> InnerError for E {}

impl<E: InnerError> StdError for Error<E> {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        let wants_rejection = boxed::take_wants_rejection();
        match self {
            Self::Rejected(rejection) if wants_rejection => Some(rejection),
            Self::Inner(_) if wants_rejection => None,
            Self::Rejected(rejection) => rejection.source(),
            Self::Inner(error) => error.source(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{Executed, Kind};

    fn rejection() -> Rejection {
        Rejection::new(Kind::Timeout, Executed::Unknown, "db".into())
    }

    #[test]
    fn only_rejections_of_this_stack_are_found_in_boxes() {
        let ours: BoxError = rejection().into();
        assert_eq!(ours.rejection().unwrap().kind(), Kind::Timeout);

        let handler_failed: BoxError = Box::new(Error::<fmt::Error>::Rejected(rejection()));
        assert!(
            handler_failed.rejection().is_none(),
            "a stack inside the handler made it"
        );
    }

    #[test]
    fn into_inner_returns_only_the_service_error() {
        assert_eq!(Error::Inner(7).into_inner(), Some(7));
        assert_eq!(Error::<u8>::from(rejection()).into_inner(), None);
    }
}
