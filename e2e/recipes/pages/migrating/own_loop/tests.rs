use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use axum::{Router, http::StatusCode};
use tokio::time::{Instant, sleep};

use super::*;
use crate::migrating::backend::{Backend, URL};
use crate::migrating::situations::{self, Report, Situation};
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
    let mut api = Api::new(client(), 1, ms(100));
    let error = api.post("no URL", String::new()).await.unwrap_err();
    assert!(matches!(error, ApiError::Http(error) if error.is_builder()));

    let limited = Stack::client("api")
        .retry(2)
        .retry_methods(["POST"])
        .timeout(ms(30_000));
    api.stack = limited.build().unwrap().into();
    let url = serve_locally(Router::new().fallback(std::future::pending::<()>)).await;
    let began = Instant::now();
    let error = api.post(&url, String::new()).await.unwrap_err();
    assert!(matches!(error, ApiError::Unavailable(text) if text.contains("too long")));
    assert_eq!(began.elapsed().as_secs(), 2 * 30);
}

#[tokio::test(start_paused = true)]
async fn timeout_of_reqwest_applies_and_is_retried() {
    let http = reqwest::Client::builder().no_proxy().timeout(ms(40_000));
    let api = Api::new(http.build().unwrap(), 1, ms(100));
    let url = serve_locally(Router::new().fallback(std::future::pending::<()>)).await;
    let began = Instant::now();
    let error = api.post(&url, String::new()).await.unwrap_err();
    assert!(matches!(error, ApiError::Http(error) if error.is_timeout()));
    assert_eq!(began.elapsed().as_secs(), 2 * 40);
}

async fn before_and_after(situation: Situation) -> (Report, Report) {
    let http = client();
    let retries = 3;
    let delay = ms(1000);
    let old = async |url: &str, body: String| {
        for retry in 0..retries {
            match http.post(url).body(body.clone()).send().await {
                Ok(reply) if !matches!(reply.status().as_u16(), 429 | 502..=504) => {
                    return Ok(reply);
                }
                _ => sleep(delay * 2_u32.pow(retry)).await,
            }
        }
        http.post(url).body(body).send().await
    };
    let api = Api::new(client(), retries, delay);
    let port = async |url: &str, body| {
        api.post(url, body).await.map_err(|error| match error {
            ApiError::Http(error) => error,
            ApiError::Unavailable(text) => panic!("{situation:?}: {text}"),
        })
    };
    (
        situation.over_http(old).await,
        situation.over_http(port).await,
    )
}

#[tokio::test(start_paused = true)]
async fn port_has_the_results_runs_and_waits_of_the_loop() {
    for situation in situations::COMMON
        .into_iter()
        .chain([Situation::SlowBody, Situation::Malformed])
    {
        let (before, after) = before_and_after(situation).await;
        assert_eq!(before.runs, situation.runs_with_three_retries());
        after.assert_same_work(&before);
        if !matches!(situation, Situation::Burst(_)) {
            assert_eq!(after.elapsed, before.elapsed, "{situation:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_port_obeys_retry_after() {
    let (before, after) = before_and_after(Situation::RetryAfter(60)).await;
    after.assert_same_work(&before);
    assert_eq!(before.elapsed.as_secs(), 1);
    assert_eq!(after.elapsed.as_secs(), 60);

    let (before, after) = before_and_after(Situation::RetryAfter(61)).await;
    assert_eq!(before.only_call(), ("200", 2));
    assert_eq!(after.only_call(), ("429", 1));
    assert_eq!(after.elapsed.as_secs(), 0);
}
