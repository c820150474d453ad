//! Calls reqwest's client with requests of the `http` crate.

use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use ::reqwest::{Body, Client, Error, ResponseBuilderExt};
use http::header::{IF_MODIFIED_SINCE, IF_NONE_MATCH};
use http::{Extensions, Request, Response, StatusCode};
use pin_project::pin_project;
use tower::{BoxError, Service};

use crate::guess::reqwest::{BodyMark, mark_body};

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
        let is_fetch = is_fetch(request.extensions());
        let mut request = ::reqwest::Request::try_from(request);
        let not_safe = request.as_mut().ok().filter(|it| !it.method().is_safe());
        let write = not_safe.map(|request| (request.url().clone(), mark_body(request)));
        let fetch = request.as_ref().ok().filter(|_| is_fetch);
        ReqwestFuture {
            write,
            fetch: fetch.map(|request| (self.client.clone(), Spare::of(request))),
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
    /// The URL and the body's mark of a request that is not safe, to recognise a redirect.
    write: Option<(::reqwest::Url, Option<BodyMark>)>,
    /// Only for the fetch of a cache.
    fetch: Option<(Client, Spare)>,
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
        let mut this = self.project();
        // Read before the poll, because the last poll drops the body in any case.
        let is_dropped = matches!(&*this.write, Some((_, Some(mark))) if !mark.is_held());
        let mut response = loop {
            let mut response = match this.state.as_mut().project() {
                StateProjection::Called(call) => ready!(call.poll(cx)),
                StateProjection::Wrong(wrong) => Err(wrong.take().expect("polled after ready")),
            }?;
            let Some((mut client, spare)) = this.fetch.take() else {
                break response;
            };
            match spare.needed_after(&mut response) {
                Some(request) => this.state.set(State::Called(client.call(request))),
                None => break response,
            }
        };
        if is_dropped || matches!(&*this.write, Some((url, _)) if url != response.url()) {
            response.extensions_mut().insert(super::Redirected);
        }
        Poll::Ready(Ok(with_url(response)))
    }
}

/// Converts a response. reqwest's own conversion drops the URL.
pub(crate) fn with_url(response: ::reqwest::Response) -> Response<Body> {
    let url = response.url().clone();
    at_url(response, url)
}

/// Converts a response, and gives it this URL.
pub(crate) fn at_url(response: ::reqwest::Response, url: ::reqwest::Url) -> Response<Body> {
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

/// Returns true for the request of a cache's fetch, which belongs to no caller.
#[cfg(feature = "cache")]
pub(crate) fn is_fetch(extensions: &Extensions) -> bool {
    extensions.get::<super::Detached>().is_some()
}

#[cfg(not(feature = "cache"))]
pub(crate) const fn is_fetch(_: &Extensions) -> bool {
    false
}

/// Marks the response to a cache's fetch that came from the request's own URL.
#[derive(Clone, Copy)]
pub(super) struct Direct;

/// A copy of a cache's fetch, without its conditions.
///
/// reqwest also sends the conditions to the target of a redirect. A 304 from there confirms nothing
/// that is stored, and has no body for the caller.
#[derive(Debug)]
pub(crate) struct Spare(Box<::reqwest::Request>);

impl Spare {
    pub(crate) fn of(fetch: &::reqwest::Request) -> Self {
        let mut copy = ::reqwest::Request::new(fetch.method().clone(), fetch.url().clone());
        *copy.version_mut() = fetch.version();
        copy.headers_mut().clone_from(fetch.headers());
        for name in [IF_NONE_MATCH, IF_MODIFIED_SINCE] {
            copy.headers_mut().remove(name);
        }
        Self(Box::new(copy))
    }

    /// Returns the copy if it must be sent. Marks a response that is [`Direct`].
    pub(crate) fn needed_after(
        self,
        response: &mut ::reqwest::Response,
    ) -> Option<::reqwest::Request> {
        if response.url() == self.0.url() {
            response.extensions_mut().insert(Direct);
            return None;
        }
        (response.status() == StatusCode::NOT_MODIFIED).then_some(*self.0)
    }
}
