//! A service that calls other services, and exports its spans over OTLP. The W3C's validation suite
//! calls it (<https://github.com/w3c/trace-context>, folder `test`).
//!
//! The service takes a POST with a JSON array of `{"url": .., "arguments": ..}`. It POSTs each
//! `arguments` to its `url`, and responds after all calls have completed.
//!
//! ```text
//! export OTEL_SERVICE_NAME=relay OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4318
//! export NO_PROXY=127.0.0.1   # for the exporter
//! cargo run -p mainstay-opentelemetry --example otlp_service -- 5000
//!
//! git clone https://github.com/w3c/trace-context && cd trace-context/test
//! pip install aiohttp
//! STRICT_LEVEL=2 SPEC_LEVEL=2 python3 test.py http://127.0.0.1:5000/
//! ```

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, header::CONTENT_TYPE};
use axum::{Json, Router, routing::post};
use mainstay::stack::{HttpStack, SendWith as _, Stack};
use mainstay_opentelemetry::WithOpenTelemetry as _;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::trace::SdkTracerProvider;
use serde_json::Value;
use tokio::net::TcpListener;
use tower::BoxError;
use tracing_subscriber::{filter::LevelFilter, prelude::*};

type Peers = (reqwest::Client, Arc<dyn HttpStack>);

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let port = std::env::args().nth(1);
    let port = port.map_or(Ok(5000), |port| port.parse::<u16>())?;

    let exporter = SpanExporter::builder().with_http().build()?;
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(exporter)
        .build();
    let spans = tracing_opentelemetry::layer().with_tracer(provider.tracer("relay"));
    let spans = spans.with_filter(LevelFilter::INFO);
    tracing_subscriber::registry().with(spans).init();

    let peers = Stack::client("peers").opentelemetry().build()?;
    let client = reqwest::Client::builder()
        .no_proxy() // the validation suite runs on this machine
        .redirect(reqwest::redirect::Policy::limited(0))
        .build()?;
    let peers: Peers = (client, Arc::new(peers));
    let api = Stack::server("api").opentelemetry().build()?;
    let router = Router::new().route("/", post(call_each)).layer(api);

    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    println!("listening on http://{}", listener.local_addr()?);
    axum::serve(listener, router.with_state(peers))
        .with_graceful_shutdown(async { drop(tokio::signal::ctrl_c().await) })
        .await?;
    // Exports the last spans.
    Ok(provider.shutdown()?)
}

async fn call_each(
    State((client, stack)): State<Peers>,
    Json(calls): Json<Vec<Value>>,
) -> Result<(), StatusCode> {
    for call in calls {
        let url = call["url"].as_str().ok_or(StatusCode::BAD_REQUEST)?;
        let request = client.post(url).header(CONTENT_TYPE, "application/json");
        let request = request.body(call["arguments"].to_string());
        let response = request.send_with(&stack).await;
        if !response.is_ok_and(|response| response.status().is_success()) {
            return Err(StatusCode::BAD_GATEWAY);
        }
    }
    Ok(())
}
