//! Reads URLs as reqwest does: it normalises them, and it follows redirects.

use std::sync::Arc;

use http::Extensions;

#[cfg(feature = "reqwest")]
use crate::guess::reqwest::response_url;

/// Keeps only the URL. Other extensions belong to one call, and may hold its permits.
#[cfg(feature = "reqwest")]
pub(super) fn only_url(extensions: &Extensions) -> Extensions {
    use reqwest::ResponseBuilderExt;

    let only = response_url(extensions).and_then(|url| {
        let mut builder = http::Response::builder().url(url);
        builder.extensions_mut().map(std::mem::take)
    });
    only.unwrap_or_default()
}

/// Returns true if the response came from a URL other than `requested`. A balancer changes the URL
/// without a redirect, so the transport's `NotRedirected` marker takes precedence.
#[cfg(feature = "reqwest")]
pub(super) fn is_redirected(extensions: &Extensions, requested: &str) -> bool {
    extensions
        .get::<crate::http::reqwest::NotRedirected>()
        .is_none()
        && response_url(extensions).is_some_and(|got| reqwest::Url::parse(requested) != Ok(got))
}

/// Returns the URL that the response came from, if reqwest has sent the request.
#[cfg(feature = "reqwest")]
pub(super) fn final_url(extensions: &Extensions) -> Option<String> {
    response_url(extensions).map(String::from)
}

/// Returns `url` as reqwest normalises it. That is the cache key of a reqwest request for `url`.
#[cfg(feature = "reqwest")]
pub(super) fn normalised(url: &str) -> Option<Arc<str>> {
    Some(reqwest::Url::parse(url).ok()?.as_str().into())
}

#[cfg(not(feature = "reqwest"))]
pub(super) const fn final_url(_: &Extensions) -> Option<String> {
    None
}

#[cfg(not(feature = "reqwest"))]
pub(super) const fn normalised(_: &str) -> Option<Arc<str>> {
    None
}

#[cfg(not(feature = "reqwest"))]
pub(super) fn only_url(_: &Extensions) -> Extensions {
    Extensions::new()
}

#[cfg(not(feature = "reqwest"))]
pub(super) const fn is_redirected(_: &Extensions, _: &str) -> bool {
    false
}
