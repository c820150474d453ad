//! Boundaries that discard a peer's context.

use mainstay::trace::{
    Always, Baggage, Boundary, Never, ParentBased, TraceClientLayer, TraceServerLayer,
};
use tower::ServiceBuilder;

use crate::fixtures::*;

fn incoming() -> Request {
    request([
        ("traceparent", PARENT),
        ("tracestate", "a=1"),
        ("baggage", "b=2"),
    ])
}

#[tokio::test]
async fn restart_replaces_the_whole_context() {
    let layer = TraceServerLayer::new("edge")
        .boundary(Boundary::Restart)
        .baggage(true);
    let mut incoming = incoming();
    incoming.extensions_mut().insert(parent());
    incoming.extensions_mut().insert(Baggage::parse(b"old=1"));
    let seen = through(&layer, incoming).await;
    assert_ne!(seen.sent().trace_id(), parent().trace_id());
    assert_ne!(seen.sent().span_id(), parent().span_id());
    assert_eq!(seen.sent().flags().bits(), 0b01);
    assert!(seen.all("tracestate").is_empty() && seen.all("baggage").is_empty());
    assert!(seen.baggage.is_empty());
    assert_eq!(seen.attached, Some(seen.sent()));
}

#[tokio::test]
async fn restart_keep_state_keeps_only_the_state() {
    let layer = TraceServerLayer::new("edge").boundary(Boundary::RestartKeepState);
    let seen = through(&layer, incoming()).await;
    assert_ne!(seen.sent().trace_id(), parent().trace_id());
    assert_eq!(seen.all("tracestate"), ["a=1"]);
    assert_eq!(seen.all("baggage"), [] as [&str; 0]);

    // Without a valid parent, the state is not kept.
    let seen = through(&layer, request([("tracestate", "a=1")])).await;
    assert_eq!(seen.all("tracestate"), [] as [&str; 0]);
}

#[tokio::test]
async fn restart_removes_baggage_without_a_valid_context() {
    for headers in [
        vec![("baggage", "b=2")],
        vec![("traceparent", "not valid"), ("baggage", "b=2")],
    ] {
        let layer = TraceServerLayer::new("edge")
            .boundary(Boundary::Restart)
            .baggage(true);
        let stack = ServiceBuilder::new()
            .layer(layer)
            .layer(TraceClientLayer::new("peer").baggage(true));
        let mut incoming = Request::default();
        for (name, value) in headers {
            incoming.headers_mut().append(name, value.parse().unwrap());
        }
        incoming.extensions_mut().insert(Baggage::parse(b"old=1"));
        let seen = through(&stack, incoming).await;
        assert!(seen.all("baggage").is_empty() && seen.baggage.is_empty());
    }
}

#[tokio::test]
async fn closure_chooses_the_boundary_by_request() {
    let layer = TraceServerLayer::new("edge").boundary(|request: &Request| {
        if request.headers().contains_key("x-ours") {
            Boundary::Continue
        } else {
            Boundary::Restart
        }
    });
    let seen = through(&layer, incoming()).await;
    assert_ne!(seen.sent().trace_id().to_string(), TRACE);
    let ours = request([("traceparent", PARENT), ("x-ours", "1")]);
    let seen = through(&layer, ours).await;
    assert_eq!(seen.sent().trace_id().to_string(), TRACE);
}

#[tokio::test]
async fn parent_based_keeps_the_flag_of_a_discarded_context() {
    let unsampled = PARENT.replace("-01", "-00");
    let based = |header: String, root_sampled: bool| async move {
        let layer = TraceServerLayer::new("edge").boundary(Boundary::Restart);
        let incoming = request([("traceparent", &header)]);
        let seen = if root_sampled {
            through(&layer.sampler(ParentBased::new(Always)), incoming).await
        } else {
            through(&layer.sampler(ParentBased::new(Never)), incoming).await
        };
        assert_ne!(seen.sent().trace_id().to_string(), TRACE);
        seen.sent().flags().is_sampled()
    };
    assert!(based(PARENT.to_owned(), false).await);
    assert!(!based(unsampled, true).await);
    assert!(based("not valid".to_owned(), true).await);
    assert!(!based("not valid".to_owned(), false).await);
}
