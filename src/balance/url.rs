//! Endpoints that are URLs.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::uri::{Authority, Scheme};
use http::{Request, Uri};
use tower::Service;

use crate::error::ConfigError;

use super::Endpoint;

/// The scheme, the host and the path prefix of an endpoint; created by [`Endpoint::url`].
#[derive(Clone, Debug)]
pub struct BaseUrl(Arc<Base>);

#[derive(Debug)]
struct Base {
    scheme: Scheme,
    authority: Authority,
    /// The path prefix, without a slash at its end.
    prefix: String,
}

/// Prints the URL without a slash at its end.
impl fmt::Display for BaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}://{}{}",
            self.0.scheme, self.0.authority, self.0.prefix
        )
    }
}

impl Endpoint<BaseUrl> {
    /// Creates an endpoint from a URL such as `https://eu.example.com:8443/v2`. Its name is the
    /// host with the port.
    ///
    /// A request gets the scheme, the host and the port of this URL, and its path as a prefix. The
    /// headers stay as they are, including `Authorization` and a `Host` that you have set.
    /// A `..` in the path of a request does not leave the prefix.
    ///
    /// # Errors
    /// If `url` is not an `http` or `https` URL, or has a user, a query or a fragment.
    pub fn url(url: impl AsRef<str>) -> Result<Self, ConfigError> {
        let url = url.as_ref();
        let base = Base::parse(url).ok_or_else(|| {
            let allowed = "like `https://host:port/path`, without a user, a query or a fragment";
            ConfigError::new("url", format_args!("{:?}", without_secrets(url)), allowed)
        })?;
        let name = base.authority.as_str().to_ascii_lowercase();
        Ok(Self::new(name, BaseUrl(Arc::new(base))))
    }

    /// Gives the endpoint a client of its own, for a [`Balance`](super::Balance).
    pub fn via<S>(self, client: S) -> Endpoint<Via<S>> {
        Endpoint {
            listing: self.listing,
            service: Via::new(self.service, client),
        }
    }
}

impl Base {
    fn parse(url: &str) -> Option<Self> {
        let uri = url.parse::<Uri>().ok()?;
        let (scheme, authority) = (uri.scheme()?, uri.authority()?);
        let has_port = authority.as_str() != authority.host();
        let is_valid = [Scheme::HTTP, Scheme::HTTPS].contains(scheme)
            && !authority.host().is_empty()
            && !authority.as_str().contains('@')
            && (!has_port || authority.port_u16().is_some_and(|port| port > 0))
            && !url.contains(['?', '#']);
        is_valid.then(|| Self {
            scheme: scheme.clone(),
            authority: authority.clone(),
            prefix: uri.path().trim_end_matches('/').to_owned(),
        })
    }

    /// Appends the path and query of `uri` to this base. Returns `None` if the result is too long
    /// for a URL.
    fn join(&self, uri: &Uri) -> Option<Uri> {
        let own = || without_parents(uri.path());
        let path = match (uri.path_and_query(), uri.query()) {
            (Some(all), _) if self.prefix.is_empty() || all == "*" => all.clone(),
            (_, None) => [&*self.prefix, &own()].concat().parse().ok()?,
            (_, Some(query)) => [&*self.prefix, &own(), "?", query].concat().parse().ok()?,
        };
        let builder = Uri::builder().scheme(self.scheme.clone());
        let builder = builder.authority(self.authority.clone());
        builder.path_and_query(path).build().ok()
    }
}

/// Resolves the `..` segments of a path, so that it cannot leave a prefix. Clients and servers also
/// accept them with escapes, with backslashes, and with a parameter as in `..;a`.
fn without_parents(path: &str) -> Cow<'_, str> {
    if !path.contains("..") && !path.contains('%') {
        return path.into();
    }
    let dots = path.replace("%2e", ".").replace("%2E", ".");
    let slashes = ["\\", "%2f", "%2F", "%5c", "%5C"].iter();
    let plain = slashes.fold(dots, |path, slash| path.replace(slash, "/"));
    let is_parent = |segment: &str| segment.split(';').next() == Some("..");
    if !plain.split('/').any(is_parent) {
        return path.into();
    }
    let mut kept = Vec::new();
    for segment in plain.split('/').skip(1).filter(|segment| *segment != ".") {
        if is_parent(segment) {
            kept.pop();
        } else {
            kept.push(segment);
        }
    }
    format!("/{}", kept.join("/")).into()
}

/// Hides a password and a query, because the error may be logged.
fn without_secrets(url: &str) -> String {
    let url = match url.rsplit_once('@') {
        Some((_, rest)) => format!("***@{rest}"),
        None => url.to_owned(),
    };
    match url.split_once('?') {
        Some((rest, _)) => format!("{rest}?***"),
        None => url,
    }
}

/// A client that sends each request to one [`BaseUrl`]; created by [`Endpoint::via`].
#[derive(Clone, Debug)]
pub struct Via<S> {
    base: BaseUrl,
    inner: S,
}

impl<S> Via<S> {
    pub(super) const fn new(base: BaseUrl, inner: S) -> Self {
        Self { base, inner }
    }
}

impl<S: Service<Request<B>>, B> Service<Request<B>> for Via<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> S::Future {
        // If the URL is too long, the default `Uri` is used. It has no host, so the client returns
        // an error and sends nothing.
        *request.uri_mut() = self.base.0.join(request.uri()).unwrap_or_default();
        self.inner.call(request)
    }
}
