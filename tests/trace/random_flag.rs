//! A new trace has no random flag, because older tracers discard a header that has it.

use axum::body::Body;
use axum::{Router, routing::get};
use mainstay::Rng;
use mainstay::stack::Stack;
use mainstay::trace::{TraceClientLayer, TraceContext};
use tower::{Layer as _, ServiceExt as _};

use crate::fixtures::{Callee, PARENT};

/// Makes an outgoing call, and returns the flags that it has sent.
async fn sent_flags() -> String {
    let callee = Callee::default();
    let client = TraceClientLayer::new("stock").layer(callee.clone());
    client.oneshot(http::Request::new(())).await.unwrap();
    let header = callee.last().all("traceparent").concat();
    header.rsplit('-').next().unwrap().to_owned()
}

/// Returns the flags that the handler of `routes` sends, for a request with these incoming flags.
async fn flags_behind_server(routes: Router, incoming: Option<&str>) -> String {
    let mut request = http::Request::get("/");
    if let Some(flags) = incoming {
        request = request.header("traceparent", PARENT.replace("-01", &format!("-{flags}")));
    }
    let app = routes.layer(Stack::server("api").build().unwrap());
    let response = app.oneshot(request.body(Body::empty()).unwrap()).await;
    let body = axum::body::to_bytes(response.unwrap().into_body(), 2).await;
    String::from_utf8(body.unwrap().into()).unwrap()
}

fn routes() -> Router {
    Router::new().route("/", get(sent_flags))
}

#[tokio::test]
async fn new_trace_of_client_job_or_server_has_flags_01() {
    assert_eq!(sent_flags().await, "01");
    let root = TraceContext::root(&Rng::thread());
    assert_eq!(root.in_scope(sent_flags()).await, "01");
    assert_eq!(flags_behind_server(routes(), None).await, "01");
}

#[tokio::test]
async fn inherited_flags_are_sent_on() {
    for flags in ["00", "01", "02", "03"] {
        assert_eq!(flags_behind_server(routes(), Some(flags)).await, flags);
    }
}
