//! A new trace has no random flag, because older tracers discard a header that has it.

use axum::body::Body;
use axum::middleware::{Next, from_fn};
use axum::{Router, extract::Request, response::Response, routing::get};
use mainstay::Rng;
use mainstay::stack::Stack;
use mainstay::trace::{TraceClientLayer, TraceContext};
use tower::{Layer as _, ServiceExt as _};

use crate::fixtures::{Callee, PARENT};

/// The middleware of `docs/upgrading.md`.
async fn set_random_flag(mut request: Request, next: Next) -> Response {
    let Some(root) = TraceContext::current().filter(TraceContext::is_root) else {
        return next.run(request).await;
    };
    let flags = root.flags().random(true);
    let root = root.with_flags(flags);
    request.extensions_mut().insert(root.clone()); // for a gateway that forwards the request
    root.in_scope(next.run(request)).await
}

/// Makes an outgoing call, and returns the flags that it has sent.
async fn sent_flags() -> String {
    flags_of_call(http::Request::default()).await
}

async fn flags_of_call(request: http::Request<()>) -> String {
    let callee = Callee::default();
    let client = TraceClientLayer::new("stock").layer(callee.clone());
    client.oneshot(request).await.unwrap();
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
    let job = TraceContext::root(&Rng::thread());
    assert_eq!(job.in_scope(sent_flags()).await, "01");
    assert_eq!(flags_behind_server(routes(), None).await, "01");
}

#[tokio::test]
async fn inherited_flags_are_sent_on() {
    for flags in ["00", "01", "02", "03"] {
        assert_eq!(flags_behind_server(routes(), Some(flags)).await, flags);
    }
}

#[tokio::test]
async fn upgrade_step_sets_the_flag_only_on_new_traces() {
    let root = TraceContext::root(&Rng::thread());
    let flags = root.flags().random(true);
    assert_eq!(root.with_flags(flags).in_scope(sent_flags()).await, "03");

    let restoring = routes().layer(from_fn(set_random_flag));
    assert_eq!(flags_behind_server(restoring.clone(), None).await, "03");
    assert_eq!(flags_behind_server(restoring, Some("01")).await, "01");

    let forward = async |request: Request| flags_of_call(request.map(drop)).await;
    let gateway = Router::new().route("/", get(forward));
    let gateway = gateway.layer(from_fn(set_random_flag));
    assert_eq!(flags_behind_server(gateway, None).await, "03");
}
