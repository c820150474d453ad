use axum::{Router, body::Body, extract::Request};
use tokio::time::timeout;

use super::{app, main};
use crate::guide::{PRINTED, shut_down};
use crate::handlers::send;
use crate::ms;

/// Always sends the same key. Returns the status, and whether it was a replay.
async fn charge(app: &Router, path: &str, cents: &'static str) -> (u16, bool) {
    let request = Request::post(path).header("idempotency-key", "order-7");
    let response = send(app, request.body(Body::from(cents)).unwrap()).await;
    let is_replay = response.headers().contains_key("idempotency-replayed");
    (response.status().as_u16(), is_replay)
}

#[tokio::test(start_paused = true)]
async fn slow_charge_runs_once_after_its_client_has_left() {
    // The page's `main` needs a port and a signal.
    _ = main;
    let app = app().unwrap();
    timeout(ms(100), charge(&app, "/charges", "500"))
        .await
        .unwrap_err();
    assert_eq!(charge(&app, "/charges", "500").await, (409, false));
    shut_down().await;
    assert_eq!(charge(&app, "/charges", "500").await, (201, true));
    assert_eq!(PRINTED.take(), ["charged 500"]);
}

#[tokio::test(start_paused = true)]
async fn declined_charge_is_replayed() {
    for cents in ["50001", "tea"] {
        let app = app().unwrap();
        assert_eq!(charge(&app, "/charges", cents).await, (402, false));
        assert_eq!(charge(&app, "/charges", cents).await, (402, true));
    }
    assert_eq!(PRINTED.take(), [] as [String; 0]);
}

#[tokio::test(start_paused = true)]
async fn unknown_path_leaves_its_key_free() {
    let app = app().unwrap();
    for _ in 0..2 {
        assert_eq!(charge(&app, "/refunds", "500").await, (404, false));
    }
    assert_eq!(charge(&app, "/charges", "500").await, (201, false));
}
