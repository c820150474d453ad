//! The sender that the measurement compares with: workers with plain reqwest, and a queue in
//! memory. Each line of the input is an event: a URL, a space and the body.

use std::sync::Arc;
use std::time::Duration;

use mainstay::http::retry_after;
use reqwest::{Client, redirect::Policy};
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tower::BoxError;

/// The wait after a failure without `Retry-After`.
const PAUSE: Duration = Duration::from_secs(2);

#[tokio::main]
pub(crate) async fn run(workers: usize) -> Result<(), BoxError> {
    let http = Client::builder()
        .no_proxy()
        .timeout(Duration::from_secs(10))
        .redirect(Policy::none())
        .build()?;
    // The semaphore is fair, so its waiting tasks are the queue.
    let workers = Arc::new(Semaphore::new(workers));
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let (url, body) = line.split_once(' ').ok_or("an event has no body")?;
        let workers = Arc::clone(&workers);
        tokio::spawn(deliver(http.clone(), workers, url.into(), body.into()));
    }
    Ok(())
}

async fn deliver(http: Client, workers: Arc<Semaphore>, url: String, body: String) {
    while let Ok(worker) = workers.acquire().await {
        let wait = match http.post(&url).body(body.clone()).send().await {
            Ok(response) if response.status().is_success() => return,
            Ok(response) => retry_after(response.headers()),
            Err(_) => None,
        };
        drop(worker);
        sleep(wait.unwrap_or(PAUSE)).await;
    }
}
