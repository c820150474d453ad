//! A simulated service. It is the last middleware of a client, so no request reaches a socket.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use reqwest::{Request, Response};
use reqwest_middleware::{ClientBuilder, ClientWithMiddleware, Middleware, Next};
use tokio::time::{Instant, sleep};

pub(super) const URL: &str = "http://api.invalid/";
const LATENCY: Duration = crate::ms(20);

#[derive(Clone)]
pub(super) struct Backend {
    status: u16,
    recovers: Instant,
    failed_requests: Arc<AtomicU32>,
}

impl Backend {
    /// Responds with `status` until `outage` has passed, and then with 200.
    pub(super) fn failing(status: u16, outage: Duration) -> Self {
        Self {
            status,
            recovers: Instant::now() + outage,
            failed_requests: Arc::default(),
        }
    }

    pub(super) fn behind(&self, client: ClientWithMiddleware) -> ClientWithMiddleware {
        ClientBuilder::from_client(client)
            .with(self.clone())
            .build()
    }

    pub(super) fn failed_requests(&self) -> u32 {
        self.failed_requests.load(SeqCst)
    }
}

#[async_trait::async_trait]
impl Middleware for Backend {
    async fn handle(
        &self,
        _: Request,
        _: &mut http::Extensions,
        _: Next<'_>,
    ) -> reqwest_middleware::Result<Response> {
        let mut response = http::Response::builder();
        if Instant::now() < self.recovers {
            self.failed_requests.fetch_add(1, SeqCst);
            response = response.status(self.status);
        }
        sleep(LATENCY).await;
        Ok(response.body("").unwrap().into())
    }
}
