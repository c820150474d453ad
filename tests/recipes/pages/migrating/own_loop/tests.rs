use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use axum::{Router, http::StatusCode};
use tokio::time::Instant;

use super::*;
use crate::migrating::backend::{Backend, URL};
use crate::migrating::{client, client_with};
use crate::ms;
use crate::short::serve_locally;

#[tokio::test]
async fn post_is_retried_after_a_listed_status() {
    for (status, retry_after, retries, expected) in [
        (502, "0", 3, 4),
        (429, "0", 3, 4),
        (429, "61", 3, 1),
        (500, "0", 3, 1),
        (502, "0", 0, 1),
    ] {
        let attempts = Arc::new(AtomicU32::new(0));
        let seen = Arc::clone(&attempts);
        let status = StatusCode::from_u16(status).unwrap();
        let app = Router::new().fallback(async move |body: String| {
            seen.fetch_add(1, SeqCst);
            (status, [("retry-after", retry_after)], body)
        });
        let url = serve_locally(app).await;
        let api = Api::new(client(), retries, Duration::ZERO);
        let response = api.post(&url, "tea".to_owned()).await.unwrap();
        assert_eq!(response.status(), status);
        assert_eq!(response.text().await.unwrap(), "tea");
        assert_eq!(attempts.load(SeqCst), expected, "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn waits_double_from_the_delay_for_each_status() {
    for status in [429, 502, 503] {
        let stack = Api::new(client(), 3, ms(100)).stack;
        let client = Backend::failing(status, ms(100_000)).behind(client_with(stack));
        let began = Instant::now();
        client.post(URL).send().await.unwrap();
        assert_eq!(began.elapsed(), ms(100 + 200 + 400 + 4 * 20));
    }
}

#[tokio::test(start_paused = true)]
async fn errors_and_timeouts_become_the_projects_error() {
    let api = Api::new(client(), 1, ms(100));
    let error = api.post("no URL", String::new()).await.unwrap_err();
    assert!(matches!(error, ApiError::Http(error) if error.is_builder()));

    let url = serve_locally(Router::new().fallback(std::future::pending::<()>)).await;
    let began = Instant::now();
    let error = api.post(&url, String::new()).await.unwrap_err();
    assert!(matches!(error, ApiError::Unavailable(text) if text.contains("too long")));
    assert_eq!(began.elapsed().as_secs(), 2 * 30);
}
