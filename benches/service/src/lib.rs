//! The parts that all programs share. Each serves `/orders`, which calls `/stock` on the same port.

use std::time::Duration;

use axum::http::StatusCode;
use axum::routing::get;
use axum::{BoxError, Router};
use tokio::net::TcpListener;

pub const STOCK: &str = "http://127.0.0.1:3000/stock";
pub const TIMEOUT: Duration = Duration::from_secs(2);
pub const CONCURRENCY: usize = 1_000;

/// Returns the routes. `fetch` reads [`STOCK`].
pub fn routes<F>(fetch: impl FnOnce() -> F + Clone + Send + Sync + 'static) -> Router
where
    F: Future<Output = Result<String, BoxError>> + Send,
{
    let orders = async || fetch().await.map_err(|_| StatusCode::BAD_GATEWAY);
    Router::new()
        .route("/orders", get(orders))
        .route("/stock", get(async || "in stock"))
}

pub async fn serve(app: Router) -> Result<(), BoxError> {
    let listener = TcpListener::bind("127.0.0.1:3000").await?;
    Ok(axum::serve(listener, app).await?)
}

/// Responds to a request that a layer has rejected.
pub async fn unavailable<E>(_: E) -> StatusCode {
    StatusCode::SERVICE_UNAVAILABLE
}
