use tokio::time::{Instant, sleep};

use super::protect;
use crate::handlers::{request, routes, send, status_and_text};
use crate::ms;

#[tokio::test(start_paused = true)]
async fn timeout_keeps_its_status_and_json() {
    let app = protect(routes()).unwrap();
    assert_eq!(send(&app, request("/ok")).await.status(), 200);
    let response = send(&app, request("/hang")).await;
    let json = r#"{"error":"request timed out"}"#;
    assert_eq!(status_and_text(response).await, (408, json.into()));
}

#[tokio::test(start_paused = true)]
async fn one_full_route_rejects_other_routes_at_once() {
    let app = protect(routes()).unwrap();
    for _ in 0..1024 {
        let app = app.clone();
        tokio::spawn(async move { send(&app, request("/hang")).await });
    }
    sleep(ms(1)).await;

    let start = Instant::now();
    let response = send(&app, request("/ok")).await;
    assert_eq!(start.elapsed(), ms(0));
    let json = r#"{"error":"overloaded"}"#;
    assert_eq!(status_and_text(response).await, (503, json.into()));
}
