//! A subscriber that panics, as `tracing_subscriber::fmt` does if its disk is full.

use std::future::pending;
use std::io::Sink;

use axum::Router;
use axum::routing::post;
use mainstay::coordination::LeaderElection;
use mainstay::http::route;
use mainstay::stack::Stack;
use tokio::time::sleep;
use tracing::Level;

use crate::fixtures::{alone, keyed, once, send};
use crate::support::{Events, SECOND};

/// Asserts that the panic in a warning ends only the first call.
async fn assert_panics_once<F>(call: impl Fn(u32) -> F)
where
    F: Future<Output: Send> + Send + 'static,
{
    // Keeps other threads from disabling the event.
    let _events = Events::capture();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(Level::WARN)
        .with_writer(|| -> Sink { panic!("the disk is full") });
    let _default = tracing::subscriber::set_default(subscriber.finish());
    assert!(tokio::spawn(call(1)).await.is_err());
    assert!(tokio::spawn(call(2)).await.is_ok());
}

async fn pay(app: Router, key: u32) {
    let request = keyed("/", key).header("x-request-timeout-ms", 2000);
    assert_eq!(send(&app, request).await, 200);
}

#[tokio::test(start_paused = true)]
async fn request_after_a_failed_key_warning_succeeds() {
    let _alone = alone().await;
    let stack = Stack::server("shop").part(once().handle()).build().unwrap();
    let app = Router::new().route("/", post(async || ())).layer(stack);
    assert_panics_once(|key| pay(app.clone(), key)).await;
}

#[tokio::test(start_paused = true)]
async fn request_after_a_failed_deadline_warning_succeeds() {
    let _alone = alone().await;
    let app = Router::new()
        .route("/", post(async || ()))
        .layer(Stack::server("shop").build().unwrap())
        .layer(route(once()));
    assert_panics_once(|key| pay(app.clone(), key)).await;
}

#[tokio::test(start_paused = true)]
async fn campaign_after_a_failed_warning_returns() {
    let election = LeaderElection::in_process("billing").unwrap();
    let leader = election.clone();
    tokio::spawn(async move { leader.lead(|_| pending::<()>()).await });
    sleep(100 * SECOND).await;
    let campaign = async |election: LeaderElection| election.try_campaign().await.unwrap();
    assert_panics_once(|_| campaign(election.clone())).await;
}
