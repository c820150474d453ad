//! A shop calls a stock service, which fails once. Both log the caller's trace id, and each attempt
//! has its own span id. `cargo run -p mainstay-tour --bin trace` prints:
//!
//! ```text
//! shop:  trace 0af7651916cd43dd8448eb211c80319c
//! stock: trace 0af7651916cd43dd8448eb211c80319c, 502 Bad Gateway for span <random>
//! stock: trace 0af7651916cd43dd8448eb211c80319c, 200 OK for span <random>
//! the caller gets 200 OK
//! ```

use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::{Request, Response, StatusCode};
use mainstay::retry::RetryLayer;
use mainstay::trace::{TraceClientLayer, TraceContext, TraceServerLayer};
use tower::{BoxError, ServiceBuilder, ServiceExt};

/// Stands in for a service in another process, so it reads only the headers.
async fn stock_service(request: Request<String>) -> Result<Response<String>, BoxError> {
    static IS_FIRST: AtomicBool = AtomicBool::new(true);
    let status = if IS_FIRST.swap(false, Ordering::Relaxed) {
        StatusCode::BAD_GATEWAY
    } else {
        StatusCode::OK
    };
    if let Some(context) = TraceContext::extract(request.headers()) {
        let trace = context.trace_id();
        let span = context.span_id();
        println!("stock: trace {trace}, {status} for span {span}");
    }
    Ok(Response::builder().status(status).body(String::new())?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let stock = ServiceBuilder::new()
        .layer(RetryLayer::http("stock", 3)?)
        // Below the retry layer, it writes a new `traceparent` header for each attempt.
        .layer(TraceClientLayer::new("stock"))
        .service_fn(stock_service);

    let shop = ServiceBuilder::new()
        // It reads the header, and makes the trace current while the handler runs.
        .layer(TraceServerLayer::new("shop"))
        .service_fn(|_: Request<()>| async {
            if let Some(context) = TraceContext::current() {
                println!("shop:  trace {}", context.trace_id());
            }
            stock.clone().oneshot(Request::new(String::new())).await
        });

    let caller = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let request = Request::get("/").header("traceparent", caller).body(())?;
    println!("the caller gets {}", shop.oneshot(request).await?.status());
    Ok(())
}
