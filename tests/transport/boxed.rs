//! Errors in a `BoxError`, and custom error types.

use std::fmt;

use http::{Request, Response};
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::TokioExecutor;
use mainstay::{Rejection, StackError, error};
use tower::limit::ConcurrencyLimit;
use tower::load_shed::LoadShed;
use tower::{BoxError, Layer, Service, ServiceExt};

use crate::fixtures::{FAILED, NOT_SENT, NOT_SENT_UNCOUNTED, Upload, call, post};
use crate::server::refusing;

fn client()
-> impl Service<Request<Upload>, Response = Response<()>, Error = legacy::Error, Future: Send> + Clone
{
    let client = Client::builder(TokioExecutor::new()).build_http();
    client.map_response(|response: Response<_>| response.map(|_| ()))
}

#[tokio::test]
async fn boxed_client_error_is_classified() {
    let boxed = client().map_err(BoxError::from);
    assert_eq!(call(boxed.clone(), post(&refusing())).await, NOT_SENT);
    let wrapped = error::layer().layer(boxed);
    assert_eq!(call(wrapped, post(&refusing())).await, NOT_SENT);
}

#[tokio::test(start_paused = true)]
async fn shed_call_is_retried_and_not_counted() {
    let busy = LoadShed::new(ConcurrencyLimit::new(client(), 0));
    let wrapped = error::layer().layer(busy.clone());
    assert_eq!(call(busy, post("/")).await, NOT_SENT_UNCOUNTED);
    assert_eq!(call(wrapped, post("/")).await, NOT_SENT_UNCOUNTED);
}

/// The error of a service that charged a card before it failed to reach its mail server.
#[derive(Debug)]
struct MailFailed(legacy::Error);

impl fmt::Display for MailFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("charged, but no receipt was sent")
    }
}

impl std::error::Error for MailFailed {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.0)
    }
}

#[tokio::test]
async fn refused_connection_inside_another_error_proves_nothing() {
    let service = client().map_err(|error| BoxError::from(MailFailed(error)));
    assert_eq!(call(service, post(&refusing())).await, FAILED);
}

/// A custom error type, as a user would write it.
#[derive(Debug)]
enum PaymentError {
    Client(legacy::Error),
    Rejected(Rejection),
}

impl From<Rejection> for PaymentError {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl StackError for PaymentError {
    fn rejection(&self) -> Option<&Rejection> {
        match self {
            Self::Rejected(rejection) => Some(rejection),
            Self::Client(_) => None,
        }
    }

    fn service_error(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Client(error) => Some(error),
            Self::Rejected(_) => None,
        }
    }
}

#[tokio::test]
async fn custom_error_can_expose_client_error() {
    let service = client().map_err(PaymentError::Client);
    assert_eq!(call(service, post(&refusing())).await, NOT_SENT);
}
