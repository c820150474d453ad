//! A stored response, its validation, and the responses that are made from it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{
    AGE, CACHE_CONTROL, CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, DATE, ETAG,
    HeaderMap, HeaderName, HeaderValue, IF_MODIFIED_SINCE, IF_NONE_MATCH, LAST_MODIFIED,
    TRANSFER_ENCODING, VARY,
};
use http::response::Parts;
use http::{Extensions, Response, StatusCode, Version};
use http_body::Body;

use crate::http::ReadBody;

use super::directives::members;
use super::identity::is_per_call_header;
use super::request::Query;
use super::reqwest_url::only_url;
use super::response::time_of;

/// The headers of one connection or one proxy, which are not stored (RFC 9111 §3.1).
const CONNECTION_HEADERS: [&str; 9] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authentication-info",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// The headers that describe the stored bytes, so that a 304 must not change them (§3.2).
const CONTENT_HEADERS: [&str; 5] = [
    "content-encoding",
    "content-length",
    "content-md5",
    "content-range",
    "etag",
];

/// The size of one slot in a `HeaderMap`, used or not.
const MAP_SLOT_BYTES: usize = 110;

/// The overhead of a header, in addition to its slot, its name and its value.
const HEADER_BYTES: usize = 48;

/// The overhead of reqwest's URL in the extensions, in addition to its text.
const URL_BYTES: usize = 256;

#[expect(missing_debug_implementations, reason = "headers must not be logged")]
pub struct Stored {
    status: StatusCode,
    version: Version,
    headers: HeaderMap,
    extensions: Extensions,
    pub(super) data: Bytes,
    pub(super) trailers: Option<HeaderMap>,
    /// The headers in `Vary`, if the response is public. Users with different headers may then get
    /// it.
    pub(super) public: Option<Arc<[HeaderName]>>,
    pub(super) was_fresh: bool,
}

impl Stored {
    /// `data` must own no more memory than its length.
    pub(super) fn new(parts: &Parts, data: Bytes, trailers: Option<&HeaderMap>) -> Self {
        Self {
            status: parts.status,
            version: parts.version,
            headers: copy(&parts.headers),
            extensions: only_url(&parts.extensions),
            data,
            trailers: trailers.map(copy),
            public: None,
            was_fresh: false,
        }
    }

    /// Returns the bytes that the response has on the heap.
    pub(super) fn size(&self, url: &str) -> usize {
        let maps = || self.trailers.iter().chain([&self.headers]);
        let slots = maps().map(|map| map.capacity().saturating_mul(MAP_SLOT_BYTES));
        let headers = maps().flatten();
        let headers = headers.flat_map(|(name, it)| [name.as_str().len(), it.len(), HEADER_BYTES]);
        let url = (!self.extensions.is_empty()).then_some([URL_BYTES, url.len()]);
        let sizes = slots.chain(headers).chain(url.into_iter().flatten());
        sizes.fold(self.data.len(), usize::saturating_add)
    }

    /// Returns the conditional headers that revalidate this response.
    pub(super) fn conditions(&self) -> impl Iterator<Item = (HeaderName, HeaderValue)> {
        let pairs = [(ETAG, IF_NONE_MATCH), (LAST_MODIFIED, IF_MODIFIED_SINCE)];
        let pairs = pairs.into_iter().filter(|_| !self.is_not_modified());
        pairs.filter_map(|(validator, name)| Some((name, self.headers.get(validator)?.clone())))
    }

    /// Returns true for a 304. It can be shared only with requests that have the same conditional
    /// headers.
    pub(super) fn is_not_modified(&self) -> bool {
        self.status == StatusCode::NOT_MODIFIED
    }

    /// Returns true if `parts` is a 304 for this response, and not for another copy that the caller
    /// of `query` has (§4.3.4).
    pub(super) fn is_confirmed_by(&self, parts: &Parts, query: &Query) -> bool {
        if parts.status != StatusCode::NOT_MODIFIED || self.is_not_modified() {
            return false;
        }
        if query.conditions.is_empty() {
            return true;
        }
        let requested = &query.headers;
        let Some(own) = self.headers.get(ETAG) else {
            return !requested.contains_key(IF_NONE_MATCH)
                && requested.get(IF_MODIFIED_SINCE) == self.headers.get(LAST_MODIFIED);
        };
        let is_own = |tag: &HeaderValue| opaque_tag(tag.as_bytes()) == opaque_tag(own.as_bytes());
        match parts.headers.get(ETAG) {
            Some(tag) => is_own(tag),
            None => {
                requested.contains_key(IF_NONE_MATCH)
                    && requested.get_all(IF_NONE_MATCH).iter().all(is_own)
            }
        }
    }

    /// Gives a 304 the status and the headers of this response. The 304's newer headers take
    /// precedence (§4.3.4).
    pub(super) fn merge_into(&self, parts: &mut Parts) {
        for name in CONTENT_HEADERS {
            parts.headers.remove(name);
        }
        // Keep the stored `Vary` names, because the stored body still depends on them. A
        // compression layer lists `Accept-Encoding` only in a response with a body.
        let is_new =
            |old: &&[u8]| !members(&parts.headers, VARY).any(|it| it.eq_ignore_ascii_case(old));
        let missing: Vec<_> = members(&self.headers, VARY).filter(is_new).collect();
        if !missing.is_empty() && parts.headers.contains_key(VARY) {
            let missing = HeaderValue::from_bytes(&missing.join(b", ".as_slice()));
            let missing = missing.unwrap_or(HeaderValue::from_static("*"));
            drop(parts.headers.try_append(VARY, missing));
        }
        let is_kept =
            |name: &HeaderName| !parts.headers.contains_key(name) && name != AGE && name != DATE;
        let kept = self.headers.iter().filter(|(name, _)| is_kept(name));
        for (name, value) in kept.collect::<Vec<_>>() {
            drop(parts.headers.try_append(name, value.clone()));
        }
        parts.status = self.status;
    }

    /// Returns the response for a request with `conditions`.
    pub(super) fn response<B: Body>(
        &self,
        conditions: &HeaderMap,
        age: Option<Duration>,
    ) -> Response<ReadBody<B>> {
        let mut response = Response::new(ReadBody::whole(self.data.clone(), self.trailers.clone()));
        *response.status_mut() = self.status;
        *response.version_mut() = self.version;
        *response.headers_mut() = self.headers.clone();
        *response.extensions_mut() = self.extensions.clone();
        if let Some(age) = age {
            drop(response.headers_mut().try_insert(AGE, age.as_secs().into()));
        }
        apply_conditions(response, conditions, age.is_some())
    }
}

/// Turns a 200 into a 304 if the caller has it already (§4.3.2). If `Last-Modified` is missing,
/// `Date` is used, but only for a stored response. A new response may have changed within the same
/// second as the caller's copy.
pub(super) fn apply_conditions<B: Body>(
    mut response: Response<ReadBody<B>>,
    request: &HeaderMap,
    is_stored: bool,
) -> Response<ReadBody<B>> {
    let headers = response.headers();
    let is_unchanged = if request.contains_key(IF_NONE_MATCH) {
        let own = headers.get(ETAG).map(|tag| opaque_tag(tag.as_bytes()));
        members(request, IF_NONE_MATCH).any(|tag| tag == b"*" || Some(opaque_tag(tag)) == own)
    } else {
        time_of(request, IF_MODIFIED_SINCE).is_some_and(|since| {
            let date = || time_of(headers, DATE).filter(|_| is_stored);
            let changed = time_of(headers, LAST_MODIFIED).or_else(date);
            changed.is_some_and(|changed| changed <= since)
        })
    };
    if is_unchanged && response.status() == StatusCode::OK {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        *response.body_mut() = ReadBody::default();
        for name in [
            CONTENT_ENCODING,
            CONTENT_LENGTH,
            CONTENT_TYPE,
            TRANSFER_ENCODING,
        ] {
            response.headers_mut().remove(name);
        }
    }
    response
}

fn opaque_tag(tag: &[u8]) -> &[u8] {
    tag.strip_prefix(b"W/").unwrap_or(tag)
}

/// Copies the headers that may be stored. The values are copied too: they are slices of the
/// connection's buffer, and would keep it alive.
fn copy(headers: &HeaderMap) -> HeaderMap {
    let named: Vec<_> = members(headers, CONNECTION).collect();
    let mut copy = HeaderMap::new();
    for (name, value) in headers {
        let is_named = named
            .iter()
            .any(|it| it.eq_ignore_ascii_case(name.as_ref()));
        // A service often returns the request's own id, which is wrong for any other call.
        let is_id = is_per_call_header(name) && name != CACHE_CONTROL;
        if !is_named && !is_id && !CONNECTION_HEADERS.contains(&name.as_str()) {
            let mut own =
                HeaderValue::from_bytes(value.as_bytes()).unwrap_or_else(|_| value.clone());
            own.set_sensitive(value.is_sensitive());
            drop(copy.try_append(name, own));
        }
    }
    copy
}
