//! The client layer: the context it sends.

use std::time::Duration;

use mainstay::retry::{ByClone, RetryConfig, RetryLayer};
use mainstay::trace::{
    Always, Baggage, Never, NormalizeTraceLayer, TraceClientLayer, TraceContext, Writer,
};
use mainstay::{Rng, trace::TraceServerLayer};
use tower::{ServiceBuilder, ServiceExt};

use crate::fixtures::*;

fn client() -> TraceClientLayer {
    TraceClientLayer::new("peer")
}

#[tokio::test]
async fn attached_context_wins_over_current_and_new() {
    let task = TraceContext::root(&Rng::thread());
    let mut incoming = Request::default();
    incoming.extensions_mut().insert(parent());
    let seen = task.clone().in_scope(through(&client(), incoming)).await;
    assert_eq!(seen.sent().trace_id(), parent().trace_id());
    assert_eq!(seen.sent().flags(), parent().flags());

    let client = client();
    let call = through(&client, Request::default());
    let seen = task.clone().in_scope(call).await;
    assert_eq!(seen.sent().trace_id(), task.trace_id());
    assert_ne!(seen.sent().span_id(), task.span_id());

    let seen = through(&client, Request::default()).await;
    assert_ne!(seen.sent().trace_id(), task.trace_id());
    assert!(seen.sent().flags().is_sampled());
    let seen = through(&client.clone().sampler(Never), Request::default()).await;
    assert!(!seen.sent().flags().is_sampled());
    let seen = through(&client.sampler(Always), Request::default()).await;
    assert!(seen.sent().flags().is_sampled());
}

#[tokio::test]
async fn existing_trace_headers_are_replaced_by_one_of_each() {
    let other = "00-11111111111111111111111111111111-2222222222222222-00";
    let mut incoming = request([
        ("traceparent", other),
        ("traceparent", other),
        ("tracestate", "old=1"),
        ("tracestate", "old=2"),
    ]);
    incoming.extensions_mut().insert(parent());
    let seen = through(&client(), incoming).await;
    assert_eq!(seen.sent().trace_id(), parent().trace_id());
    assert_eq!(seen.all("tracestate"), [] as [&str; 0]);
}

/// HTTP/2 keeps a sensitive header out of its table. A server's log still shows the value.
#[tokio::test]
async fn only_the_parent_that_a_client_sends_is_sensitive() {
    let mut incoming = Request::default();
    let context = TraceContext::extract(&request([("traceparent", PARENT), ("tracestate", "a=1")]));
    incoming.extensions_mut().insert(context.unwrap());
    let sent = through(&client(), incoming).await.headers;
    assert!(sent["traceparent"].is_sensitive());
    assert!(!sent["tracestate"].is_sensitive());

    let handled = through(&TraceServerLayer::new("api"), Request::default()).await;
    assert!(!handled.headers["traceparent"].is_sensitive());
}

#[tokio::test(start_paused = true)]
async fn each_retry_attempt_has_its_own_span_id() {
    let retry = RetryConfig::default()
        .attempts(3)
        .base_delay(Duration::from_millis(1));
    let stack = ServiceBuilder::new()
        .layer(TraceServerLayer::new("api"))
        .layer(RetryLayer::new("peer", retry).unwrap().replay(ByClone))
        .layer(client());
    let callee = Callee::failing(2);
    let service = stack.service(callee.clone());
    let incoming = request([("traceparent", PARENT), ("tracestate", "a=1")]);
    service.oneshot(incoming).await.unwrap();
    let sent: Vec<_> = callee.seen().iter().map(Seen::sent).collect();
    assert_eq!(sent.len(), 3);
    let spans: std::collections::HashSet<_> = sent.iter().map(TraceContext::span_id).collect();
    assert_eq!(spans.len(), 3);
    assert!(!spans.contains(&parent().span_id()));
    for context in &sent {
        assert_eq!(context.trace_id(), parent().trace_id());
        assert_eq!(context.state().as_str(), "a=1");
    }
}

#[tokio::test(start_paused = true)]
async fn trace_started_outside_the_retry_covers_all_attempts() {
    let retry = RetryConfig::default()
        .attempts(2)
        .base_delay(Duration::from_millis(1));
    let retry = RetryLayer::new("peer", retry).unwrap().replay(ByClone);
    let callee = Callee::failing(1);
    let stack = ServiceBuilder::new().layer(retry).layer(client());
    let service = stack.service(callee.clone());
    let root = TraceContext::root(&Rng::thread());
    let call = async { service.oneshot(Request::default()).await };
    root.clone().in_scope(call).await.unwrap();
    let seen = callee.seen();
    assert_eq!(seen.len(), 2);
    assert!(seen.iter().all(|s| s.sent().trace_id() == root.trace_id()));
    assert_ne!(seen[0].sent().span_id(), seen[1].sent().span_id());
}

#[tokio::test]
async fn inner_client_layer_continues_the_outer_trace() {
    let stack = ServiceBuilder::new().layer(client()).layer(client());
    let seen = through(&stack, Request::default()).await;
    let started = seen.attached.clone().expect("the new trace is attached");
    assert_eq!(seen.sent().trace_id(), started.trace_id());
    assert_ne!(seen.sent().span_id(), started.span_id());
}

#[tokio::test]
async fn writer_other_normalizes_and_starts_no_trace() {
    let layer = client().writer(Writer::Other).baggage(true);
    let task = TraceContext::root(&Rng::thread());
    let mut incoming = request([
        ("traceparent", &format!(" {PARENT}")),
        ("tracestate", "a=1,,"),
    ]);
    incoming.extensions_mut().insert(task.clone());
    let seen = task.clone().in_scope(through(&layer, incoming)).await;
    assert_eq!(seen.all("traceparent"), [PARENT]);
    assert_eq!(seen.all("tracestate"), ["a=1"]);

    let long = ["a", "b", "c"].map(|key| format!("{key}={}", "v".repeat(256)));
    let incoming = request([("traceparent", PARENT), ("tracestate", &long.join(","))]);
    let seen = through(&layer, incoming).await;
    assert_eq!(seen.all("tracestate"), [long.join(",")]);

    for header in ["", "not valid"] {
        let incoming = request([("traceparent", header), ("tracestate", "a=1")]);
        let seen = task.clone().in_scope(through(&layer, incoming)).await;
        assert!(seen.headers.is_empty(), "{:?}", seen.headers);
    }
    let seen = task
        .clone()
        .in_scope(through(&layer, Request::default()))
        .await;
    assert!(seen.headers.is_empty(), "{:?}", seen.headers);
}

#[tokio::test]
async fn normalizer_keeps_the_headers_of_a_client_layer() {
    let stack = ServiceBuilder::new()
        .layer(client().rng(Rng::seeded(1)))
        .layer(NormalizeTraceLayer::new("peer"));
    let one = through(&stack, Request::default()).await.sent();
    let alone = through(&client().rng(Rng::seeded(1)), Request::default()).await;
    assert_eq!(one, alone.sent());
}

#[tokio::test]
async fn attached_baggage_is_sent_before_current_baggage() {
    let stack = |sends| {
        ServiceBuilder::new()
            .layer(TraceServerLayer::new("api").baggage(true))
            .map_request(|_| request([("baggage", "own=1")]))
            .layer(client().baggage(sends))
    };
    let incoming = || request([("traceparent", PARENT), ("baggage", "a=1")]);
    assert_eq!(
        through(&stack(false), incoming()).await.all("baggage"),
        ["own=1"]
    );
    assert_eq!(
        through(&stack(true), incoming()).await.all("baggage"),
        ["a=1"]
    );
    // If there is no baggage to send, the caller's field stays.
    let none = through(&stack(true), Request::default()).await;
    assert_eq!(none.all("baggage"), ["own=1"]);

    let mut attached = request([("baggage", "own=1")]);
    attached.extensions_mut().insert(Baggage::parse(b"b=2"));
    let seen = through(&client().baggage(true), attached).await;
    assert_eq!(seen.all("baggage"), ["b=2"]);
}

#[tokio::test]
async fn proxy_sends_its_edited_baggage_or_its_own() {
    let proxy = |edit: fn(&mut Request)| {
        ServiceBuilder::new()
            .layer(TraceServerLayer::new("in").baggage(true))
            .map_request(move |mut request: Request| {
                edit(&mut request);
                request
            })
            .layer(client().baggage(true))
    };
    let without_user = |request: &mut Request| {
        let baggage = request.extensions_mut().get_mut::<Baggage>();
        baggage.expect("it was attached").remove("user");
    };
    for (came, left) in [("user=alice,a=1", vec!["a=1"]), ("user=alice", vec![])] {
        let incoming = request([("traceparent", PARENT), ("baggage", came)]);
        let seen = through(&proxy(without_user), incoming).await;
        assert_eq!(seen.all("baggage"), left, "of {came}");
    }

    // If no baggage was received, the proxy's own field stays, and old attached baggage is not
    // sent.
    let with_own = |request: &mut Request| {
        let own = http::HeaderValue::from_static("own=1");
        request.headers_mut().insert("baggage", own);
    };
    let mut incoming = Request::default();
    incoming.extensions_mut().insert(Baggage::parse(b"old=1"));
    let seen = through(&proxy(with_own), incoming).await;
    assert_eq!(seen.all("baggage"), ["own=1"]);
}
