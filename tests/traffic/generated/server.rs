//! The service of a generated scenario.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tower::{BoxError, ServiceExt, service_fn};

use super::rng::{SplitMix, count};
use super::traffic::{Traffic, Trouble};
use super::{Remote, Request, Response};

/// The identity of a call, in the extensions of its requests.
#[derive(Clone, Copy)]
pub(crate) struct Item {
    pub(crate) id: u64,
    pub(crate) is_long: bool,
    pub(crate) is_bad: bool,
}

pub(crate) struct Server {
    traffic: Traffic,
    seed: u64,
    began: Instant,
    workers: Semaphore,
    /// One permit for each worker and each slot in the queue.
    slots: Semaphore,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    attempts: HashMap<u64, u64>,
    after_warm_up: u32,
    in_trouble: u32,
    requests: DefaultHasher,
    /// The current period of the rate limit, and its requests.
    period: (u32, u32),
}

impl Server {
    pub(crate) fn new(traffic: &Traffic, seed: u64) -> Arc<Self> {
        let permits = |limit: Option<u32>| Semaphore::new(limit.unwrap_or(1 << 24) as usize);
        let capacity = traffic.capacity;
        Arc::new(Self {
            traffic: *traffic,
            seed,
            began: Instant::now(),
            workers: permits(capacity.map(|limit| limit.workers)),
            slots: permits(capacity.and_then(|limit| Some(limit.workers + limit.queue?))),
            seen: Mutex::default(),
        })
    }

    pub(crate) fn remote(self: &Arc<Self>) -> Remote {
        let server = Arc::clone(self);
        service_fn(move |request: Request| {
            let item = *request.extensions().get().expect("each call has an item");
            let finishes = server.traffic.finishes_abandoned();
            let response = Arc::clone(&server).respond(item);
            async move {
                if finishes {
                    return tokio::spawn(response).await?;
                }
                response.await
            }
        })
        .boxed_clone()
    }

    /// Returns the number of requests that arrived after the warm-up.
    pub(crate) fn received(&self) -> u32 {
        self.seen.lock().expect("no panic").after_warm_up
    }

    /// Returns the number of requests that arrived during an incident.
    pub(crate) fn requests_in_trouble(&self) -> u32 {
        self.seen.lock().expect("no panic").in_trouble
    }

    /// Returns a hash of all requests so far, with their times.
    pub(crate) fn requests(&self) -> u64 {
        self.seen.lock().expect("no panic").requests.finish()
    }

    /// Returns the seconds since the end of the warm-up, which are negative before it.
    pub(crate) fn now(&self) -> f64 {
        self.began.elapsed().as_secs_f64() - self.traffic.warm_up
    }

    async fn respond(self: Arc<Self>, item: Item) -> Result<Response, BoxError> {
        let (traffic, at) = (&self.traffic, self.now());
        let incident = traffic.incident;
        let trouble = incident.and_then(|each| Some((each.trouble, each.left(at)?)));
        // The random values depend only on the call and its attempt, so all stacks get the same
        // ones.
        let attempt = self.count_attempt(item, trouble.is_some());
        let mut rng = SplitMix::of([self.seed, item.id, attempt]);
        let fails = (rng.chance(traffic.random_failures) || item.is_bad) && at >= 0.0;
        let scale = if traffic.has_tail {
            rng.exponential(1.0)
        } else {
            rng.uniform(0.5, 1.5)
        };
        let mean = if item.is_long {
            traffic.long.1
        } else {
            traffic.takes
        };
        let mut takes = scale * mean;
        match trouble {
            Some((Trouble::Outage | Trouble::Crash, _)) => return self.fail(scale).await,
            Some((Trouble::Hang, _)) => return std::future::pending().await,
            Some((Trouble::Stall, left)) => wait(left).await,
            Some((Trouble::Slow(factor), _)) => takes *= factor,
            None => {}
        }
        if let Some((status, left)) = self.exceeds_rate_limit() {
            wait(0.001).await;
            return Ok(response(status, Some(count(left))));
        }
        if fails {
            return self.fail(scale).await;
        }
        self.work(takes).await
    }

    async fn work(&self, takes: f64) -> Result<Response, BoxError> {
        let Ok(_slot) = self.slots.try_acquire() else {
            wait(0.001).await;
            return Ok(response(503, None));
        };
        let _worker = self.workers.acquire().await?;
        let incident = self.traffic.incident;
        let crash = incident.filter(|incident| incident.trouble == Trouble::Crash);
        let until_crash = crash.map_or(f64::MAX, |crash| crash.next(self.now()));
        wait(takes.min(until_crash)).await;
        Ok(response(if takes < until_crash { 200 } else { 502 }, None))
    }

    async fn fail(&self, scale: f64) -> Result<Response, BoxError> {
        let failure = self.traffic.failure;
        wait(scale * failure.takes).await;
        match failure.status {
            Some(status) => Ok(response(status, failure.retry_after)),
            None => Err(io::Error::from(io::ErrorKind::ConnectionRefused).into()),
        }
    }

    /// Returns the number of this attempt, from 1.
    fn count_attempt(&self, item: Item, is_in_trouble: bool) -> u64 {
        let mut seen = self.seen.lock().expect("no panic");
        seen.after_warm_up += u32::from(self.now() >= 0.0);
        seen.in_trouble += u32::from(is_in_trouble);
        (item.id, self.began.elapsed()).hash(&mut seen.requests);
        let attempts = seen.attempts.entry(item.id).or_default();
        *attempts += 1;
        *attempts
    }

    /// Counts a request. Above the limit, returns the status and the time until the next period.
    fn exceeds_rate_limit(&self) -> Option<(u16, f64)> {
        let limit = self.traffic.rate_limit?;
        let at = self.began.elapsed().as_secs_f64();
        let period = count((at / limit.period).floor() + 1.0);
        let mut seen = self.seen.lock().expect("no panic");
        if seen.period.0 != period {
            seen.period = (period, 0);
        }
        seen.period.1 += 1;
        let left = f64::from(period) * limit.period - at;
        (seen.period.1 > limit.requests).then_some((limit.status, left))
    }
}

async fn wait(seconds: f64) {
    sleep(Duration::from_secs_f64(seconds)).await;
}

fn response(status: u16, retry_after: Option<u32>) -> Response {
    let mut response = http::Response::builder().status(status);
    if let Some(seconds) = retry_after {
        response = response.header("retry-after", seconds);
    }
    response
        .body(bytes::Bytes::new())
        .expect("the parts are valid")
}
