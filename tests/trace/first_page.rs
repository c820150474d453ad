use axum::{Router, routing::get};
use mainstay::stack::{SendWith, Stack};
use mainstay::trace::TraceContext;

fn trace_id() -> Option<String> {
    TraceContext::current().map(|context| context.trace_id().to_string())
}

/// Starts a service on a free port, and returns its URL.
async fn start(name: &'static str, routes: Router) -> Result<String, axum::BoxError> {
    let app = routes.layer(Stack::server(name).build()?); // reads the trace headers
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, app).into_future());
    Ok(url)
}

async fn reserve() {
    tracing::info!(trace_id = trace_id(), "reserving tea");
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
        tracing::info!(trace_id = trace_id(), "handled an order for tea");
        result.map(|response| response.status())
    };
    let api_url = start("api", Router::new().route("/", get(order))).await?;

    caller.get(api_url).send().await?.error_for_status()?;
    Ok(())
}
