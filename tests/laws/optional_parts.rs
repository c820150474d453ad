//! A stack with a standby or a fallback completes about as many calls as the same stack without it,
//! or more.
//!
//! Workers take their next item at once. A call that fails quickly therefore costs far more than
//! one item: in a brief fault, it can fail the whole queue. Steady callers do not slow down, so a
//! stalled replica works off its queue only if a circuit opens.

use std::cell::Cell;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use http::{Request, Response};
use mainstay::Rng;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::fallback::{self, FallbackConfig};
use mainstay::stack::{Preset, Stack};
use test_support::{MS, SECOND, runtime, seeds, short_or};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tower::util::BoxCloneSyncService;
use tower::{ServiceExt as _, service_fn};

use crate::streams::Stream;

type Replica = BoxCloneSyncService<Request<String>, Response<String>, io::Error>;

/// The fault begins when the callers have taken about this many items.
const ITEMS_BEFORE_FAULT: u32 = 150;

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
    /// The replica's queue stands still. Later it serves that queue in order, even if the callers
    /// have left. The usual load is three quarters of its capacity.
    Stalls(GivesUp),
}

/// The end of an attempt that waits in the queue of a stalled replica.
#[derive(Clone, Copy, Debug)]
enum GivesUp {
    /// Only the stack's timeout ends it.
    Never,
    /// A proxy's 504 or the server's 503 arrives after 15 s.
    Responds(u16),
    /// The HTTP client's own timeout ends it after 10 s.
    Client,
}

#[derive(Clone, Copy, Debug)]
enum Callers {
    Workers(u32),
    /// The number of calls in a second.
    Steady(u32),
}

#[derive(Clone, Copy, Debug)]
enum Settings {
    Default,
    Textbook,
    /// Five consecutive failures open the circuit for 30 s.
    Consecutive,
    /// The same, but callers wait while the circuit is open.
    Waiting,
    Batch,
}

#[derive(Clone, Copy, Debug)]
struct Scenario {
    seed: u64,
    items: u32,
    callers: Callers,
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
    fn brief_fault(seed: u64) -> Self {
        use Fault::{FailsSlowly, Hangs, Limits, Refuses, Responds};

        let mut rng = Stream::Workers.of(seed);
        let replicas = rng.pick([1, 1, 2, 3]);
        Self {
            seed,
            items: 600,
            callers: Callers::Workers(rng.pick([1, 4, 8, 20, 50])),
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

    /// Returns a fault of the whole first tier that lasts long enough to open a circuit.
    fn long_fault(seed: u64) -> Self {
        use Fault::{FailsSlowly, Hangs, Refuses, Responds, Stalls};
        use Settings::{Consecutive, Textbook, Waiting};

        let mut rng = Stream::LongFaults.of(seed);
        let (callers, fault, settings) = if rng.chance(0.6) {
            let gives_up = rng.pick([
                GivesUp::Never,
                GivesUp::Responds(504),
                GivesUp::Responds(503),
                GivesUp::Client,
            ]);
            let settings = rng.pick([Settings::Default, Textbook, Consecutive]);
            (
                Callers::Steady(rng.pick([4, 6])),
                Stalls(gives_up),
                settings,
            )
        } else {
            let fault = rng.pick([Refuses, Responds(503), FailsSlowly, Hangs]);
            (Callers::Workers(rng.pick([4, 20])), fault, Waiting)
        };
        let (replicas, length) = match callers {
            // Ejections overload two stalled replicas in turn, so chance would decide the losses.
            Callers::Steady(_) => (1, rng.magnitude(40.0, 80.0)),
            Callers::Workers(_) => (rng.pick([1, 2]), rng.magnitude(60.0, 600.0)),
        };
        Self {
            seed,
            items: 2000,
            callers,
            writes: rng.pick([1.0, 1.0, 0.9]),
            latency: 100 * MS,
            replicas,
            faulty: replicas,
            fault,
            length: Duration::from_secs_f64(length),
            settings,
            timeout: 30 * SECOND,
        }
    }

    /// Returns the mean time between two calls on a healthy day.
    fn gap(self) -> Duration {
        match self.callers {
            Callers::Workers(workers) => self.latency / workers,
            Callers::Steady(rate) => SECOND / rate,
        }
    }

    /// Returns the items that the part may cost, if the stack without it has `lost` some.
    ///
    /// The part changes which calls meet the fault, and their jitter. In a stall, the circuit of
    /// the writes also opens later than the breaker's own, which can cost as many items again.
    fn tolerance(self, lost: u32) -> u32 {
        let share = match self.fault {
            Fault::Stalls(_) => lost,
            _ => lost / 20,
        };
        self.items / 50 + share
    }

    fn stalled_replica(self, gives_up: GivesUp) -> Replica {
        let begins = Instant::now() + self.gap() * ITEMS_BEFORE_FAULT;
        let stall = begins..begins + self.length;
        let work = self.gap() * self.replicas * 3 / 4;
        let busy_until = Arc::new(Mutex::new(Instant::now()));
        Replica::new(service_fn(move |_| {
            let mut busy_until = busy_until.lock().unwrap();
            let turn = Instant::now().max(*busy_until);
            let turn = if stall.contains(&turn) {
                stall.end
            } else {
                turn
            };
            *busy_until = turn + work;
            let done = sleep_until(*busy_until);
            async move {
                let status = match gives_up {
                    GivesUp::Never => done.map(|()| 200).await,
                    GivesUp::Responds(code) => {
                        timeout(15 * SECOND, done).await.map_or(code, |()| 200)
                    }
                    GivesUp::Client => timeout(10 * SECOND, done).await.map(|()| 200)?,
                };
                Ok(Response::builder()
                    .status(status)
                    .body(String::new())
                    .unwrap())
            }
        }))
    }

    fn replica(self, is_faulty: bool, rng: Rng) -> Replica {
        if is_faulty && let Fault::Stalls(gives_up) = self.fault {
            return self.stalled_replica(gives_up);
        }
        let begins = Instant::now() + self.gap() * ITEMS_BEFORE_FAULT;
        let gap = self.gap() * self.replicas * 3 / 2;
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

    /// Returns the number of items that the callers complete.
    async fn completed(self, part: Option<Part>) -> u32 {
        let rng = Rng::seeded(self.seed);
        let replica = |number| self.replica(number < self.faulty, rng.clone());
        let spare = replica(self.replicas);
        let first_tier = (0..self.replicas).map(|it| Endpoint::new(it.to_string(), replica(it)));
        let standby = Endpoint::new("standby", spare.clone()).tier(1);
        let endpoints = first_tier.chain((part == Some(Part::Standby)).then_some(standby));
        let balancer = Balance::http("till", endpoints, BalanceConfig::default()).unwrap();

        let consecutive = BreakerConfig::textbook(30 * SECOND).consecutive_failures(5);
        let stack = match self.settings {
            Settings::Default => Stack::client("till"),
            Settings::Textbook => {
                Stack::client("till").breaker(BreakerConfig::textbook(5 * SECOND))
            }
            Settings::Consecutive => Stack::client("till").breaker(consecutive),
            Settings::Waiting => Stack::client("till")
                .breaker(consecutive)
                .map_breaker(BreakerLayer::not_ready_while_open),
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

        let send = async |item| {
            let result = client.clone().oneshot(self.request(item)).await;
            u32::from(result.is_ok_and(|it| it.status() == 200))
        };
        let taken = Cell::new(0);
        let work = async |_| {
            let mut completed = 0;
            while taken.get() < self.items {
                completed += send(taken.replace(taken.get() + 1)).await;
            }
            completed
        };
        let arrive = async |item| {
            sleep(self.gap() * item).await;
            send(item).await
        };
        let completed = match self.callers {
            Callers::Workers(workers) => join_all((0..workers).map(work)).await,
            Callers::Steady(_) => join_all((0..self.items).map(arrive)).await,
        };
        completed.iter().sum()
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

/// Checks the law. Returns the items that are lost without a part, with the standby and with the
/// fallback.
fn checked_losses(scenario: Scenario) -> [u32; 3] {
    let lost = |part| scenario.items - runtime().block_on(scenario.completed(part));
    let without = lost(None);
    let [standby, fallback] = [Part::Standby, Part::Fallback].map(|part| {
        let with = lost(Some(part));
        assert!(
            with <= without + scenario.tolerance(without),
            "{with} items lost with the {part:?}, and {without} without it: {scenario:?}"
        );
        with
    });
    [without, standby, fallback]
}

#[test]
fn standby_and_fallback_cost_workers_no_items() {
    let mut seeds = seeds(0..short_or(10, 300));
    let mut has_helped = false;
    for scenario in seeds.by_ref().map(Scenario::brief_fault) {
        let [without, standby, fallback] = checked_losses(scenario);
        has_helped |= standby.min(fallback) + scenario.tolerance(0) < without;
    }
    assert!(has_helped || !seeds.is_complete(), "no fault was met");
}

/// The breaker's docs state this price.
#[test]
fn standby_loses_about_a_quarter_more_in_long_faults() {
    let mut seeds = seeds(0..short_or(6, 200));
    let (mut without, mut with) = (0, 0);
    for scenario in seeds.by_ref().map(Scenario::long_fault) {
        let [lost, lost_with_standby, _] = checked_losses(scenario);
        without += lost;
        with += lost_with_standby;
    }
    println!("{with} items lost with a standby, and {without} without one");
    assert!(with < without + without / 3 || !seeds.is_complete());
}
