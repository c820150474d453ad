//! The upstream that gets overloaded: an HTTP server with limited capacity.
//!
//! Accepted work is completed even if its client has gone, as in a database. This keeps an overload
//! alive after its cause has ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use axum::{Router, extract::State, http::StatusCode, routing::get};
use rand::RngExt as _;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

/// Concurrent calls, and the duration of each: 8 / 25 ms = 320 calls per second.
const WORKERS: usize = 8;
const WORK: Duration = Duration::from_millis(25);
/// The limit of waiting and running calls: two seconds of work. Further calls get a 503.
const BACKLOG_MAX: usize = 640;

/// The fault of the upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Healthy,
    /// Responses are delayed by 50 ms to 200 ms.
    Slow,
    /// 30 % of the responses have status 500.
    Errors,
    /// No work is done; calls queue up.
    Stalled,
}

pub(crate) struct Upstream {
    condition: watch::Sender<Condition>,
    workers: Semaphore,
    backlog: AtomicUsize,
    received: AtomicU32,
}

impl Upstream {
    /// Serves on a free port of the loopback interface.
    pub(crate) async fn start() -> std::io::Result<(Arc<Self>, String)> {
        let upstream = Arc::new(Self {
            condition: watch::Sender::new(Condition::Healthy),
            workers: Semaphore::new(WORKERS),
            backlog: AtomicUsize::new(0),
            received: AtomicU32::new(0),
        });
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let router = Router::new()
            .route("/", get(respond))
            .with_state(Arc::clone(&upstream));
        tokio::spawn(async move { axum::serve(listener, router).await });
        Ok((upstream, format!("http://{address}/")))
    }

    pub(crate) fn set(&self, condition: Condition) {
        self.condition.send_replace(condition);
    }

    /// Returns the number of requests since the start.
    pub(crate) fn received(&self) -> u32 {
        self.received.load(Relaxed)
    }

    async fn work(&self) {
        let Ok(_worker) = self.workers.acquire().await else {
            return;
        };
        let mut condition = self.condition.subscribe();
        let _ = condition.wait_for(|now| *now != Condition::Stalled).await;
        sleep(WORK).await;
    }
}

async fn respond(State(upstream): State<Arc<Upstream>>) -> Result<&'static str, StatusCode> {
    upstream.received.fetch_add(1, Relaxed);
    if upstream.backlog.fetch_add(1, Relaxed) >= BACKLOG_MAX {
        upstream.backlog.fetch_sub(1, Relaxed);
        return Err(StatusCode::SERVICE_UNAVAILABLE);
    }
    // The work is a task of its own, so it continues after its client has given up. This wasted
    // work keeps the overload alive.
    let worker = Arc::clone(&upstream);
    let accepted = tokio::spawn(async move {
        worker.work().await;
        worker.backlog.fetch_sub(1, Relaxed);
    });
    let _ = accepted.await;
    let condition = *upstream.condition.borrow();
    match condition {
        Condition::Slow => {
            let late = rand::rng().random_range(50..=200);
            sleep(Duration::from_millis(late)).await;
        }
        Condition::Errors if rand::rng().random_bool(0.3) => {
            return Err(StatusCode::INTERNAL_SERVER_ERROR);
        }
        _ => {}
    }
    Ok("done")
}
