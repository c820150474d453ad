//! Calls reqwest's client with requests of the `http` crate.

use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use ::reqwest::{Body, Client, Error, ResponseBuilderExt};
use http::{Request, Response};
use pin_project::pin_project;
use tower::{BoxError, Service};

use super::ReplayBody;

/// A service around reqwest's client, as the innermost service of a stack.
///
/// The body of a request is anything that converts into [`reqwest::Body`](::reqwest::Body), such as
/// `Bytes` or `String`. The URL must be absolute. A response that is converted back into a
/// [`reqwest::Response`](::reqwest::Response) has the URL that answered, after all redirects.
///
/// ```no_run
/// use bytes::Bytes;
/// use mainstay::http::ReqwestService;
/// use mainstay::stack::Stack;
/// use std::time::Duration;
/// use tower::{BoxError, ServiceExt};
///
/// # async fn call() -> Result<(), BoxError> {
/// // Without a connect timeout, one silent address of a host uses up the whole attempt.
/// let client = reqwest::Client::builder().connect_timeout(Duration::from_millis(500));
/// let transport = ReqwestService::new(client.build()?);
/// let stack = Stack::client("payments").timeout(Duration::from_secs(1)).build()?;
/// let payments = stack.service(transport);
///
/// let request = http::Request::get("http://127.0.0.1:8080/payments/7").body(Bytes::new())?;
/// let response = payments.clone().oneshot(request).await?;
/// // For `text`, `json` and the like:
/// let response = reqwest::Response::from(response.map(reqwest::Body::wrap));
/// println!("{}", response.text().await?);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct ReqwestService {
    client: Client,
}

impl ReqwestService {
    /// Creates a service that calls `client`.
    pub const fn new(client: Client) -> Self {
        Self { client }
    }
}

impl From<Client> for ReqwestService {
    fn from(client: Client) -> Self {
        Self::new(client)
    }
}

/// Lets reqwest send the recorded bodies of a [`ReplayBodyLayer`](super::ReplayBodyLayer).
impl<B> From<ReplayBody<B>> for Body
where
    B: http_body::Body + Unpin + Send + Sync + 'static,
    B::Error: Into<BoxError>,
{
    fn from(body: ReplayBody<B>) -> Self {
        Self::wrap(body)
    }
}

impl<B: Into<Body>> Service<Request<B>> for ReqwestService {
    type Response = Response<Body>;
    type Error = Error;
    type Future = ReqwestFuture;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.client.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> ReqwestFuture {
        let request = ::reqwest::Request::try_from(request);
        let not_safe = request.as_ref().ok().filter(|it| !it.method().is_safe());
        ReqwestFuture {
            url: not_safe.map(|request| request.url().clone()),
            state: match request {
                Ok(request) => State::Called(self.client.call(request)),
                Err(wrong) => State::Wrong(Some(wrong)),
            },
        }
    }
}

/// The response of a [`ReqwestService`].
#[pin_project]
#[derive(Debug)]
pub struct ReqwestFuture {
    #[pin]
    state: State,
    /// The URL of a request that is not safe, to recognise a redirect.
    url: Option<::reqwest::Url>,
}

#[pin_project(project = StateProjection)]
#[derive(Debug)]
enum State {
    Called(#[pin] <Client as Service<::reqwest::Request>>::Future),
    /// The request has no valid URL.
    Wrong(Option<Error>),
}

impl Future for ReqwestFuture {
    type Output = Result<Response<Body>, Error>;

    #[expect(
        clippy::expect_used,
        reason = "a future is not polled after it was ready"
    )]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let mut response = match this.state.project() {
            StateProjection::Called(call) => ready!(call.poll(cx)),
            StateProjection::Wrong(wrong) => Err(wrong.take().expect("polled after ready")),
        }?;
        if this.url.as_ref().is_some_and(|url| url != response.url()) {
            response.extensions_mut().insert(super::Redirected);
        }
        Poll::Ready(Ok(with_url(response)))
    }
}

/// Converts a response. reqwest's own conversion drops the URL.
pub(crate) fn with_url(response: ::reqwest::Response) -> Response<Body> {
    let url = response.url().clone();
    let mut response = Response::from(response);
    // Only a builder can store a URL. It borrows the response's map, to allocate no second one.
    let mut builder = Response::builder();
    let mut swap = |builder: &mut http::response::Builder| {
        if let Some(extensions) = builder.extensions_mut() {
            mem::swap(extensions, response.extensions_mut());
        }
    };
    swap(&mut builder);
    swap(&mut builder.url(url));
    response
}
