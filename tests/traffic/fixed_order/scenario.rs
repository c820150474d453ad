//! Generates and runs clients that repeat the same calls in the same order.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use http::{Request, Response, StatusCode};
use mainstay::Rng;
use mainstay::breaker::BreakerConfig;
use mainstay::stack::Stack;
use tokio::time::{Instant, sleep, sleep_until};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt as _, service_fn};

use crate::generated::rng::{SplitMix, count};

const SUCCESS_TAKES: f64 = 0.02;
/// Longer than the default timeout.
const HANGS: f64 = 120.0;

/// One *round* is a page or a sweep. All times are in seconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    seed: u64,
    /// Pages are short, and can overlap. A sweep begins after the previous one has ended.
    is_page: bool,
    method: &'static str,
    /// The first calls of a round, which always fail.
    broken: u32,
    healthy: u32,
    /// The calls of a round that run at the same time.
    concurrency: usize,
    period: f64,
    /// True if a timer starts the rounds. Otherwise the client pauses between them.
    has_timer: bool,
    failure_takes: f64,
    has_outage: bool,
}

#[derive(Debug)]
pub(super) struct Report {
    /// The percentage of the healthy calls that succeeded, for each round after the outage.
    pub(super) rounds: Vec<f64>,
    /// The requests that reached the service in its outage.
    pub(super) outage_load: u32,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Healthy,
    FirstCallsFail,
    Outage,
}

#[derive(Clone, Copy)]
struct Call {
    phase: Phase,
    position: u32,
}

/// Responds with true for a success.
type Client = BoxCloneSyncService<Request<String>, bool, ()>;

impl Scenario {
    pub(super) fn generate(seed: u64) -> Self {
        let rng = &mut SplitMix::of([seed, 0, 0]);
        let sweep = Self {
            seed,
            is_page: false,
            method: rng.pick(["GET", "POST"]),
            broken: rng.pick([1, 1, 2, 3, 5, 7, 10, 20, 30]),
            healthy: rng.pick([3, 10, 29, 29, 70]),
            concurrency: rng.pick([1, 1, 1, 4, 8, 100]),
            period: rng.pick([1.0, 5.0, 10.0, 15.0, 30.0, 60.0, 60.0, 300.0]),
            has_timer: rng.chance(0.5),
            failure_takes: rng.pick([0.005, 0.02, 0.02, 0.02, 1.0, 5.0, HANGS]),
            has_outage: rng.chance(0.7),
        };
        let page = Self {
            is_page: true,
            broken: rng.pick([1, 1, 1, 2, 3]),
            healthy: rng.pick([1, 1, 2, 3, 5]),
            concurrency: rng.pick([1, 1, 100]),
            period: rng.pick([0.1, 0.2, 0.5, 1.0, 3.0]),
            ..sweep
        };
        rng.pick([page, sweep])
    }

    pub(super) async fn run(self, breaker: BreakerConfig) -> Report {
        let outage_load = Arc::default();
        let client = self.client(breaker, Arc::clone(&outage_load));
        let [before, during, after] = if self.is_page {
            [10, count(20.0 / self.period).max(40), 300]
        } else {
            [2, 6, 60]
        };
        self.rounds(&client, Phase::Healthy, before).await;
        self.rounds(&client, Phase::FirstCallsFail, before).await;
        if self.has_outage {
            self.rounds(&client, Phase::Outage, during).await;
        }
        Report {
            rounds: self.rounds(&client, Phase::FirstCallsFail, after).await,
            outage_load: outage_load.load(Ordering::Relaxed),
        }
    }

    fn client(self, breaker: BreakerConfig, outage_load: Arc<AtomicU32>) -> Client {
        let service = service_fn(move |request: Request<String>| {
            let call: &Call = request.extensions().get().unwrap();
            let (status, takes) = match call.phase {
                Phase::Outage => {
                    outage_load.fetch_add(1, Ordering::Relaxed);
                    (StatusCode::BAD_GATEWAY, 0.005)
                }
                Phase::FirstCallsFail if call.position < self.broken => {
                    (StatusCode::INTERNAL_SERVER_ERROR, self.failure_takes)
                }
                Phase::Healthy | Phase::FirstCallsFail => (StatusCode::OK, SUCCESS_TAKES),
            };
            async move {
                sleep(Duration::from_secs_f64(takes)).await;
                Ok::<_, BoxError>(Response::builder().status(status).body(String::new())?)
            }
        });
        let stack = Stack::client("shop")
            .breaker(breaker)
            .map_retry(|retry| retry.rng(Rng::seeded(self.seed)))
            .map_breaker(|breaker| breaker.rng(Rng::seeded(self.seed)));
        let client = stack.build().unwrap().boxed(service).map_err(drop);
        Client::new(client.map_response(|response| response.status().is_success()))
    }

    async fn rounds(self, client: &Client, phase: Phase, count: u32) -> Vec<f64> {
        let mut rng = SplitMix::of([self.seed, count.into(), 1]);
        let mut results = Vec::new();
        let mut pages = Vec::new();
        for _ in 0..count {
            let began = Instant::now();
            let round = self.round(client.clone(), phase);
            let pause = if self.is_page {
                pages.push(tokio::spawn(round));
                rng.exponential(self.period)
            } else {
                results.push(round.await);
                self.period
            };
            if self.has_timer {
                sleep_until(began + Duration::from_secs_f64(self.period)).await;
            } else {
                sleep(Duration::from_secs_f64(pause)).await;
            }
        }
        for page in pages {
            results.push(page.await.unwrap());
        }
        results
    }

    /// Returns the successes as a percentage of the healthy calls.
    async fn round(self, client: Client, phase: Phase) -> f64 {
        let calls = stream::iter(0..self.broken + self.healthy).map(|position| {
            let request = Request::builder()
                .method(self.method)
                .extension(Call { phase, position })
                .body(String::new());
            client.clone().oneshot(request.unwrap())
        });
        let mut results = calls.buffer_unordered(self.concurrency);
        let mut successes = 0.0;
        while let Some(result) = results.next().await {
            successes += f64::from(result == Ok(true));
        }
        100.0 * successes / f64::from(self.healthy)
    }
}
