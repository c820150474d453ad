//! A server on a local port, for tests with a paused clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use axum::response::{IntoResponse, Response};
use axum::serve::ListenerExt;
use axum::{Router, body::Body};
use http::StatusCode;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

// Each SDK accepts these two bodies.
const SUCCESS: &str =
    r#"{"id":"7","object":"chat.completion","created":0,"model":"any","choices":[]}"#;
const FAILURE: &str = r#"{"message":"failed","error":{"message":"failed"}}"#;

const LATENCY: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug)]
pub enum Behaviour {
    /// Each response takes this long.
    Slow(Duration),
    /// The headers arrive at once, and the body after this time.
    SilentBody(Duration),
    /// Responds with 503 for this long.
    Outage(Duration),
    /// Responds with 429 for this long, and sends that time in `Retry-After`.
    RateLimit(Duration),
    /// The first requests get this status.
    FirstFail {
        requests: usize,
        status: u16,
    },
    FirstHangs,
}

impl Behaviour {
    async fn respond(self, number: usize, elapsed: Duration) -> Response {
        sleep(LATENCY).await;
        match self {
            Self::Slow(time) => {
                sleep(time).await;
                SUCCESS.into_response()
            }
            Self::SilentBody(time) => {
                let body = futures_util::stream::once(async move {
                    sleep(time).await;
                    std::io::Result::Ok(SUCCESS)
                });
                Body::from_stream(body).into_response()
            }
            Self::Outage(time) if elapsed < time => failure(503),
            Self::RateLimit(time) if elapsed < time => {
                ([("retry-after", time.as_secs())], failure(429)).into_response()
            }
            Self::FirstFail { requests, status } if number < requests => failure(status),
            Self::FirstHangs if number == 0 => std::future::pending().await,
            _ => SUCCESS.into_response(),
        }
    }
}

fn failure(status: u16) -> Response {
    (StatusCode::from_u16(status).unwrap(), FAILURE).into_response()
}

pub struct Server {
    pub url: String,
    requests: Arc<AtomicUsize>,
}

impl Server {
    pub async fn start(behaviour: Behaviour) -> Self {
        let start = Instant::now();
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&requests);
        let app = Router::new().fallback(async move |_body: String| {
            let number = counter.fetch_add(1, Relaxed);
            behaviour.respond(number, start.elapsed()).await
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let listener = listener.tap_io(|stream| stream.set_nodelay(true).unwrap());
        tokio::spawn(axum::serve(listener, app).into_future());
        tokio::spawn(tick());
        Self { url, requests }
    }

    pub fn requests(&self) -> usize {
        self.requests.load(Relaxed)
    }
}

/// A paused clock jumps to the next timer while a task waits for a socket. Without this timer, the
/// next one would be the call's timeout.
async fn tick() {
    loop {
        sleep(Duration::from_millis(10)).await;
    }
}
