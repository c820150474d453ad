//! seatbelt's retry, breaker and timeout in the client, and its timeout in the server. seatbelt has
//! no bulkhead, so both have tower's limit.

use std::sync::Arc;

use axum::BoxError;
use axum::error_handling::HandleErrorLayer;
use mainstay_service::{CONCURRENCY, STOCK, TIMEOUT, routes, serve, unavailable};
use seatbelt::breaker::Breaker;
use seatbelt::retry::Retry;
use seatbelt::timeout::Timeout;
use seatbelt::{RecoveryInfo, ResilienceContext};
use tower::layer::layer_fn;
use tower::limit::GlobalConcurrencyLimitLayer;
use tower::load_shed::LoadShedLayer;
use tower::util::MapErrLayer;
use tower::{Layer, ServiceExt, service_fn};

fn recovery(result: &Result<String, BoxError>) -> RecoveryInfo {
    match result {
        Ok(_) => RecoveryInfo::never(),
        Err(_) => RecoveryInfo::retry(),
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let client = reqwest::Client::new();
    let send = service_fn(move |()| {
        let sent = client.get(STOCK).send();
        async { Ok(sent.await?.error_for_status()?.text().await?) }
    });
    let clock = tick::Clock::new_tokio();
    let context = ResilienceContext::new(&clock);
    let layers = (
        GlobalConcurrencyLimitLayer::new(CONCURRENCY),
        Retry::layer("retry", &context)
            .clone_input()
            .recovery_with(|result, _| recovery(result)),
        Breaker::layer("breaker", &context)
            .recovery_with(|result, _| recovery(result))
            .rejected_input_error(|_, _| BoxError::from("the circuit is open")),
        Timeout::layer("timeout", &context)
            .timeout(TIMEOUT)
            .timeout_error(|_| BoxError::from("timed out")),
    );
    let stock = layers.layer(send);
    let fetch = move || stock.oneshot(());

    let timeout = Timeout::layer("timeout", &ResilienceContext::new(&clock))
        .timeout(TIMEOUT)
        .timeout_error(|_| BoxError::from("timed out"));
    // axum clones a layer, and this one is not `Clone`.
    let timeout = Arc::new(timeout);
    let layers = (
        HandleErrorLayer::new(unavailable),
        LoadShedLayer::new(),
        GlobalConcurrencyLimitLayer::new(CONCURRENCY),
        layer_fn(move |inner| timeout.layer(inner)),
        MapErrLayer::new(BoxError::from),
    );
    serve(routes(fetch).layer(layers)).await
}
