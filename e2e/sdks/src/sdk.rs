//! A stand-in for an SDK without retries. It has its own error type, and its body is not `Clone`.

use std::fmt;

use http::{Request, Response, StatusCode};
use tower::util::BoxCloneService;
use tower::{BoxError, Service, ServiceExt};

pub use kube::client::Body;

pub type Transport = BoxCloneService<Request<Body>, Response<Body>, Error>;

pub struct Client(BoxCloneService<Request<Body>, StatusCode, Error>);

impl Client {
    pub fn new<S, B: 'static>(service: S) -> Self
    where
        S: Service<Request<Body>, Response = Response<B>, Error = Error> + Clone + Send + 'static,
        S::Future: Send,
    {
        let service = service.map_response(|response: Response<B>| response.status());
        Self(BoxCloneService::new(service))
    }

    pub async fn send(&self, request: Request<Body>) -> Result<StatusCode, Error> {
        self.0.clone().oneshot(request).await
    }
}

#[derive(Debug)]
pub enum Error {
    Connection,
    Other(BoxError),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl std::error::Error for Error {}
