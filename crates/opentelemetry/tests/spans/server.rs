//! The spans of requests, and the contexts that pass through a server.

use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context, Waker};

use axum::Router;
use axum::body::Body;
use axum::routing::{MethodRouter, any};
use http::{Request, StatusCode};
use mainstay::stack::Stack;
use mainstay::trace::{Boundary, TraceContext};
use mainstay_opentelemetry::WithOpenTelemetry as _;
use opentelemetry::SpanId;
use opentelemetry::trace::SpanKind;
use opentelemetry_sdk::trace::Sampler;
use tower::ServiceExt as _;
use tracing::{Instrument as _, info_span};

use crate::fixtures::{
    CALLER, CALLER_SPAN, Callee, Spans, TIMEOUT, TRACE, assert_child, assert_continues_caller,
    assert_ids, attribute, calling, error, get, post, server,
};

const NAME: &str = "POST /orders/{id}";

fn edge(handler: MethodRouter, boundary: Boundary, decision: bool) -> Router {
    let sampler = move |_: &TraceContext, _: Option<&TraceContext>| decision;
    let stack = Stack::server("edge").map_trace(|it| it.boundary(boundary).sampler(sampler));
    let router = Router::new().route("/orders/{id}", handler);
    router.layer(stack.opentelemetry().build().unwrap())
}

#[tokio::test(start_paused = true)]
async fn request_continues_the_trace_of_its_caller() {
    let (spans, callee) = (Spans::record(), Callee::default());
    let request = Request::post("/v1/orders/7?token=secret").header("traceparent", CALLER);
    let request = request.header("host", "shop.test:8080").body(Body::empty());
    let server = Router::new().nest("/v1", server(calling(callee.client())));
    let call = server.oneshot(request.unwrap());
    call.instrument(info_span!("connection")).await.unwrap();

    let span = spans.one("POST /v1/orders/{id}");
    assert_eq!(span.span_kind, SpanKind::Server);
    assert_continues_caller(&span);
    assert_child(&spans.one("GET"), &span);
    assert_ids(&callee.received()[0], &spans.one("GET"));
    for (key, value) in [
        ("http.request.method", "POST"),
        ("http.route", "/v1/orders/{id}"),
        ("http.response.status_code", "200"),
        ("url.scheme", "http"),
        ("url.path", "/v1/orders/7"),
        ("url.query", "token=REDACTED"),
        ("server.address", "shop.test"),
        ("server.port", "8080"),
    ] {
        assert_eq!(attribute(&span, key).as_deref(), Some(value), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn handler_gets_the_exported_span_id_from_each_source() {
    let spans = Spans::record();
    let (sender, found) = std::sync::mpsc::channel();
    let handler = any(async move |request: Request<Body>| {
        let attached = request.extensions().get::<TraceContext>().cloned();
        let places = [
            TraceContext::extract(&request),
            TraceContext::current(),
            attached,
        ];
        sender.send(places).unwrap();
    });
    post(server(handler), &[]).await;
    for context in found.try_recv().unwrap() {
        assert_ids(&context.unwrap(), &spans.one(NAME));
    }
}

#[tokio::test(start_paused = true)]
async fn missing_invalid_or_untrusted_context_starts_a_root() {
    let parent = ("traceparent", CALLER);
    let state = ("tracestate", "a=1");
    for (headers, boundary, kept) in [
        (&[state][..], Boundary::Continue, ""),
        (&[("traceparent", &CALLER[1..])], Boundary::Continue, ""),
        (&[parent, parent, state], Boundary::Continue, ""),
        (&[parent, state], Boundary::Restart, ""),
        (&[parent, state], Boundary::RestartKeepState, "a=1"),
    ] {
        let (spans, callee) = (Spans::record(), Callee::default());
        post(edge(calling(callee.client()), boundary, true), headers).await;
        let (span, sent) = (spans.one(NAME), &callee.received()[0]);
        assert_eq!(span.parent_span_id, SpanId::INVALID);
        assert_ne!(span.span_context.trace_id().to_string(), TRACE);
        assert_child(&spans.one("GET"), &span);
        assert_ids(sent, &spans.one("GET"));
        assert_eq!(sent.state().as_str(), kept);
    }
}

#[tokio::test(start_paused = true)]
async fn flags_and_state_of_level_2_reach_the_callee() {
    for flags in 0..4 {
        let (spans, callee) = (Spans::record(), Callee::default());
        let parent = format!("00-{TRACE}-{CALLER_SPAN}-0{flags}");
        let headers = [
            ("traceparent", &*parent),
            ("tracestate", "a@@b=1"),
            ("tracestate", "c=2"),
        ];
        post(server(calling(callee.client())), &headers).await;
        let sent = &callee.received()[0];
        assert_eq!(sent.trace_id().to_string(), TRACE);
        assert_ne!(sent.span_id().to_string(), CALLER_SPAN);
        assert_eq!(sent.flags().bits(), flags);
        assert_eq!(sent.state().as_str(), "a@@b=1,c=2");
        assert_eq!(spans.all().len(), usize::from(flags % 2) * 2);
    }
}

#[tokio::test(start_paused = true)]
async fn new_trace_is_recorded_only_if_both_samplers_agree() {
    for (sampler, ours, is_recorded) in [
        (Sampler::AlwaysOn, true, true),
        (Sampler::AlwaysOn, false, false),
        (Sampler::AlwaysOff, true, false),
    ] {
        let (spans, callee) = (Spans::with(sampler, "info"), Callee::default());
        post(
            edge(calling(callee.client()), Boundary::Continue, ours),
            &[],
        )
        .await;
        assert_eq!(callee.received()[0].flags().is_sampled(), is_recorded);
        assert_eq!(spans.all().len(), usize::from(is_recorded) * 2);
    }
}

#[tokio::test(start_paused = true)]
async fn trace_continues_if_our_spans_are_filtered_out() {
    let spans = Spans::with(Sampler::AlwaysOn, "spans=info");
    let callee = Callee::default();
    let client = callee.client();
    let handler = any(async move || {
        let call = client.oneshot(get()).instrument(info_span!("handler"));
        call.await.unwrap();
    });
    post(server(handler), &[("traceparent", CALLER)]).await;
    assert_eq!(spans.all().len(), 1);
    assert_continues_caller(&spans.one("handler"));
    assert_ids(&callee.received()[0], &spans.one("handler"));
}

#[tokio::test(start_paused = true)]
async fn context_is_forwarded_without_opentelemetry() {
    let _subscriber = tracing::subscriber::set_default(tracing_subscriber::registry());
    let callee = Callee::default();
    let server = server(calling(callee.client()));
    post(server, &[("traceparent", CALLER)]).await;
    assert_eq!(callee.received(), [CALLER.parse().unwrap()]);
}

#[tokio::test(start_paused = true)]
async fn only_faults_of_the_server_are_errors() {
    let grpc = |code| any(async move || [("grpc-status", code)]);
    let (text, rpc) = ("text/plain", "application/grpc");
    for (handler, content, name, expected) in [
        (any(StatusCode::NOT_FOUND), text, NAME, None),
        (any(StatusCode::BAD_GATEWAY), text, NAME, Some("502")),
        (any(StatusCode::BAD_REQUEST), rpc, NAME, None),
    ] {
        let spans = Spans::record();
        post(server(handler), &[("content-type", content)]).await;
        assert_eq!(error(&spans.one(name)).as_deref(), expected);
    }
    for (handler, name, expected) in [
        (grpc("5"), "orders/7", None),
        (grpc("13"), "orders/7", Some("INTERNAL")),
        (grpc("12"), "grpc", Some("UNIMPLEMENTED")),
    ] {
        let spans = Spans::record();
        let stack = Stack::server("api").opentelemetry().build().unwrap();
        let like_tonic = Router::new().route("/orders/{*rest}", handler);
        post(like_tonic.layer(stack), &[("content-type", rpc)]).await;
        assert_eq!(error(&spans.one(name)).as_deref(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn rejection_has_the_status_that_the_caller_gets() {
    let spans = Spans::record();
    let status = post(server(any(pending::<()>)), &[]).await;
    assert!(status >= 500);
    assert_eq!(error(&spans.one(NAME)), Some(status.to_string()));
}

#[tokio::test(start_paused = true)]
async fn dropped_request_is_cancelled_and_a_panic_is_an_error() {
    async fn panics() {
        panic!("in the handler");
    }
    let spans = Spans::record();
    let call = post(server(any(pending::<()>)), &[]);
    tokio::time::timeout(TIMEOUT, call).await.unwrap_err();
    let call = tokio::spawn(post(server(any(panics)), &[]));
    call.await.unwrap_err();

    let [dropped, panicked] = &spans.all()[..] else {
        panic!("{:#?}", spans.all());
    };
    assert_eq!(attribute(dropped, "mainstay.cancelled").unwrap(), "true");
    assert_eq!(error(dropped), None);
    assert_eq!(error(panicked).unwrap(), "panic");
}

#[tokio::test(start_paused = true)]
async fn panic_that_an_outer_layer_catches_is_an_error() {
    async fn panics() {
        std::panic::resume_unwind(Box::new(()));
    }
    let spans = Spans::record();
    let request = Request::post("/orders/7").body(Body::empty()).unwrap();
    let mut call = Box::pin(server(any(panics)).oneshot(request));
    let mut cx = Context::from_waker(Waker::noop());
    assert!(catch_unwind(AssertUnwindSafe(|| call.as_mut().poll(&mut cx))).is_err());
    drop(call);
    assert_eq!(error(&spans.one(NAME)).unwrap(), "panic");
    assert_eq!(attribute(&spans.one(NAME), "mainstay.cancelled"), None);
}

#[tokio::test(start_paused = true)]
async fn unknown_method_and_path_are_not_in_the_name() {
    let spans = Spans::record();
    let request = Request::builder().method("BREW").uri("/tea/7");
    let call = server(any(())).oneshot(request.body(Body::empty()).unwrap());
    call.await.unwrap();
    let span = spans.one("HTTP");
    assert_eq!(attribute(&span, "http.request.method").unwrap(), "_OTHER");
    let original = attribute(&span, "http.request.method_original");
    assert_eq!(original.unwrap(), "BREW");
}
