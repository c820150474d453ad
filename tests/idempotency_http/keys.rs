//! Tests of the key that a request has.

use http::{HeaderValue, Method, Request};
use mainstay::Kind;
use mainstay::context::Field;
use mainstay::http::KeyHeader;
use mainstay::idempotency::ClientKey;
use test_support::{Body, full};

use super::fixtures::key;

fn with(method: Method, path: &str, keys: &[&[u8]]) -> Request<Body> {
    let mut request = Request::new(full(""));
    *request.method_mut() = method;
    *request.uri_mut() = path.parse().unwrap();
    for key in keys {
        let value = HeaderValue::from_bytes(key).unwrap();
        request.headers_mut().append("idempotency-key", value);
    }
    request
}

fn post(keys: &[&[u8]]) -> Request<Body> {
    with(Method::POST, "/charges", keys)
}

fn found(rule: &KeyHeader, request: &Request<Body>) -> ClientKey {
    key(rule, request).unwrap().expect("the request has a key")
}

#[test]
fn quoted_and_bare_keys_are_equal_and_case_sensitive() {
    let rule = KeyHeader::new();
    let bare = found(&rule, &post(&[b"k"]));
    assert_eq!(bare, ClientKey::of(b"k"));
    assert_eq!(found(&rule, &post(&[b"\"k\""])), bare);
    assert_eq!(found(&rule, &post(&[b"\"k\";a=1"])), bare);
    assert_ne!(found(&rule, &post(&[b"K"])), bare);
    let spaced = found(&rule, &post(&[b"\"order 7, first try\""]));
    assert_eq!(spaced, ClientKey::of(b"order 7, first try"));
}

#[test]
fn invalid_key_is_malformed_and_not_echoed() {
    let long = [b'k'; 256];
    let cases: &[&[&[u8]]] = &[
        &[b""],
        &[&long],
        &[b"\"a\tb\""],
        &[b"k\xff"],
        &["clé".as_bytes()],
        &[b"secret", b"secret"],
        &[b"secret,secret"],
        &[b"secret secret"],
        &[b"\"secret"],
        &[b"secret\""],
        &[b"\"\""],
    ];
    for case in cases {
        let invalid = key(&KeyHeader::new(), &post(case)).unwrap_err();
        assert_eq!(invalid.kind(), Kind::KeyMalformed, "{case:?}");
        let debug_text = format!("{invalid:?}");
        assert!(!debug_text.contains("secret"), "{debug_text}");
    }
    let longest = [b'k'; 255];
    assert!(
        key(&KeyHeader::new(), &post(&[&longest]))
            .unwrap()
            .is_some()
    );
}

#[test]
fn request_without_a_key_passes_unless_required() {
    assert_eq!(key(&KeyHeader::new(), &post(&[])).unwrap(), None);
    let invalid = key(&KeyHeader::new().required(), &post(&[])).unwrap_err();
    assert_eq!(invalid.kind(), Kind::KeyMissing);
    assert!(
        key(&KeyHeader::new().required(), &post(&[b"k"]))
            .unwrap()
            .is_some()
    );
}

#[test]
fn other_methods_are_forwarded_despite_their_headers() {
    let rule = KeyHeader::new().required();
    for method in [Method::GET, Method::HEAD, Method::OPTIONS] {
        let several: [&[&[u8]]; 3] = [&[], &[b"k"], &[b"\"", b"k"]];
        for keys in several {
            let request = with(method.clone(), "/", keys);
            assert_eq!(key(&rule, &request).unwrap(), None, "{method}");
        }
    }
    assert!(
        key(&rule, &with(Method::PATCH, "/", &[b"k"]))
            .unwrap()
            .is_some()
    );
    let put = KeyHeader::new().methods([Method::PUT]);
    assert!(
        key(&put, &with(Method::PUT, "/", &[b"k"]))
            .unwrap()
            .is_some()
    );
    assert_eq!(key(&put, &post(&[b"k"])).unwrap(), None);
    let none = KeyHeader::new().methods([]).required();
    assert_eq!(key(&none, &post(&[])).unwrap(), None);
}

#[test]
fn header_of_the_key_can_be_set() {
    let field = Field::new("x-request-key").unwrap();
    let rule = KeyHeader::new().field(field);
    let mut request = post(&[b"k"]);
    assert_eq!(key(&rule, &request).unwrap(), None);
    let value = HeaderValue::from_static("\"k\"");
    request.headers_mut().append("X-Request-Key", value);
    assert_eq!(found(&rule, &request), ClientKey::of(b"k"));
}

#[test]
fn per_route_keys_are_distinct_between_routes() {
    let (caller, route) = (KeyHeader::new(), KeyHeader::new().per_route());
    let refund = with(Method::POST, "/refunds", &[b"k"]);
    let patch = with(Method::PATCH, "/charges", &[b"k"]);
    let queried = with(Method::POST, "/charges?page=2", &[b"k"]);
    let charge = post(&[b"k"]);
    for other in [&refund, &patch, &queried] {
        assert_eq!(found(&caller, &charge), found(&caller, other));
    }
    assert_ne!(found(&route, &charge), found(&route, &refund));
    assert_ne!(found(&route, &charge), found(&route, &patch));
    assert_eq!(
        found(&route, &charge),
        found(&route, &queried),
        "the query is not part of the route"
    );
    // Moving text between key, method and path gives another key.
    let longer = with(Method::POST, "/charges", &[b"kPOST"]);
    let odd = with(Method::POST, "/POST/charges", &[b"k"]);
    assert_ne!(found(&route, &longer), found(&route, &odd));
}
