use std::convert::Infallible;

use axum::response::sse::{Event, Sse};
use axum::{Extension, Router, routing::get};
use futures::{StreamExt as _, stream};
use mainstay::shutdown::{Shutdown, ShutdownConfig, Stop};
use tokio::net::TcpListener;
use tower_http::cors::CorsLayer;

use super::protect;
use crate::ms;

/// Opens a stream, and then shuts the server down. Returns true if that ends in time.
async fn shuts_down(path: &str, limit: u64) -> bool {
    let events = stream::pending::<Result<Event, Infallible>>;
    let endless = async move || Sse::new(events());
    let stopping = async move |Extension::<Stop>(stop)| Sse::new(events().take_until(stop));
    let streams = Router::new()
        .route("/endless", get(endless))
        .route("/stopping", get(stopping));
    let router = protect(streams, CorsLayer::new()).unwrap();

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}{path}", listener.local_addr().unwrap());
    let (opened, signal) = tokio::sync::oneshot::channel::<()>();
    let config = ShutdownConfig::default().limit(ms(limit));
    let shutdown = Shutdown::on(async { _ = signal.await }, config).unwrap();
    let shutdown = shutdown.server("http", |stop| {
        axum::serve(listener, router.layer(Extension(stop.clone()))).with_graceful_shutdown(stop)
    });
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let stream = client.get(url).send().await.unwrap();
    assert_eq!(stream.status(), 200);
    drop(opened);
    shutdown.run().await.is_ok()
}

#[tokio::test]
async fn open_stream_delays_the_shutdown_unless_it_has_stop() {
    assert!(!shuts_down("/endless", 200).await);
    assert!(shuts_down("/stopping", 25_000).await);
}
