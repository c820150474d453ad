//! Makes stacks a middleware of reqwest-middleware.

use async_trait::async_trait;
use http::Extensions;
use reqwest::{Request, Response};
use reqwest_middleware::{Error as TheirError, Middleware, Next};
use tower::BoxError;

use crate::error::Error;
use crate::stack::{PerKeyLayer, StackLayer};
use crate::sync::Lock;

use super::HttpStack;
use super::call::{self, Attempts, BoxFuture};

/// Sends each request as [`send_with`](super::SendWith::send_with) does. A middleware that is added
/// later runs for each attempt.
///
/// A rejection is an `Error::Middleware` whose `downcast_ref` returns the
/// [`Rejection`](crate::Rejection). All other errors are unchanged.
#[async_trait]
impl<L: 'static> Middleware for StackLayer<L>
where
    Self: HttpStack,
{
    async fn handle(
        &self,
        request: Request,
        extensions: &mut Extensions,
        next: Next<'_>,
    ) -> Result<Response, TheirError> {
        handle(self, request, extensions, next).await
    }
}

/// The same with a stack for each key.
#[async_trait]
impl<K: 'static, L: 'static> Middleware for PerKeyLayer<K, L>
where
    Self: HttpStack,
{
    async fn handle(
        &self,
        request: Request,
        extensions: &mut Extensions,
        next: Next<'_>,
    ) -> Result<Response, TheirError> {
        handle(self, request, extensions, next).await
    }
}

async fn handle(
    stack: &dyn HttpStack,
    request: Request,
    extensions: &mut Extensions,
    next: Next<'_>,
) -> Result<Response, TheirError> {
    let mut request = call::to_http(request)?;
    // The layers read a deadline or a priority from the request.
    request.extensions_mut().extend(extensions.clone());
    // A hedge runs beside another attempt, so each attempt has a copy and writes it back.
    let extensions = &Lock::new(extensions);
    let send = |request| -> BoxFuture<'_, _> {
        let (next, mut own) = (next.clone(), extensions.lock().clone());
        Box::pin(async move {
            let result = next.run(request, &mut own).await;
            **extensions.lock() = own;
            // The classifier reads reqwest's error only if nothing wraps it.
            result.map_err(|error| match error {
                TheirError::Reqwest(error) => BoxError::from(error),
                other @ TheirError::Middleware(_) => other.into(),
            })
        })
    };
    let attempts = Attempts::new(&send);
    let result = stack.send(attempts.transport(), request).await;
    result.map_err(|error| match error {
        Error::Rejected(rejection) => TheirError::middleware(rejection),
        Error::Inner(error) => match error.downcast() {
            Ok(theirs) => *theirs,
            Err(error) => call::to_reqwest_error(error).into(),
        },
    })
}
