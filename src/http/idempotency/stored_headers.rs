//! Selects the response headers that are stored.

use http::HeaderMap;
use http::header::{HeaderName, HeaderValue};

use crate::http::advice::RATE_LIMIT_PREFIXES;
use crate::http::connection::has_connection_option;

/// Headers that are never stored: connection headers (RFC 9110 §7.6.1), the length, which is
/// computed from the body, and the marker of a replay.
const NEVER_STORED: &[&str] = &[
    "connection",
    "content-length",
    "idempotency-replayed",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authentication-info",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// Headers that are stored only if the user lists them. They describe a single exchange, or hold
/// one client's secrets.
const OMITTED_BY_DEFAULT: &[&str] = &[
    "age",
    "alt-svc",
    "authentication-info",
    "b3",
    "baggage",
    "cache-status",
    "cf-ray",
    "date",
    "proxy-status",
    "request-id",
    "server-timing",
    "set-cookie",
    "traceparent",
    "traceresponse",
    "tracestate",
    "via",
    "www-authenticate",
    "x-amz-request-id",
    "x-amzn-requestid",
    "x-amzn-trace-id",
    "x-cache",
    "x-cloud-trace-context",
    "x-correlation-id",
    "x-csrf-token",
    "x-ms-request-id",
    "x-process-time",
    "x-request-id",
    "x-response-time",
    "x-runtime",
    "x-served-by",
    "x-trace-id",
    "x-xsrf-token",
];

/// Prefixes of such headers, besides those of rate limits. `access-control-` headers apply to the
/// origin of one request.
const OMITTED_PREFIXES: &[&str] = &["access-control-", "x-b3-", "x-datadog-", "x-envoy-"];

/// Selects headers. By default, all headers except those above are stored.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredHeaders {
    only: Option<Vec<HeaderName>>,
    omitted: Vec<HeaderName>,
}

impl StoredHeaders {
    pub(super) fn only(&mut self, names: impl IntoIterator<Item = HeaderName>) {
        self.only = Some(names.into_iter().collect());
    }

    pub(super) fn omit(&mut self, name: HeaderName) {
        self.omitted.push(name);
    }

    pub(super) fn of<'a>(
        &self,
        headers: &'a HeaderMap,
    ) -> impl Iterator<Item = (&'a HeaderName, &'a HeaderValue)> {
        let is_of_connection = |name: &HeaderName| has_connection_option(headers, name.as_str());
        let fields = headers.iter();
        fields.filter(move |(name, _)| self.keeps(name) && !is_of_connection(name))
    }

    /// Removes headers that an earlier version or another configuration has stored.
    pub(super) fn retain(&self, headers: &mut HeaderMap) {
        let is_omitted = |name: &&HeaderName| !self.keeps(name);
        let removed: Vec<_> = headers.keys().filter(is_omitted).cloned().collect();
        for name in removed {
            headers.remove(name);
        }
    }

    fn keeps(&self, name: &HeaderName) -> bool {
        let text = name.as_str();
        if NEVER_STORED.contains(&text) || self.omitted.contains(name) {
            return false;
        }
        if let Some(only) = &self.only {
            return only.contains(name);
        }
        let begins = |prefix: &&str| text.starts_with(prefix);
        let mut prefixes = OMITTED_PREFIXES.iter().chain(&RATE_LIMIT_PREFIXES);
        !OMITTED_BY_DEFAULT.contains(&text) && !prefixes.any(begins)
    }
}

#[cfg(test)]
mod tests {
    use http::header::CONNECTION;

    use super::*;

    fn stored(rule: &StoredHeaders, names: &[&str]) -> Vec<String> {
        let mut headers = HeaderMap::new();
        for name in names {
            let name = HeaderName::from_bytes(name.as_bytes()).unwrap();
            headers.append(name, HeaderValue::from_static("v"));
        }
        let kept = rule.of(&headers);
        kept.map(|(name, _)| name.as_str().to_owned()).collect()
    }

    #[test]
    fn headers_of_one_exchange_are_not_stored() {
        let rule = StoredHeaders::default();
        for list in [NEVER_STORED, OMITTED_BY_DEFAULT] {
            for name in list {
                assert!(stored(&rule, &[name]).is_empty(), "{name}");
            }
        }
        let prefixed = [
            "RateLimit",
            "RateLimit-Policy",
            "RateLimit-Reset",
            "X-RateLimit-Limit",
            "x-rate-limit-reset",
            "X-B3-TraceId",
            "x-datadog-trace-id",
            "Access-Control-Allow-Origin",
            "Access-Control-Allow-Credentials",
            "Access-Control-Expose-Headers",
        ];
        assert_eq!(stored(&rule, &prefixed), [] as [String; 0]);
        let kept = [
            "cache-control",
            "content-encoding",
            "content-language",
            "content-type",
            "etag",
            "location",
            "retry-after",
            "trailer",
            "vary",
            "x-own",
        ];
        assert_eq!(stored(&rule, &kept), kept);
        assert_eq!(stored(&rule, &["link", "link"]), ["link", "link"]);
    }

    #[test]
    fn headers_that_connection_names_are_not_stored() {
        let mut headers = HeaderMap::new();
        headers.append(CONNECTION, HeaderValue::from_static("close, X-Hop"));
        headers.append(
            CONNECTION,
            HeaderValue::from_bytes(b"\xff,\tx-other ").unwrap(),
        );
        for name in ["x-hop", "x-other", "x-ho", "x-hop-2"] {
            headers.append(name, HeaderValue::from_static("v"));
        }
        let rule = StoredHeaders::default();
        let kept: Vec<_> = rule.of(&headers).map(|(name, _)| name.as_str()).collect();
        assert_eq!(kept, ["x-ho", "x-hop-2"]);
    }

    #[test]
    fn explicit_list_cannot_include_connection_headers() {
        let mut rule = StoredHeaders::default();
        rule.only([HeaderName::from_static("set-cookie"), CONNECTION]);
        let names = ["content-type", "set-cookie", "connection", "date"];
        assert_eq!(stored(&rule, &names), ["set-cookie"]);
        rule.only([]);
        assert_eq!(stored(&rule, &names), [] as [String; 0]);
    }

    #[test]
    fn omitted_headers_are_not_stored() {
        let mut rule = StoredHeaders::default();
        rule.omit(HeaderName::from_static("x-node"));
        rule.omit(HeaderName::from_static("etag"));
        assert_eq!(stored(&rule, &["x-node", "etag", "location"]), ["location"]);
    }
}
