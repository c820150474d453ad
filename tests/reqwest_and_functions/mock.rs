//! A server on a local port that follows a script, and the stacks and clients that call it.

use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::StatusCode;
use mainstay::breaker::BreakerConfig;
use mainstay::retry::RetryConfig;
use mainstay::stack::{HttpClient, Stack, StackBuilder};
use test_support::{refusing_address, stop_listening};
use tokio::net::{TcpListener, TcpStream};

/// The server's reaction to one request.
#[derive(Clone)]
pub(crate) enum Act {
    Status(u16),
    Redirect(u16, String),
    Hang,
    HangInBody,
    Delay(Duration),
}

pub(crate) struct Mock {
    pub(crate) url: String,
    requests: Arc<Mutex<Vec<Arc<http::Request<Bytes>>>>>,
}

impl Mock {
    /// Starts a server that follows `script`, and then responds with 200.
    pub(crate) async fn start(script: impl IntoIterator<Item = Act>) -> Self {
        let script = Arc::new(Mutex::new(VecDeque::from_iter(script)));
        let requests = Arc::<Mutex<Vec<_>>>::default();
        let seen = Arc::clone(&requests);
        let app = Router::new().fallback(async move |request: Request| {
            let (head, body) = request.into_parts();
            let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
            let request = http::Request::from_parts(head, body);
            seen.lock().unwrap().push(Arc::new(request));
            let act = script.lock().unwrap().pop_front();
            respond(act).await
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, app).into_future());
        Self { url, requests }
    }

    /// Starts a server whose first response is a 502.
    pub(crate) async fn failing_once() -> Self {
        Self::start([Act::Status(502)]).await
    }

    pub(crate) fn bodies(&self) -> Vec<Bytes> {
        let requests = self.requests.lock().unwrap();
        requests.iter().map(|each| each.body().clone()).collect()
    }

    /// Returns the header `name` of each request, or an empty text.
    pub(crate) fn headers(&self, name: &str) -> Vec<String> {
        let requests = self.requests.lock().unwrap();
        let values = requests.iter().map(|each| each.headers().get(name));
        let text = |value: &http::HeaderValue| value.to_str().unwrap().to_owned();
        values.map(|it| it.map_or_default(text)).collect()
    }
}

async fn respond(act: Option<Act>) -> Response {
    let status = |code| StatusCode::from_u16(code).unwrap();
    match act {
        None => "done".into_response(),
        Some(Act::Status(code)) => status(code).into_response(),
        Some(Act::Redirect(code, to)) => (status(code), [("location", to)]).into_response(),
        Some(Act::Delay(time)) => {
            tokio::time::sleep(time).await;
            "late".into_response()
        }
        Some(Act::HangInBody) => {
            let frames = futures::stream::pending::<std::io::Result<Bytes>>();
            axum::body::Body::from_stream(frames).into_response()
        }
        Some(Act::Hang) => std::future::pending().await,
    }
}

/// Returns the URL of a port that refuses connections.
pub(crate) fn refusing() -> String {
    format!("http://{}/", refusing_address())
}

/// Accepts one connection, and refuses all later ones.
pub(crate) async fn accept_last(listener: TcpListener) -> TcpStream {
    let (connection, _) = listener.accept().await.unwrap();
    stop_listening(listener.into_std().unwrap());
    connection
}

/// Windows refuses connections too slowly for the minimum calls of the default breaker.
pub(crate) fn opens_at_once() -> BreakerConfig {
    BreakerConfig::default().consecutive_failures(NonZeroU32::MIN)
}

pub(crate) fn client() -> reqwest::Client {
    reqwest::Client::builder().no_proxy().build().unwrap()
}

/// Starts the default stack, with short waits between its three attempts.
pub(crate) fn stack() -> StackBuilder<HttpClient> {
    Stack::client("api").retry(RetryConfig::default().base_delay(Duration::from_millis(1)))
}
