//! The service without layers.

use axum::BoxError;
use mainstay_service::{STOCK, routes, serve};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let client = reqwest::Client::new();
    let fetch = async move || {
        let response = client.get(STOCK).send().await?;
        Ok(response.error_for_status()?.text().await?)
    };
    serve(routes(fetch)).await
}
