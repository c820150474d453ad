use axum::{Router, extract::Request, routing::get};
use http::HeaderMap;
use mainstay::trace::TraceContext;
use tower_http::trace::TraceLayer;
use tracing::Instrument as _;

use crate::guide::log::Log;
use crate::handlers::{request, routes, send, status_of_drained_upload};

pub(super) const ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

pub(super) fn traceparent() -> String {
    format!("00-{ID}-00f067aa0ba902b7-01")
}

fn traced(routes: Router) -> Result<Router, mainstay::ConfigError> {
    let stack = mainstay::stack::Stack::server("shop").trace_span();
    Ok(routes.layer(stack.build()?))
}

async fn send_traced(app: &Router, path: &str) -> u16 {
    let mut request = request(path);
    let headers = request.headers_mut();
    headers.insert("traceparent", traceparent().parse().unwrap());
    send(app, request).await.status().as_u16()
}

/// Returns whether the only line with `text` has the caller's trace id.
fn has_id(log: &Log, text: &str) -> bool {
    let lines = log.lines_with(text);
    assert_eq!(lines.len(), 1, "{text}: {lines:?}");
    lines[0].contains(ID)
}

fn current_id() -> Option<String> {
    TraceContext::current().map(|context| context.trace_id().to_string())
}

#[tokio::test(start_paused = true)]
async fn warning_has_the_id_only_with_the_span() {
    let routes = || Router::new().route("/", get(async || tracing::warn!("sold out")));
    let stack = mainstay::stack::Stack::server("shop").build().unwrap();
    for (app, expected) in [
        (traced(routes()).unwrap(), true),
        (routes().layer(stack), false),
    ] {
        let (log, _default) = Log::capture("warn");
        send_traced(&app, "/").await;
        assert_eq!(has_id(&log, "sold out"), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn filter_of_own_crates_must_also_name_mainstay() {
    let handler = async || tracing::warn!(target: "shop", "sold out");
    let app = traced(Router::new().route("/", get(handler))).unwrap();
    for (filter, expected) in [("shop=info", false), ("shop=info,mainstay=info", true)] {
        let (log, _default) = Log::capture(filter);
        send_traced(&app, "/").await;
        assert_eq!(has_id(&log, "sold out"), expected, "{filter}");
    }
}

#[tokio::test(start_paused = true)]
async fn span_covers_a_custom_layer_in_either_order() {
    let own = tower::util::MapRequestLayer::new(|request: Request| {
        tracing::warn!("in the layer");
        request
    });
    let server = || mainstay::stack::Stack::server("shop");
    let early = server().trace_span().around_handler(own.clone());
    let late = server().around_handler(own).trace_span();
    for app in [
        routes().layer(early.build().unwrap()),
        routes().layer(late.build().unwrap()),
    ] {
        let (log, _default) = Log::capture("warn");
        send_traced(&app, "/ok").await;
        assert!(has_id(&log, "in the layer"));
    }
}

#[tokio::test(start_paused = true)]
async fn unread_upload_is_drained() {
    let app = traced(routes()).unwrap();
    assert_eq!(status_of_drained_upload(&app, "/ok").await, 405);
}

#[tokio::test(start_paused = true)]
async fn outer_layer_logs_the_id_only_with_an_empty_field() {
    let plain = |_: &Request| tracing::error_span!("http");
    let with_field = |_: &Request| tracing::error_span!("http", trace_id = tracing::field::Empty);
    for (span, expected) in [(plain as fn(&Request) -> _, false), (with_field, true)] {
        let (log, _default) = Log::capture("warn");
        let outer = TraceLayer::new_for_http().make_span_with(span);
        let app = traced(routes()).unwrap().layer(outer);
        assert_eq!(send_traced(&app, "/hang").await, 504);
        assert_eq!(has_id(&log, "Status code: 504"), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn spawned_task_needs_the_context_and_the_span() {
    async fn task(name: &str) -> Option<String> {
        tracing::warn!("in the {name} task");
        tokio::task::yield_now().await;
        current_id()
    }
    let handler = async || {
        assert_eq!(tokio::spawn(task("plain")).await.unwrap(), None);
        let context = TraceContext::current().unwrap();
        let scoped = tokio::spawn(context.in_scope(task("scoped")).in_current_span());
        assert_eq!(scoped.await.unwrap().as_deref(), Some(ID));
    };
    let (log, _default) = Log::capture("warn");
    send_traced(
        &traced(Router::new().route("/", get(handler))).unwrap(),
        "/",
    )
    .await;
    assert!(!has_id(&log, "plain task"));
    assert!(has_id(&log, "scoped task"));
}

#[tokio::test(start_paused = true)]
async fn message_carries_the_trace_of_a_background_job() {
    let job = async {
        let context = TraceContext::current().unwrap();
        let (mut map, mut list) = (HeaderMap::new(), Vec::<(String, String)>::new());
        assert!(TraceContext::extract(&list).is_none());
        context.inject(&mut map);
        context.inject(&mut list);
        (current_id(), map, list)
    };
    let root = TraceContext::root(&mainstay::Rng::thread());
    let (id, map, list) = root.in_scope(job).await;
    for context in [TraceContext::extract(&map), TraceContext::extract(&list)] {
        assert_eq!(context.unwrap().in_scope(async { current_id() }).await, id);
    }
}

#[test]
fn inject_sends_the_span_id_unchanged() {
    let headers = vec![("traceparent".to_owned(), traceparent())];
    let mut sent = Vec::<(String, String)>::new();
    TraceContext::extract(&headers).unwrap().inject(&mut sent);
    assert_eq!(sent, headers);
}

/// The table "The order" of `docs/middleware.md`.
#[tokio::test(start_paused = true)]
async fn debug_line_of_a_rejection_has_the_id() {
    let (log, _default) = Log::capture("mainstay=debug");
    assert_eq!(send_traced(&traced(routes()).unwrap(), "/hang").await, 504);
    let lines = log.lines_with(&format!("trace_id={ID}"));
    let is_timeout = |line: &String| line.contains("DEBUG") && line.contains(r#"kind="timeout""#);
    assert!(lines.iter().any(is_timeout), "{:#?}", log.lines_with(""));
}
