//! reqwest-retry in the client, and tower's limit and timeout in the server.

use axum::BoxError;
use axum::error_handling::HandleErrorLayer;
use mainstay_service::{CONCURRENCY, STOCK, TIMEOUT, routes, serve, unavailable};
use reqwest_middleware::ClientBuilder;
use reqwest_retry::RetryTransientMiddleware;
use reqwest_retry::policies::ExponentialBackoff;
use tower::limit::GlobalConcurrencyLimitLayer;
use tower::load_shed::LoadShedLayer;
use tower::timeout::TimeoutLayer;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let policy = ExponentialBackoff::builder().build_with_max_retries(2);
    let client = ClientBuilder::new(reqwest::Client::builder().timeout(TIMEOUT).build()?)
        .with(RetryTransientMiddleware::new_with_policy(policy))
        .build();
    let fetch = async move || {
        let response = client.get(STOCK).send().await?;
        Ok(response.error_for_status()?.text().await?)
    };
    let layers = (
        HandleErrorLayer::new(unavailable),
        LoadShedLayer::new(),
        GlobalConcurrencyLimitLayer::new(CONCURRENCY),
        TimeoutLayer::new(TIMEOUT),
    );
    serve(routes(fetch).layer(layers)).await
}
