//! An axum server on a free port, and a client.

use axum::Router;
use mainstay::status::Health;
use reqwest::{Client, Response};
use tokio::net::TcpListener;
use tokio::task::AbortHandle;

/// The address of a server that ends with its test.
pub(crate) struct Server {
    pub(crate) address: String,
    task: AbortHandle,
}

impl Server {
    /// Serves the health's routes under `/status`.
    pub(crate) async fn nested(health: &Health) -> Self {
        Self::of(Router::new().nest("/status", health.router())).await
    }

    pub(crate) async fn of(app: Router) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let task = tokio::spawn(async { axum::serve(listener, app).await.unwrap() });
        Self {
            address,
            task: task.abort_handle(),
        }
    }

    pub(crate) async fn get(&self, path: &str) -> Response {
        let client = Client::builder().no_proxy().build().unwrap();
        let request = client.get(format!("{}{path}", self.address));
        request.send().await.unwrap()
    }

    /// Returns the status code and the text.
    pub(crate) async fn read(&self, path: &str) -> (u16, String) {
        let response = self.get(path).await;
        (response.status().as_u16(), response.text().await.unwrap())
    }

    pub(crate) async fn json(&self, path: &str) -> serde_json::Value {
        serde_json::from_str(&self.read(path).await.1).unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}
