//! Converts a request between reqwest's type and that of the layers.

use std::any::Any;
use std::borrow::Borrow;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderMap};
use http_body::{Body as _, Frame};
use reqwest::{Body, Client, Response, Url};
use tower::BoxError;

use crate::guess;
use crate::http::{ReplayBody, UploadBody};

use super::redirect_check::RedirectCheck;

use super::call::Sent;

/// The request that the layers get.
pub(super) type Request = http::Request<ReplayBody<Body>>;

/// The maximum size of a streamed body that is recorded for retries, in bytes.
const STREAM_MAX: usize = 64 << 10;

/// The same maximum for a multipart body of a known length. reqwest streams it even if it is in
/// memory.
const MULTIPART_MAX: usize = 64 << 20;

/// The largest in-memory body that `while_uploading` sends as one chunk, in bytes. A connection's
/// buffers take about as much at once, so smaller chunks would not show any progress.
const WHOLE_UPLOAD_MAX: usize = 256 << 10;

/// Converts the caller's request, so that the layers can copy it.
pub(super) fn to_http(request: reqwest::Request) -> reqwest::Result<Request> {
    let request = http::Request::<Body>::try_from(request)?;
    if request.body().as_bytes().is_some() {
        return Ok(request.map(|body| ReplayBody::in_memory(into_bytes(body))));
    }
    let cap = recording_max(request.headers());
    Ok(ReplayBody::record(request, cap))
}

fn recording_max(headers: &HeaderMap) -> usize {
    let is_multipart = headers
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"multipart/"));
    if is_multipart && headers.contains_key(CONTENT_LENGTH) {
        MULTIPART_MAX
    } else {
        STREAM_MAX
    }
}

/// Returns the bytes of a body in memory. They are its only frame, so this needs no copy.
fn into_bytes(mut body: Body) -> Bytes {
    let length = body.as_bytes().map_or(0, <[u8]>::len);
    if length == 0 {
        return Bytes::new();
    }
    match poll_now(&mut body).and_then(|frame| frame.ok()?.into_data().ok()) {
        Some(bytes) if bytes.len() == length => bytes,
        first => {
            let rest = body.as_bytes().unwrap_or_default();
            [&first.unwrap_or_default(), rest].concat().into()
        }
    }
}

fn poll_now(body: &mut Body) -> Option<reqwest::Result<Frame<Bytes>>> {
    match Pin::new(body).poll_frame(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(frame) => frame,
        Poll::Pending => None,
    }
}

/// The source of an attempt's URL.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Target {
    /// The attempt's own URI, which a layer may have changed.
    Uri,
    /// The URL of the caller's request.
    OriginalUrl,
}

/// The parts of the caller's request that are slow to get back from an `http::Request`.
pub(super) struct Original {
    pub(super) url: Url,
    pub(super) timeout: Option<Duration>,
    /// True if a later middleware can read the extensions of an attempt. A client reads none but
    /// the timeout.
    pub(super) keeps_extensions: bool,
}

impl Original {
    pub(super) fn for_client(request: &reqwest::Request) -> Self {
        let mut url = request.url().clone();
        // The URL of a response has no fragment, and a different URL counts as a redirect.
        url.set_fragment(None);
        Self {
            url,
            timeout: request.timeout().copied(),
            keeps_extensions: false,
        }
    }

    #[cfg(feature = "reqwest-middleware")]
    pub(super) fn for_chain(request: &reqwest::Request) -> Self {
        Self {
            keeps_extensions: true,
            ..Self::for_client(request)
        }
    }

    /// Converts the method, URL and headers of an attempt. reqwest's conversion prints and parses
    /// the URL, which takes 7,600 instructions (`benches/server`, table `reqwest`).
    fn restore(
        &self,
        parts: http::request::Parts,
        target: Target,
    ) -> reqwest::Result<reqwest::Request> {
        let convert = |parts| reqwest::Request::try_from(http::Request::from_parts(parts, ""));
        if target == Target::Uri && !is_same_url(&parts.uri, self.url.as_str()) {
            return convert(parts);
        }
        if self.keeps_extensions {
            return guess::reqwest::request_at(parts, &self.url);
        }
        let mut request = reqwest::Request::new(parts.method, self.url.clone());
        *request.headers_mut() = parts.headers;
        *request.version_mut() = parts.version;
        if self.timeout.is_some() {
            *request.timeout_mut() = self.timeout;
        }
        Ok(request)
    }
}

/// Returns `uri == url`. It tries an exact match first, because the comparison of `http` takes 430
/// instructions for a short URL (`benches/server`, table `reqwest`).
fn is_same_url(uri: &http::Uri, url: &str) -> bool {
    let is_exact = || {
        let rest = url.strip_prefix(uri.scheme_str()?)?.strip_prefix("://")?;
        let rest = rest.strip_prefix(uri.authority()?.as_str())?;
        Some(rest == uri.path_and_query()?.as_str())
    };
    is_exact() == Some(true) || uri == url
}

/// Returns the bytes of a body that is in memory.
fn bytes_in_memory(body: &dyn Any) -> Option<&Bytes> {
    if let Some(body) = body.downcast_ref::<ReplayBody<Body>>() {
        return body.bytes();
    }
    let upload: &UploadBody<ReplayBody<Body>> = body.downcast_ref()?;
    let bytes = upload.original()?.bytes()?;
    (bytes.len() <= WHOLE_UPLOAD_MAX).then_some(bytes)
}

/// A request that is ready to be sent.
pub(super) struct Outgoing {
    pub(super) request: reqwest::Request,
    /// `None` if this is the second request of one attempt, which only a cache's fetch can send.
    pub(super) redirect_check: Option<RedirectCheck>,
}

impl Outgoing {
    /// Converts the request of one attempt. An in-memory body is not turned into a stream: reqwest
    /// follows a 307 only with such a body, and a middleware that signs requests reads it.
    pub(super) fn new<B>(
        request: http::Request<B>,
        original: &Original,
        target: Target,
    ) -> reqwest::Result<Self>
    where
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + Sync + 'static,
    {
        let (parts, body) = request.into_parts();
        let mut redirect_check = RedirectCheck::default();
        let body: Option<Body> = match bytes_in_memory(&body) {
            Some(bytes) if bytes.is_empty() && parts.method.is_safe() => None,
            Some(bytes) => Some(Bytes::from_owner(redirect_check.track_drop(bytes.clone())).into()),
            None => Some(Body::wrap(redirect_check.track_drop(body))),
        };
        let mut request = original.restore(parts, target)?;
        *request.body_mut() = body;
        redirect_check.record_request(&request);
        Ok(Self {
            request,
            redirect_check: Some(redirect_check),
        })
    }

    /// Returns a future that sends the request with `client` when it is first polled.
    pub(super) fn send_by<'a>(self, client: impl Borrow<Client> + Send + 'a) -> Sent<'a> {
        self.send(move |request| {
            let response = client.borrow().execute(request);
            async { Ok(response.await?) }
        })
    }

    /// Returns a future that sends the request with `send` when it is first polled.
    pub(super) fn send<'a, F>(
        mut self,
        send: impl FnOnce(reqwest::Request) -> F + Send + 'a,
    ) -> Sent<'a>
    where
        F: Future<Output = Result<Response, BoxError>> + Send + 'a,
    {
        Box::pin(async move {
            let attempt = pin!(send(self.request));
            match &mut self.redirect_check {
                Some(redirect_check) => redirect_check.watch(attempt).await,
                None => attempt.await,
            }
        })
    }
}
