use reqwest_middleware::Error;
use reqwest_retry::RetryError;

use super::*;
use crate::migrating::backend::{Backend, URL};
use crate::migrating::situations::{self, Report, Situation};
use crate::migrating::{client, old_client};

async fn attempts(client: &ClientWithMiddleware, method: &str, status: u16) -> u32 {
    let backend = Backend::failing(status, crate::ms(100_000));
    let request = backend
        .behind(client.clone())
        .request(method.parse().unwrap(), URL);
    assert_eq!(request.send().await.unwrap().status(), status);
    backend.failed_requests()
}

#[tokio::test(start_paused = true)]
async fn each_status_gets_the_attempts_of_reqwest_retry() {
    let ours = with_retries(client()).unwrap();
    let theirs = old_client();
    let methods = ["GET", "HEAD", "OPTIONS", "PUT", "PATCH", "DELETE"].map(|method| (method, 502));
    for (method, status) in (200..600).map(|status| ("POST", status)).chain(methods) {
        let expected = attempts(&theirs, method, status).await;
        let seen = attempts(&ours, method, status).await;
        assert_eq!(seen, expected, "{method} {status}");
    }
}

/// Fails unless reqwest-retry has wrapped the error, as the page's table states.
fn wrapped(error: Error) -> reqwest::Error {
    let Error::Middleware(error) = error else {
        panic!("not wrapped: {error:?}");
    };
    let (RetryError::WithRetries { err, .. } | RetryError::Error(err)) = error.downcast().unwrap();
    unchanged(err)
}

fn unchanged(error: Error) -> reqwest::Error {
    match error {
        Error::Reqwest(error) => error,
        Error::Middleware(error) => panic!("not an error of reqwest: {error}"),
    }
}

async fn before_and_after(situation: Situation) -> (Report, Report) {
    let run = async |client: ClientWithMiddleware, cause: fn(Error) -> reqwest::Error| {
        let post = async |url: &str, body| client.post(url).body(body).send().await.map_err(cause);
        situation.over_http(post).await
    };
    let port = with_retries(client()).unwrap();
    (run(old_client(), wrapped).await, run(port, unchanged).await)
}

#[tokio::test(start_paused = true)]
async fn port_has_the_results_and_runs_of_reqwest_retry() {
    for situation in situations::COMMON.into_iter().chain([Situation::SlowBody]) {
        let (before, after) = before_and_after(situation).await;
        assert_eq!(before.runs, situation.runs_with_three_retries());
        after.assert_same_work(&before);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_port_obeys_retry_after() {
    let (before, after) = before_and_after(Situation::RetryAfter(20)).await;
    after.assert_same_work(&before);
    assert!(before.elapsed.as_secs() <= 1);
    assert!(after.elapsed.as_secs() >= 20);

    for seconds in [21, 1800] {
        let (before, after) = before_and_after(Situation::RetryAfter(seconds)).await;
        assert_eq!(before.only_call(), ("200", 2));
        assert_eq!(after.only_call(), ("429", 1));
        assert_eq!(after.elapsed.as_secs(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_port_retries_a_malformed_response() {
    let (before, after) = before_and_after(Situation::Malformed).await;
    assert_eq!(before.only_call(), ("invalid HTTP version parsed", 1));
    assert_eq!(after.only_call(), ("200", 2));
}
