//! Four layers of tower-resilience in the client, and its bulkhead and time limit in the server.

use std::sync::Arc;

use axum::BoxError;
use axum::error_handling::HandleErrorLayer;
use mainstay_service::{CONCURRENCY, STOCK, TIMEOUT, routes, serve, unavailable};
use tower::{Layer, ServiceExt, service_fn};
use tower_resilience::bulkhead::BulkheadLayer;
use tower_resilience::circuitbreaker::CircuitBreakerLayer;
use tower_resilience::retry::RetryLayer;
use tower_resilience::timelimiter::TimeLimiterLayer;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let client = reqwest::Client::new();
    let send = service_fn(move |()| {
        let sent = client.get(STOCK).send();
        async { sent.await?.error_for_status()?.text().await }
    });
    let bulkhead = || {
        let builder = BulkheadLayer::builder().max_concurrent_calls(CONCURRENCY);
        builder.reject_when_full().build()
    };
    let timeout = || {
        TimeLimiterLayer::builder()
            .timeout_duration(TIMEOUT)
            .build()
    };
    let layers = (
        bulkhead()?,
        RetryLayer::builder().max_attempts(3).build(),
        CircuitBreakerLayer::builder().build()?,
        timeout(),
    );
    let stock = layers.layer(send.map_err(Arc::new));
    let fetch = async move || Ok(stock.oneshot(()).await?);
    let layers = (HandleErrorLayer::new(unavailable), bulkhead()?, timeout());
    serve(routes(fetch).layer(layers)).await
}
