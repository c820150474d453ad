//! A stack with a standby or a fallback completes about as many calls as the same stack without it,
//! or more.
//!
//! The callers are workers that take their next item at once. A call that fails quickly therefore
//! costs far more than one item: in a brief fault, it can fail the whole queue.

use std::cell::Cell;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use http::{Request, Response};
use mainstay::Rng;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use mainstay::breaker::BreakerConfig;
use mainstay::fallback::{self, FallbackConfig};
use mainstay::stack::{Preset, Stack};
use test_support::{MS, SECOND, rounds, runtime, seeds, short_or};
use tokio::time::{Instant, sleep};
use tower::util::BoxCloneSyncService;
use tower::{ServiceExt as _, service_fn};

use crate::streams::Stream;

type Replica = BoxCloneSyncService<Request<String>, Response<String>, io::Error>;

const ITEMS: u32 = 600;

/// The fault begins when the workers have taken about this many items.
const ITEMS_BEFORE_FAULT: u32 = 150;

/// The items that chance may cost: the part changes which calls meet the fault, and their jitter.
/// If the fault costs items anyway, their number may also differ by a twentieth.
const TOLERANCE: u32 = ITEMS / 50;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Part {
    Standby,
    Fallback,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Refuses,
    Responds(u16),
    FailsSlowly,
    Hangs,
    /// Each replica serves two thirds of its usual calls, and responds to the others with 429.
    Limits,
}

#[derive(Clone, Copy, Debug)]
enum Settings {
    Default,
    Textbook,
    Batch,
}

#[derive(Clone, Copy, Debug)]
struct Scenario {
    seed: u64,
    workers: u32,
    /// The share of the items that are writes with the user's own key. The others are reads.
    writes: f64,
    latency: Duration,
    replicas: u32,
    /// The number of replicas that have the fault.
    faulty: u32,
    fault: Fault,
    length: Duration,
    settings: Settings,
    timeout: Duration,
}

impl Scenario {
    fn of(seed: u64) -> Self {
        use Fault::{FailsSlowly, Hangs, Limits, Refuses, Responds};

        let mut rng = Stream::Workers.of(seed);
        let replicas = rng.pick([1, 1, 2, 3]);
        Self {
            seed,
            workers: rng.pick([1, 4, 8, 20, 50]),
            writes: rng.pick([1.0, 1.0, 0.5, 0.1]),
            latency: Duration::from_secs_f64(rng.magnitude(0.02, 0.5)),
            replicas,
            faulty: rng.pick([1, replicas, replicas]),
            fault: rng.pick([
                Refuses,
                Responds(503),
                Responds(500),
                FailsSlowly,
                Hangs,
                Limits,
            ]),
            length: Duration::from_secs_f64(rng.magnitude(0.1, 20.0)),
            settings: rng.pick([
                Settings::Default,
                Settings::Default,
                Settings::Textbook,
                Settings::Batch,
            ]),
            timeout: rng.pick([1, 5, 30]) * SECOND,
        }
    }

    fn replica(self, is_faulty: bool, rng: Rng) -> Replica {
        let begins = Instant::now() + self.latency * ITEMS_BEFORE_FAULT / self.workers;
        let gap = self.latency * self.replicas * 3 / (self.workers * 2);
        let next_free = Arc::new(Mutex::new(begins));
        Replica::new(service_fn(move |_| {
            let now = Instant::now();
            let is_failing = is_faulty && (begins..begins + self.length).contains(&now);
            // A token bucket that holds the calls of one latency.
            let mut next_free = next_free.lock().unwrap();
            let is_limited = *next_free > now + self.latency;
            if !is_limited {
                *next_free = now.max(*next_free) + gap;
            }
            let work =
                self.latency / 2 + self.latency * u32::from(rng.bits().to_le_bytes()[0]) / 256;
            async move {
                sleep(5 * MS).await;
                let status = |code: u16| Response::builder().status(code);
                let response = match self.fault {
                    Fault::Refuses if is_failing => Err(io::ErrorKind::ConnectionRefused)?,
                    Fault::Responds(code) if is_failing => status(code),
                    Fault::FailsSlowly if is_failing => {
                        sleep(3 * work).await;
                        status(502)
                    }
                    Fault::Hangs if is_failing => std::future::pending().await,
                    Fault::Limits if is_failing && is_limited => {
                        status(429).header("retry-after", "1")
                    }
                    _ => {
                        sleep(work).await;
                        status(200)
                    }
                };
                Ok(response.body(String::new()).unwrap())
            }
        }))
    }

    /// Returns the number of items that the workers complete.
    async fn completed(self, part: Option<Part>) -> u32 {
        let rng = Rng::seeded(self.seed);
        let replica = |number| self.replica(number < self.faulty, rng.clone());
        let spare = replica(self.replicas);
        let first_tier = (0..self.replicas).map(|it| Endpoint::new(it.to_string(), replica(it)));
        let standby = Endpoint::new("standby", spare.clone()).tier(1);
        let endpoints = first_tier.chain((part == Some(Part::Standby)).then_some(standby));
        let balancer = Balance::http("till", endpoints, BalanceConfig::default()).unwrap();

        let stack = match self.settings {
            Settings::Default => Stack::client("till"),
            Settings::Textbook => {
                Stack::client("till").breaker(BreakerConfig::textbook(5 * SECOND))
            }
            Settings::Batch => Stack::preset(Preset::Batch, "till"),
        };
        let stack = stack
            .timeout(self.timeout)
            .map_retry(|retry| retry.rng(rng.clone()))
            .map_breaker(|breaker| breaker.rng(rng.clone()))
            .fallback(fallback::service(spare))
            .build()
            .unwrap();
        let fallback = FallbackConfig::default().enabled(part == Some(Part::Fallback));
        stack.handle().reconfigure([fallback.into()]).unwrap();
        let client = stack.service(balancer.rng(rng.clone()));

        let taken = Cell::new(0);
        let work = async |_| {
            let mut completed = 0;
            while taken.get() < ITEMS {
                let item = taken.replace(taken.get() + 1);
                let result = client.clone().oneshot(self.request(item)).await;
                completed += u32::from(result.is_ok_and(|it| it.status() == 200));
            }
            completed
        };
        join_all((0..self.workers).map(work)).await.iter().sum()
    }

    fn request(self, item: u32) -> Request<String> {
        let is_write = Stream::Callers
            .at(self.seed, item.into())
            .chance(self.writes);
        let request = if is_write {
            Request::post("/").header("idempotency-key", item)
        } else {
            Request::get("/")
        };
        request.body(String::new()).unwrap()
    }
}

#[test]
fn standby_and_fallback_cost_workers_no_items() {
    let mut seeds = seeds(0..short_or(10, rounds(300)));
    let mut has_helped = false;
    for seed in &mut seeds {
        let scenario = Scenario::of(seed);
        let without = runtime().block_on(scenario.completed(None));
        for part in [Part::Standby, Part::Fallback] {
            let with = runtime().block_on(scenario.completed(Some(part)));
            assert!(
                with + TOLERANCE + (ITEMS - without) / 20 >= without,
                "{with} items with the {part:?}, and {without} without it: {scenario:?}"
            );
            has_helped |= with > without + TOLERANCE;
        }
    }
    assert!(has_helped || !seeds.is_complete(), "no fault was met");
}
