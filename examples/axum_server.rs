//! A server with limits on concurrency and time. It rejects excess requests early, with a response
//! that clients can parse.
//!
//! ```text
//! cargo run --example axum_server            # serves on 127.0.0.1:3000; takes a port as argument
//!
//! curl -i http://127.0.0.1:3000/             # 200
//! curl -i http://127.0.0.1:3000/health       # 200, even if the server is busy
//! curl -i http://127.0.0.1:3000/slow         # 504 after one second: the handler takes too long
//! for i in 1 2 3 4; do curl -s -o /dev/null -w '%{http_code}\n' http://127.0.0.1:3000/slow & done
//!                                            # 503 immediately for two of them, 504 for the others
//! ```

use std::time::Duration;

use axum::{Router, routing::get};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::DeadlineServerLayer;
use mainstay::http::{DrainBodyLayer, route};
use mainstay::timeout::TimeoutLayer;
use mainstay::trace::{TraceContext, TraceServerLayer};
use tokio::net::TcpListener;
use tower::BoxError;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let port: u16 = match std::env::args().nth(1) {
        Some(port) => port.parse()?,
        None => 3000,
    };
    // Rejections are logged at level debug, with the id of the request's trace.
    tracing_subscriber::fmt()
        .log_internal_errors(false)
        .with_max_level(tracing::Level::DEBUG)
        .init();

    // The outermost layer comes first. `route` turns rejections into `application/problem+json`.
    let stack = route((
        TraceServerLayer::new("api"),
        // A caller may ask for less time in a header, but not for more.
        DeadlineServerLayer::http("api", Duration::from_secs(30))?,
        // Two is easy to reach with curl. Choose the number that the resource behind the handlers
        // can serve.
        BulkheadLayer::http("api", BulkheadConfig::default().concurrency(2))?,
        TimeoutLayer::http("api", Duration::from_secs(1))?,
    ));

    let router = Router::new()
        .route("/", get(hello))
        .route("/slow", get(slow))
        .layer(stack)
        // Added after the stack, because a busy server must not fail its health check.
        .route("/health", get(async || "ok\n"))
        // Outermost. Without it, a rejected upload breaks the connection of a proxy.
        .layer(DrainBodyLayer::new());

    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    println!("listening on http://{}", listener.local_addr()?);
    axum::serve(listener, router).await?;
    Ok(())
}

async fn hello() -> &'static str {
    let trace = TraceContext::current().expect("the trace layer is outside of the handler");
    tracing::info!(trace_id = %trace.trace_id(), "said hello");
    "hello\n"
}

async fn slow() -> &'static str {
    tokio::time::sleep(Duration::from_secs(60)).await;
    "at last\n"
}
