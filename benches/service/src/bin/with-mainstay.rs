//! The README's client stack, and `Stack::server`.

use axum::BoxError;
use mainstay::http::CollectBodyLayer;
use mainstay::stack::{ClientStack, SendWith, Stack};
use mainstay_service::{STOCK, TIMEOUT, routes, serve};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let client = reqwest::Client::new();
    let stock: ClientStack = Stack::client("stock")
        .timeout(TIMEOUT)
        .deadline(5 * TIMEOUT)
        .around_attempt(CollectBodyLayer::new("stock"))
        .build()?
        .into();
    let fetch = async move || {
        let response = client.get(STOCK).send_with(&stock).await?;
        Ok(response.error_for_status()?.text().await?)
    };
    serve(routes(fetch).layer(Stack::server("shop").build()?)).await
}
