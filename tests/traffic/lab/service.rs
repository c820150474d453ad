//! The service at the end of the chain.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::Rng;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tower::{BoxError, ServiceExt, service_fn};

use super::{Remote, Request, Response, Scenario, ms, random};

/// The time in which the service's bucket gets one token.
const TOKEN: Duration = ms(10);

/// A request as received by the service.
pub(crate) struct ReceivedRequest<'a> {
    /// Seconds since the start.
    pub(crate) at: f64,
    pub(crate) path: &'a str,
    pub(crate) tenant: u32,
    /// Uniform in `0 .. 1`.
    pub(crate) sample: f64,
    /// The number of earlier requests in this second: all, and those of the same tenant.
    pub(crate) in_second: u32,
    pub(crate) of_tenant: u32,
    /// The tokens that are missing from a bucket that gets 100 a second. Each 200 takes one.
    pub(crate) in_bucket: u32,
}

/// The response of the service to one request.
#[derive(Clone, Copy)]
pub(crate) struct Reply {
    act: Act,
    retry_after: Option<u32>,
    remaining: Option<u32>,
    takes: Duration,
}

#[derive(Clone, Copy)]
enum Act {
    Respond(u16),
    Refuse,
    Hang,
}

impl Reply {
    /// Responds with this status after 20 ms on average.
    pub(crate) const fn status(status: u16) -> Self {
        Self {
            act: Act::Respond(status),
            retry_after: None,
            remaining: None,
            takes: ms(20),
        }
    }

    pub(crate) const fn ok() -> Self {
        Self::status(200)
    }

    /// Refuses the connection, as if no process listened on the port.
    pub(crate) const fn refused() -> Self {
        Self {
            act: Act::Refuse,
            ..Self::ok()
        }
    }

    /// Accepts the request and never responds.
    pub(crate) const fn hangs() -> Self {
        Self {
            act: Act::Hang,
            ..Self::ok()
        }
    }

    pub(crate) const fn retry_after(mut self, seconds: u32) -> Self {
        self.retry_after = Some(seconds);
        self
    }

    /// Reports the requests that remain of a limit, with a reset that is rounded up to 1 s.
    pub(crate) const fn remaining(mut self, requests: u32) -> Self {
        self.remaining = Some(requests);
        self
    }

    pub(crate) const fn takes(mut self, mean: Duration) -> Self {
        self.takes = mean;
        self
    }
}

#[derive(Clone)]
pub(crate) struct Service {
    shared: Arc<Shared>,
}

struct Shared {
    began: Instant,
    behaves: fn(&ReceivedRequest<'_>) -> Reply,
    workers: Semaphore,
    rng: Rng,
    seen: Mutex<Received>,
}

#[derive(Default)]
struct Received {
    requests: u32,
    second: u64,
    in_second: u32,
    of_tenant: HashMap<u32, u32>,
    bucket_full_at: Duration,
}

impl Service {
    pub(crate) fn new(scenario: &Scenario, began: Instant) -> Self {
        let shared = Shared {
            began,
            behaves: scenario.service,
            workers: Semaphore::new(scenario.workers),
            rng: random::rng(u64::MAX >> 8, 0),
            seen: Mutex::default(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    pub(crate) fn remote(&self) -> Remote {
        let service = self.clone();
        service_fn(move |request: Request| {
            let service = service.clone();
            async move { service.respond(&request).await }
        })
        .boxed_clone()
    }

    /// Returns the number of requests received so far.
    pub(crate) fn requests(&self) -> u32 {
        self.shared.seen.lock().expect("no panic").requests
    }

    async fn respond(&self, request: &Request) -> Result<Response, BoxError> {
        let shared = &*self.shared;
        let reply = (shared.behaves)(&self.received(request));
        match reply.act {
            Act::Refuse => Err(io::Error::from(io::ErrorKind::ConnectionRefused).into()),
            Act::Hang => std::future::pending().await,
            Act::Respond(status) => {
                if status == 200 {
                    self.take_token();
                }
                let takes = random::exponential(&shared.rng, reply.takes);
                let _worker = shared.workers.acquire().await?;
                sleep(takes).await;
                let mut response = http::Response::builder().status(status);
                if let Some(seconds) = reply.retry_after {
                    response = response.header("retry-after", seconds);
                }
                if let Some(requests) = reply.remaining {
                    response = response.header("ratelimit", format!("all;r={requests};t=1"));
                }
                Ok(response.body(bytes::Bytes::new())?)
            }
        }
    }

    fn take_token(&self) {
        let mut seen = self.shared.seen.lock().expect("no panic");
        seen.bucket_full_at = seen.bucket_full_at.max(self.shared.began.elapsed()) + TOKEN;
    }

    fn received<'a>(&self, request: &'a Request) -> ReceivedRequest<'a> {
        let at = self.shared.began.elapsed();
        let tenant = request.headers().get("x-tenant");
        let tenant = tenant.and_then(|tenant| tenant.to_str().ok()?.parse().ok());
        let tenant = tenant.unwrap_or_default();
        let mut seen = self.shared.seen.lock().expect("no panic");
        if seen.second != at.as_secs() {
            seen.second = at.as_secs();
            seen.in_second = 0;
            seen.of_tenant.clear();
        }
        let of_tenant = *seen
            .of_tenant
            .entry(tenant)
            .and_modify(|n| *n += 1)
            .or_default();
        let in_second = seen.in_second;
        seen.in_second += 1;
        seen.requests += 1;
        let missing = seen.bucket_full_at.saturating_sub(at).as_nanos() / TOKEN.as_nanos();
        ReceivedRequest {
            at: at.as_secs_f64(),
            path: request.uri().path(),
            tenant,
            sample: random::uniform(&self.shared.rng),
            in_second,
            of_tenant,
            in_bucket: u32::try_from(missing).unwrap_or(u32::MAX),
        }
    }
}
