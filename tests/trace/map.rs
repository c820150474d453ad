//! A `HashMap` as the carrier of a trace.

use std::collections::HashMap;

use mainstay::Rng;
use mainstay::context::{Carrier, Field};
use mainstay::trace::TraceContext;

fn map<const N: usize>(pairs: [(&str, &str); N]) -> HashMap<String, String> {
    HashMap::from(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))
}

fn id() -> Field {
    Field::new("id").unwrap()
}

#[test]
fn injected_trace_is_extracted() {
    let sent = TraceContext::root(&Rng::thread());
    let mut headers = HashMap::new();
    sent.inject(&mut headers);
    let received = TraceContext::extract(&headers).unwrap();
    assert_eq!(received.trace_id(), sent.trace_id());
}

#[test]
fn names_match_in_any_case() {
    let mut headers = map([("Id", "1"), ("ID", "1"), ("other", "2")]);
    assert!(headers.get_all(id()).eq([b"1", b"1"]));
    headers.set(id(), b"3");
    assert_eq!(headers, map([("id", "3"), ("other", "2")]));
    Carrier::remove(&mut headers, id());
    assert_eq!(headers, map([("other", "2")]));
}

#[test]
fn value_that_is_not_utf8_removes_the_field() {
    let mut headers = map([("id", "1")]);
    headers.set(id(), b"\xff");
    assert!(headers.is_empty());
}

#[test]
fn trait_does_not_hide_the_maps_own_remove() {
    let mut headers = map([("a", "1"), ("b", "2")]);
    assert_eq!(headers.remove("a").unwrap(), "1");
    let borrowed = &mut headers;
    assert_eq!(borrowed.remove("b").unwrap(), "2");
    assert_eq!(headers.get_all(id()).count(), 0);
}
