//! Converts the errors of the layers into those of reqwest, and back.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http_body::{Frame, SizeHint};
use pin_project::pin_project;
use tower::BoxError;

use crate::error::{Kind, Rejection, StackError as _};
use crate::guess;
use crate::transport::{AfterRedirect, Unsent};

/// Returns reqwest's own error, or else the error as it is.
fn downcast(error: BoxError) -> Result<reqwest::Error, BoxError> {
    match error.downcast::<Unsent>() {
        Ok(unsent) => Ok(unsent.0),
        Err(other) => match other.downcast::<AfterRedirect>() {
            Ok(redirected) => Ok(redirected.0),
            Err(other) => other.downcast().map(|own| *own),
        },
    }
}

/// Returns the rejection in the error of a later middleware, such as a second stack.
#[cfg(feature = "reqwest-middleware")]
pub(super) fn rejection_of_middleware(error: &mut BoxError) -> Option<&mut Rejection> {
    match error.downcast_mut()? {
        reqwest_middleware::Error::Middleware(error) => error.downcast_mut(),
        reqwest_middleware::Error::Reqwest(_) => None,
    }
}

#[cfg(not(feature = "reqwest-middleware"))]
pub(super) const fn rejection_of_middleware(_: &mut BoxError) -> Option<&mut Rejection> {
    None
}

/// Returns reqwest's own error. The error of a user's layer becomes the source of a new one.
pub(super) fn to_reqwest_error(error: BoxError) -> reqwest::Error {
    downcast(error).unwrap_or_else(guess::reqwest::error_with_source)
}

/// Adds a source to a body's timeout error, so that reqwest's `is_timeout` returns true.
#[pin_project]
pub(super) struct ShowsTimeouts<B> {
    #[pin]
    pub(super) body: B,
}

impl<B: http_body::Body<Error: Into<BoxError>>> http_body::Body for ShowsTimeouts<B> {
    type Data = B::Data;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, BoxError>>> {
        self.project().body.poll_frame(cx).map_err(|error| {
            let error: BoxError = error.into();
            match error.rejection() {
                Some(late) if matches!(late.kind(), Kind::Timeout | Kind::DeadlineExceeded) => {
                    let source = io::Error::from(io::ErrorKind::TimedOut);
                    late.clone().with_source(Arc::new(source)).into()
                }
                _ => error,
            }
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
