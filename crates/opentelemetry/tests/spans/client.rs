//! The spans of attempts.

use http::Request;
use mainstay::Deadline;
use mainstay::trace::{TraceClientLayer, TraceContext};
use tower::{Layer as _, ServiceExt as _};
use tracing::{Instrument as _, info_span};

use crate::fixtures::{
    CALLER, Callee, Reply, Spans, TIMEOUT, assert_child, assert_continues_caller, assert_ids,
    attribute, error, get,
};

const RESENDS: &str = "http.request.resend_count";

#[tokio::test(start_paused = true)]
async fn each_attempt_is_a_span_and_sends_its_id() {
    let (spans, callee) = (Spans::record(), Callee::default());
    let client = callee.then(&[Reply::Status(503), Reply::Reset]).client();
    let call = client.oneshot(get()).instrument(info_span!("job"));
    call.await.unwrap();

    let (attempts, received) = (spans.attempts(), callee.received());
    let expected = [
        (None, Some("503"), Some("503")),
        (Some("1"), None, Some("transport")),
        (Some("2"), Some("200"), None),
    ];
    assert_eq!((attempts.len(), received.len()), (3, 3));
    for ((span, sent), (resends, status, failure)) in attempts.iter().zip(received).zip(expected) {
        assert_eq!(span.name, "GET");
        assert_child(span, &spans.one("job"));
        assert_ids(&sent, span);
        assert_eq!(attribute(span, RESENDS).as_deref(), resends);
        let code = attribute(span, "http.response.status_code");
        assert_eq!((code.as_deref(), error(span).as_deref()), (status, failure));
    }
}

#[tokio::test(start_paused = true)]
async fn hedge_is_a_resend_and_the_loser_is_not_an_error() {
    let (spans, callee) = (Spans::record(), Callee::default());
    let client = callee.client();
    for _ in 0..100 {
        client.clone().oneshot(get()).await.unwrap();
    }
    let before = spans.attempts().len();
    callee.then(&[Reply::Hang]);
    client.oneshot(get()).await.unwrap();

    let [hedge, first] = &spans.attempts()[before..] else {
        panic!("{:#?}", &spans.attempts()[before..]);
    };
    assert_eq!(attribute(hedge, RESENDS).unwrap(), "1");
    assert_eq!(attribute(first, RESENDS), None);
    assert_eq!(attribute(first, "mainstay.cancelled").unwrap(), "true");
    assert_eq!((error(first), error(hedge)), (None, None));
}

#[tokio::test(start_paused = true)]
async fn attempt_that_runs_out_of_time_names_the_limit() {
    let (spans, callee) = (Spans::record(), Callee::default());
    let client = callee.then(&[Reply::Hang]).client();
    client.clone().oneshot(get()).await.unwrap();
    callee.then(&[Reply::Hang]);
    let call = Deadline::within(TIMEOUT / 2).scope(client.oneshot(get()));
    call.await.unwrap_err();

    let errors: Vec<_> = spans.attempts().iter().map(error).collect();
    let errors: Vec<_> = errors.iter().map(Option::as_deref).collect();
    assert_eq!(errors, [Some("timeout"), None, Some("deadline_exceeded")]);
}

#[tokio::test(start_paused = true)]
async fn url_is_recorded_without_secrets() {
    for (url, full, address, port) in [
        ("http://a.test/b", "http://a.test/b", "a.test", "80"),
        ("https://[::1]:9/", "https://[::1]:9/", "::1", "9"),
        (
            "https://ann:secret@a.test/b?key=se=cret&secret",
            "https://a.test/b?key=REDACTED&REDACTED",
            "a.test",
            "443",
        ),
    ] {
        let spans = Spans::record();
        let request = Request::get(url).body(String::new()).unwrap();
        Callee::default().client().oneshot(request).await.unwrap();
        let span = spans.one("GET");
        let keys = ["url.full", "server.address", "server.port"];
        let values = keys.map(|key| attribute(&span, key).unwrap());
        assert_eq!(values, [full, address, port]);
    }
}

#[tokio::test(start_paused = true)]
async fn client_error_statuses_are_errors() {
    for (reply, is_grpc, expected) in [
        (Reply::Status(399), false, None),
        (Reply::Status(400), false, Some("400")),
        (Reply::Status(200), true, None),
        (Reply::Grpc(0), true, None),
        (Reply::Grpc(5), true, Some("NOT_FOUND")),
        (Reply::Grpc(16), true, Some("UNAUTHENTICATED")),
        (Reply::Status(502), true, Some("UNAVAILABLE")),
    ] {
        let (spans, callee) = (Spans::record(), Callee::default());
        let (content, name) = if is_grpc {
            ("application/grpc+proto", "shop.Stock/Get")
        } else {
            ("text/plain", "POST")
        };
        let request = Request::post("/shop.Stock/Get").header("content-type", content);
        let request = request.body(String::new()).unwrap();
        let client = callee.then(&[reply]).client();
        client.oneshot(request).await.unwrap();
        assert_eq!(error(&spans.one(name)).as_deref(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn context_of_the_task_or_the_request_is_the_parent() {
    let (spans, client) = (Spans::record(), Callee::default().client());
    let caller: TraceContext = CALLER.parse().unwrap();
    let call = caller.clone().in_scope(client.clone().oneshot(get()));
    call.await.unwrap();
    let mut request = get();
    request.extensions_mut().insert(caller);
    let call = client.oneshot(request).instrument(info_span!("worker"));
    call.await.unwrap();

    assert_eq!(spans.attempts().len(), 2);
    spans.attempts().iter().for_each(assert_continues_caller);
}

#[tokio::test(start_paused = true)]
async fn attempt_outside_of_any_trace_has_no_parent() {
    let (spans, callee) = (Spans::record(), Callee::default());
    callee.client().oneshot(get()).await.unwrap();
    let span = spans.one("GET");
    assert_eq!(span.parent_span_id, opentelemetry::SpanId::INVALID);
    assert_ids(&callee.received()[0], &span);
}

#[tokio::test(start_paused = true)]
async fn trace_layer_alone_sends_the_id_of_the_innermost_span() {
    mainstay_opentelemetry::install();
    let (spans, callee) = (Spans::record(), Callee::default());
    let call = TraceClientLayer::new("callee").layer(callee.service());
    let call = call.oneshot(get()).instrument(info_span!("job"));
    call.await.unwrap();
    assert_ids(&callee.received()[0], &spans.one("job"));
}
