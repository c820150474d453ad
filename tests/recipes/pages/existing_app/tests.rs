//! "In an existing app" of `docs/first-steps.md`, with a test for each comment of its program.

use std::future::pending;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::{get, post};
use futures::future::join_all;
use http::StatusCode;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::Registry;
use tokio::time::{sleep, timeout};
use tracing::subscriber::DefaultGuard;

use super::{User, app, main};
use crate::handlers::send;

const PROGRAM: &str = include_str!(concat!(
    env!("OUT_DIR"),
    "/first-steps-in-an-existing-app.rs"
));
const TOKEN: &str = "Bearer acme-token";
const SECOND: Duration = Duration::from_secs(1);

/// The page's app, around handlers that record their steps.
struct Shop {
    app: Router,
    registry: Registry,
    steps: Arc<Mutex<Vec<&'static str>>>,
}

impl Shop {
    /// An order takes `time` between its charge and its record.
    fn new(time: Duration) -> Self {
        let steps = Arc::<Mutex<Vec<_>>>::default();
        let done = Arc::clone(&steps);
        let order = async move |_: User| {
            done.lock().unwrap().push("charged");
            sleep(time).await;
            done.lock().unwrap().push("recorded");
        };
        let routes = Router::new()
            .route("/orders", post(order))
            .route("/hung", get(pending::<()>))
            .route("/expired", post(async || StatusCode::UNAUTHORIZED));
        let registry = Registry::new();
        let app = app(routes, &registry).unwrap();
        Self {
            app,
            registry,
            steps,
        }
    }

    async fn send(&self, method: &str, path: &str, token: &str) -> Response {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("origin", "https://shop.example")
            .header("idempotency-key", "order-1")
            .header("authorization", token);
        send(&self.app, request.body(Body::empty()).unwrap()).await
    }

    async fn order(&self, token: &str) -> u16 {
        self.send("POST", "/orders", token).await.status().as_u16()
    }

    /// Returns the 200 responses that the stack's bulkhead rejects.
    async fn overload(&self) -> Vec<Response> {
        let mut responses = join_all((0..1200).map(|_| self.send("GET", "/hung", TOKEN))).await;
        responses.retain(|response| response.status() == StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(responses.len(), 200);
        responses
    }

    fn steps(&self) -> Vec<&'static str> {
        self.steps.lock().unwrap().clone()
    }
}

/// The lines that pass the page's filter.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    fn capture() -> (Self, DefaultGuard) {
        let (_, rest) = PROGRAM.split_once("let filter = \"").unwrap();
        let (filter, _) = rest.split_once('"').unwrap();
        let log = Self::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_writer(move || writer.clone());
        // With a single subscriber, tracing disables an event for the whole process if a thread
        // without a subscriber reaches it first.
        std::mem::forget(tracing::Dispatch::new(tracing_subscriber::registry()));
        (log, tracing::subscriber::set_default(subscriber.finish()))
    }

    fn count(&self, text: &str) -> usize {
        String::from_utf8_lossy(&self.0.lock().unwrap())
            .matches(text)
            .count()
    }
}

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn replay_needs_a_token_and_a_new_token_runs() {
    let shop = Shop::new(SECOND);
    for (token, status) in [("expired", 401), (TOKEN, 200), (TOKEN, 200), ("", 401)] {
        assert_eq!(shop.order(token).await, status, "{token}");
    }
    assert_eq!(shop.steps(), ["charged", "recorded"]);
}

#[tokio::test(start_paused = true)]
async fn keyed_post_to_an_unknown_path_gets_404() {
    let response = Shop::new(SECOND).send("POST", "/typo", TOKEN).await;
    assert_eq!(response.status(), 404);
}

#[tokio::test(start_paused = true)]
async fn own_timeout_lets_a_keyed_handler_finish() {
    let shop = Shop::new(12 * SECOND);
    assert_eq!(shop.order(TOKEN).await, 408);
    sleep(60 * SECOND).await;
    assert_eq!(shop.steps(), ["charged", "recorded"]);
    assert_eq!(shop.order(TOKEN).await, 200);
}

#[tokio::test(start_paused = true)]
async fn replays_rejections_and_preflights_pass_cors() {
    let shop = Shop::new(SECOND);
    shop.order(TOKEN).await;
    let replay = shop.send("POST", "/orders", TOKEN).await;
    assert_eq!(replay.headers()["idempotency-replayed"], "true");
    let preflight = shop.send("OPTIONS", "/orders", "").await;
    assert_eq!(preflight.status(), 200);
    let unauthorized = shop.send("POST", "/orders", "").await;
    let rejections = shop.overload().await;
    for response in [replay, preflight, unauthorized].iter().chain(&rejections) {
        assert_eq!(response.headers()["access-control-allow-origin"], "*");
    }
}

#[tokio::test(start_paused = true)]
async fn trace_layer_sees_each_rejection() {
    let (log, _default) = Log::capture();
    Shop::new(SECOND).overload().await;
    assert_eq!(log.count("Status code: 503"), 200);
}

#[tokio::test(start_paused = true)]
async fn log_filter_shows_a_warning() {
    let (log, _default) = Log::capture();
    Shop::new(SECOND).send("POST", "/expired", TOKEN).await;
    assert_eq!(log.count("stores a 401"), 1);
}

/// The page's `main` needs a port and a signal, so this test repeats its shutdown.
#[tokio::test(start_paused = true)]
async fn shutdown_waits_for_a_handler_whose_client_has_left() {
    _ = main;
    assert!(
        PROGRAM.contains("Shutdown::new(ShutdownConfig::default())?\n        .registry(&registry)")
    );
    let shop = Shop::new(5 * SECOND);
    timeout(SECOND, shop.order(TOKEN)).await.unwrap_err();
    let shutdown = Shutdown::on(async {}, ShutdownConfig::default()).unwrap();
    let shutdown = shutdown.registry(&shop.registry);
    shutdown.server("http", |stop| stop).run().await.unwrap();
    assert_eq!(shop.steps(), ["charged", "recorded"]);
}
