use axum::middleware::{Next, from_fn};
use axum::{Router, extract::Request, response::Response, routing::get};
use mainstay::stack::{SendWith, Stack};
use mainstay::trace::TraceContext;
use tracing::Instrument;

/// Runs the handler in a span that has the trace id, so that each log line shows it.
async fn log_trace_id(request: Request, next: Next) -> Response {
    let id = TraceContext::current().map(|context| context.trace_id().to_string());
    // At level error, the span stays enabled even if you log only warnings.
    let span = tracing::error_span!("request", trace.id = id);
    next.run(request).instrument(span).await
}

/// Starts a service on a free port, and returns its URL.
async fn start(name: &'static str, routes: Router) -> Result<String, axum::BoxError> {
    // The stack reads the trace headers, so it must be outside the middleware.
    let app = routes.layer(from_fn(log_trace_id)).layer(Stack::server(name).build()?);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, app).into_future());
    Ok(url)
}

async fn reserve() {
    tracing::info!("reserving tea");
}

#[tokio::main]
async fn main() -> Result<(), axum::BoxError> {
    tracing_subscriber::fmt().log_internal_errors(false).init();
    let stock_url = start("stock", Router::new().route("/", get(reserve))).await?;

    let client = reqwest::Client::builder().no_proxy().build()?; // both services are local
    let caller = client.clone();
    let stock = Stack::client("stock").trace().build()?; // sends the trace headers
    let order = async move || {
        let result = client.get(stock_url).send_with(&stock).await;
        tracing::info!("handled an order for tea");
        result.map(|response| response.status())
    };
    let api_url = start("api", Router::new().route("/", get(order))).await?;

    caller.get(api_url).send().await?.error_for_status()?;
    Ok(())
}
