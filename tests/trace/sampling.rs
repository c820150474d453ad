//! Sampling decisions, for a service that records nothing itself.

use mainstay::trace::{
    Always, Boundary, Never, TraceClientLayer, TraceContext, TraceServerLayer, Writer,
};
use mainstay::{Ratio, Rng, trace::ByRatio};
use tower::{Layer, ServiceBuilder};

use crate::fixtures::*;

/// The decision of OpenTelemetry's default sampler, which is parent-based, for these headers.
fn is_recorded(seen: &Seen) -> bool {
    TraceContext::extract(&seen.headers).is_none_or(|parent| parent.flags().is_sampled())
}

#[tokio::test]
async fn layers_do_not_change_what_later_services_record() {
    let server = TraceServerLayer::new("api");
    let client = TraceClientLayer::new("peer");
    let both = ServiceBuilder::new()
        .layer(server.clone())
        .layer(client.clone());
    let unsampled = PARENT.replace("-01", "-00");
    for (header, expected) in [
        (None, true),
        (Some("not valid"), true),
        (Some(PARENT), true),
        (Some(&*unsampled), false),
    ] {
        let incoming = || request([("traceparent", header.unwrap_or_default())]);
        let forwarded = through(&server, incoming()).await;
        assert_eq!(is_recorded(&forwarded), expected, "{header:?}");
        let called = through(&both, incoming()).await;
        assert_eq!(is_recorded(&called), expected, "{header:?}");
    }
    let edge = server.boundary(Boundary::Restart);
    let edge = through(&edge, request([("traceparent", &unsampled)])).await;
    assert!(is_recorded(&edge), "no trusted peer has decided");
    assert!(is_recorded(&through(&client, Request::default()).await));
    let manual = TraceContext::root(&Rng::thread());
    let manual = manual.in_scope(through(&client, Request::default())).await;
    assert!(is_recorded(&manual));
}

#[tokio::test]
async fn explicit_never_sampler_is_used() {
    let server = TraceServerLayer::new("api").sampler(Never);
    assert!(!is_recorded(&through(&server, Request::default()).await));
    let client = TraceClientLayer::new("peer").sampler(Never);
    assert!(!is_recorded(&through(&client, Request::default()).await));
    let none = server.sampler(ByRatio::new(Ratio::ZERO));
    assert!(!is_recorded(&through(&none, Request::default()).await));
}

#[tokio::test]
async fn writer_forward_sends_the_parent_unchanged() {
    let forward = TraceClientLayer::new("peer").writer(Writer::Forward);
    let hop = ServiceBuilder::new()
        .layer(TraceServerLayer::new("api"))
        .layer(forward.clone());
    let incoming = || request([("traceparent", PARENT), ("tracestate", "a=1")]);
    let seen = through(&hop, incoming()).await;
    assert_eq!(seen.all("traceparent"), [PARENT]);
    assert_eq!(seen.all("tracestate"), ["a=1"]);

    // For a new request, the layer takes the task's context.
    let seen = parent().in_scope(through(&forward, Request::default()));
    assert_eq!(seen.await.all("traceparent"), [PARENT]);

    // Without a received parent, all calls of one request are still in one trace.
    let seen = through(&hop, Request::default()).await;
    assert_eq!(seen.attached, Some(seen.sent()));
    assert!(seen.sent().flags().is_sampled());
}

const TRACE_ID: &str = "x-b3-traceid";
const SPAN_ID: &str = "x-b3-spanid";
const SHORT: &str = "00-000000000000000000000000000000ab-b7ad6b7169203331-01";

fn mesh() -> impl Layer<
    Callee,
    Service: tower::Service<Request, Response = (), Error = mainstay::Error<&'static str>>,
> {
    TraceServerLayer::new("api").b3(true)
}

#[tokio::test]
async fn enabled_b3_is_read_in_both_forms() {
    let single = format!("{TRACE}-b7ad6b7169203331");
    let unsampled = PARENT.replace("-01", "-00");
    let with = |end: &str| format!("{single}{end}");
    for (headers, expected) in [
        (vec![("b3", with("-1"))], PARENT),
        (vec![("b3", with("-d"))], PARENT),
        (vec![("b3", with("-0"))], &*unsampled),
        (vec![("b3", with("-1-00f067aa0ba902b7"))], PARENT),
        (vec![("b3", with(""))], PARENT),
        (
            vec![("b3", "00000000000000ab-b7ad6b7169203331-1".into())],
            SHORT,
        ),
        (
            vec![
                (TRACE_ID, TRACE.into()),
                (SPAN_ID, "b7ad6b7169203331".into()),
                ("x-b3-sampled", "1".into()),
                ("x-b3-parentspanid", "00f067aa0ba902b7".into()),
            ],
            PARENT,
        ),
        (
            vec![
                (TRACE_ID, TRACE.into()),
                (SPAN_ID, "b7ad6b7169203331".into()),
                ("x-b3-sampled", "false".into()),
            ],
            &*unsampled,
        ),
        (
            vec![
                (TRACE_ID, "00000000000000ab".into()),
                (SPAN_ID, "b7ad6b7169203331".into()),
                ("x-b3-flags", "1".into()),
            ],
            SHORT,
        ),
        // The single header wins.
        (vec![("b3", with("-1")), (TRACE_ID, "x".into())], PARENT),
        // A valid `traceparent` wins.
        (
            vec![("traceparent", PARENT.into()), ("b3", "0".into())],
            PARENT,
        ),
    ] {
        let mut incoming = Request::default();
        for (name, value) in &headers {
            incoming.headers_mut().append(*name, value.parse().unwrap());
        }
        let seen = through(&mesh(), incoming.clone()).await;
        assert_eq!(seen.all("traceparent"), [expected], "{headers:?}");
        assert_eq!(seen.attached, Some(seen.sent()));
        for (name, value) in &headers[usize::from(headers[0].0 == "traceparent")..] {
            assert_eq!(seen.all(name), [value], "the field stays unchanged");
        }
        if headers[0].0 != "traceparent" {
            let unasked = through(&TraceServerLayer::new("api"), incoming).await;
            assert_ne!(unasked.all("traceparent"), [expected], "{headers:?}");
        }
    }
}

#[tokio::test]
async fn b3_may_have_ids_or_a_decision_alone() {
    let ids = format!("{TRACE}-b7ad6b7169203331");
    let none = TraceServerLayer::new("api").b3(true).sampler(Never);
    let seen = through(&none, request([("b3", &ids)])).await;
    assert_eq!(seen.sent().trace_id().to_string(), TRACE);
    assert!(!seen.sent().flags().is_sampled(), "the sampler was called");

    for (name, value, sampled) in [
        ("b3", "0", false),
        ("b3", "d", true),
        ("x-b3-sampled", "0", false),
        ("x-b3-flags", "1", true),
    ] {
        let opposite = |_: &TraceContext, _: Option<&TraceContext>| !sampled;
        let layer = TraceServerLayer::new("api").b3(true).sampler(opposite);
        let seen = through(&layer, request([(name, value)])).await;
        assert_eq!(seen.sent().flags().is_sampled(), sampled, "{name}: {value}");
        assert!(seen.all(name).is_empty(), "the trace starts here");
    }
}

#[tokio::test]
async fn malformed_b3_is_removed_and_starts_a_trace() {
    let span = "b7ad6b7169203331";
    for headers in [
        vec![("b3", "")],
        vec![("b3", "2")],
        vec![("b3", "-")],
        vec![("b3", "0af7651916cd43dd8448eb211c80319c")],
        vec![("b3", "0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-2")],
        vec![("b3", "0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-1-")],
        vec![("b3", "0AF7651916CD43DD8448EB211C80319C-b7ad6b7169203331-1")],
        vec![("b3", "00000000000000000000000000000000-b7ad6b7169203331-1")],
        vec![("b3", "00000000000000ab-0000000000000000-1")],
        vec![("b3", "1"), ("b3", "1")],
        vec![(TRACE_ID, TRACE)],
        vec![(SPAN_ID, span)],
        vec![(TRACE_ID, TRACE), (SPAN_ID, "x"), (SPAN_ID, span)],
        vec![(TRACE_ID, TRACE), (SPAN_ID, span), ("x-b3-sampled", "yes")],
    ] {
        let mut incoming = Request::default();
        for (name, value) in &headers {
            incoming.headers_mut().append(*name, value.parse().unwrap());
        }
        let seen = through(&mesh(), incoming).await;
        assert_ne!(seen.sent().trace_id().to_string(), TRACE, "{headers:?}");
        assert!(seen.sent().flags().is_sampled(), "{headers:?}");
        assert_eq!(seen.headers.len(), 1, "{headers:?}");
    }
}

#[tokio::test]
async fn first_value_of_a_repeated_b3_header_counts() {
    let first = [
        (TRACE_ID, TRACE),
        (SPAN_ID, "b7ad6b7169203331"),
        ("x-b3-sampled", "0"),
        ("x-b3-flags", "0"),
    ];
    for (name, second) in [
        (TRACE_ID, "4bf92f3577b34da6a3ce929d0e0e4736"),
        (TRACE_ID, "not valid"),
        (SPAN_ID, "00f067aa0ba902b7"),
        ("x-b3-sampled", "0"),
        ("x-b3-sampled", "1"),
        ("x-b3-flags", "1"),
    ] {
        let mut incoming = request(first);
        incoming.headers_mut().append(name, second.parse().unwrap());
        let seen = through(&mesh(), incoming).await;
        let unsampled = PARENT.replace("-01", "-00");
        assert_eq!(seen.all("traceparent"), [unsampled], "{name}: {second}");
    }
}

#[tokio::test]
async fn restart_discards_a_b3_context() {
    let edge = TraceServerLayer::new("edge")
        .b3(true)
        .boundary(Boundary::Restart)
        .sampler(Always);
    for value in ["0", "0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-0"] {
        let seen = through(&edge, request([("b3", value)])).await;
        assert_ne!(seen.sent().trace_id().to_string(), TRACE);
        assert!(seen.sent().flags().is_sampled(), "{value}");
        assert!(seen.all("b3").is_empty(), "{value}");
    }
}
