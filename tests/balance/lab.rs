//! Traffic in virtual time through the whole stack: this balancer, tower's, and a random choice.

use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{error, fmt};

use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use mainstay::stack::Stack;
use mainstay::{Attempt, Error, Failure, Outcome, Rng, classify};
use test_support::{MS, SECOND, runtime, seeds, short_or};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until};
use tower::balance::p2c;
use tower::buffer::Buffer;
use tower::discover::ServiceList;
use tower::load::{CompleteOnResponse, PeakEwmaDiscover};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt, service_fn};

use crate::scenario::{Fault, Scenario, SplitMix};

/// A request is the seed of its call, so that it takes equally long with each balancer.
type Transport = BoxCloneSyncService<u64, (), BoxError>;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Chooser {
    Ours,
    Tower,
    Random,
}

/// The response of an endpoint whose queue is full.
#[derive(Debug)]
struct Full;

impl fmt::Display for Full {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("full")
    }
}

impl error::Error for Full {}

fn outcome(result: Result<&(), &Error<BoxError>>) -> Outcome {
    match result {
        Ok(()) => Outcome::Success,
        Err(Error::Inner(error)) if error.is::<Full>() => Outcome::Failure(Failure::overload()),
        Err(error) => classify::of_error(error),
    }
}

/// Rounds to the millisecond. Tokio would round up, which adds load.
fn time(seconds: f64) -> Duration {
    Duration::from_secs_f64((seconds * 1000.0).round()) / 1000
}

struct Server {
    scenario: Scenario,
    number: u32,
    start: Instant,
    workers: Semaphore,
    /// One permit for each worker and each queue slot.
    slots: Arc<Semaphore>,
}

impl Server {
    fn transport(scenario: &Scenario, number: u32) -> Transport {
        let slots = scenario.workers.saturating_add(scenario.queue).min(1 << 24);
        let server = Arc::new(Self {
            scenario: scenario.clone(),
            number,
            start: Instant::now(),
            workers: Semaphore::new(scenario.workers as usize),
            slots: Arc::new(Semaphore::new(slots as usize)),
        });
        Transport::new(service_fn(move |seed| Arc::clone(&server).serve(seed)))
    }

    async fn serve(self: Arc<Self>, seed: u64) -> Result<(), BoxError> {
        let it = &self.scenario;
        let mut rng = SplitMix(seed ^ Attempt::current().map_or(1, |it| it.number().into()));
        let mut work = rng.lognormal(it.latency, it.sigma);
        let mut fails = rng.chance(it.background);
        match it.fault_of(self.number, self.start.elapsed().as_secs_f64()) {
            Some(Fault::Hangs) => std::future::pending().await,
            Some(Fault::Fails(share)) => fails |= rng.chance(share),
            Some(Fault::Slow(times)) => work *= times,
            None => {}
        }
        let slot = Arc::clone(&self.slots).try_acquire_owned();
        if fails || slot.is_err() {
            drop(slot);
            sleep(MS).await;
            return Err(if fails { "failed".into() } else { Full.into() });
        }
        let cancels = it.cancels;
        let work = async move {
            let _held = (slot, self.workers.acquire().await);
            sleep(time(work)).await;
        };
        if cancels {
            work.await;
        } else {
            tokio::spawn(work).await?;
        }
        Ok(())
    }
}

impl tower::util::rng::Rng for SplitMix {
    fn next_u64(&mut self) -> u64 {
        self.bits()
    }
}

fn transport(scenario: &Scenario, chooser: Chooser, seed: u64) -> Transport {
    let servers = (0..scenario.endpoints).map(|number| Server::transport(scenario, number));
    let servers: Vec<_> = servers.collect();
    match chooser {
        Chooser::Ours => {
            let named = |(number, server): (u32, _)| Endpoint::new(number.to_string(), server);
            let pool = Balance::new(
                "lab",
                (0..).zip(servers).map(named),
                BalanceConfig::default(),
            );
            Transport::new(pool.unwrap().classify(outcome).rng(Rng::seeded(seed)))
        }
        Chooser::Tower => {
            let (list, done) = (ServiceList::new(servers), CompleteOnResponse::default());
            // The settings of linkerd.
            let loads = PeakEwmaDiscover::new::<u64>(list, 30 * MS, 10 * SECOND, done);
            let balance = p2c::Balance::from_rng(loads, SplitMix(!seed));
            Transport::new(Buffer::new(balance, 1024))
        }
        Chooser::Random => {
            let shared = Arc::new(Mutex::new((servers, SplitMix(!seed))));
            Transport::new(service_fn(move |request| {
                let (servers, rng) = &mut *shared.lock().unwrap();
                servers[rng.below(servers.len())].clone().oneshot(request)
            }))
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Stats {
    pub(crate) failed_percent: f64,
    pub(crate) p99_millis: f64,
}

async fn traffic(scenario: &Scenario, chooser: Chooser, seed: u64) -> Stats {
    let stack = Stack::plain_client("lab").timeout(time(scenario.timeout));
    let stack = stack.retry(scenario.attempts).classify(outcome);
    let stack = stack.map_retry(|retry| retry.rng(Rng::seeded(seed)));
    let stack = stack.map_breaker(|breaker| breaker.rng(Rng::seeded(seed)));
    let client = stack
        .build()
        .unwrap()
        .boxed(transport(scenario, chooser, seed));
    let (start, mut rng, mut at, mut calls) =
        (Instant::now(), SplitMix(seed << 32), 0.0, Vec::new());
    while at < scenario.duration {
        sleep_until(start + time(at)).await;
        for _ in 0..scenario.burst {
            let (call, sent) = (client.clone().oneshot(rng.bits()), Instant::now());
            calls.push(tokio::spawn(async move {
                (call.await.is_err(), sent.elapsed())
            }));
        }
        at += rng.exponential(f64::from(scenario.burst) / scenario.rate);
    }
    let (mut failed, mut all, mut durations) = (0.0, 0.0, Vec::new());
    for call in calls {
        let (has_failed, duration) = call.await.unwrap();
        failed += f64::from(has_failed);
        all += 1.0;
        durations.push(duration);
    }
    durations.sort();
    Stats {
        failed_percent: 100.0 * failed / all,
        p99_millis: durations[durations.len() * 99 / 100].as_secs_f64() * 1000.0,
    }
}

pub(crate) fn run(scenario: &Scenario, chooser: Chooser, seed: u64) -> Stats {
    runtime().block_on(traffic(scenario, chooser, seed))
}

/// The measure that matters in a scenario, and its highest allowed value.
type Goal = (fn(Stats) -> f64, f64);

const GOALS: [Goal; 7] = [
    (|it| it.p99_millis, 31.0),
    (|it| it.failed_percent, 0.02),
    (|it| it.failed_percent, 0.02),
    (|it| it.p99_millis, 35.0),
    (|it| it.failed_percent, 0.1),
    (|it| it.p99_millis, 35.0),
    (|it| it.failed_percent, 0.0),
];

#[test]
#[ignore = "takes minutes; `.ci/run balance` runs it"]
fn seven_scenarios_meet_their_goals() {
    for (row, (scenario, (measure, goal))) in (1..).zip(Scenario::table().iter().zip(GOALS)) {
        let [ours, tower, random] = [Chooser::Ours, Chooser::Tower, Chooser::Random]
            .map(|chooser| measure(run(scenario, chooser, 100 + row)));
        println!("| {row} | {random:.3} | {tower:.3} | {ours:.3} | {goal} |");
        assert!(ours <= goal);
    }
}

#[test]
fn quick_failures_attract_calls_only_with_towers_balancer() {
    let [_, mut short, .., rare] = Scenario::table();
    short.duration = 2.0;
    assert!(run(&short, Chooser::Ours, 1).failed_percent < 0.2);
    assert!(run(&short, Chooser::Tower, 1).failed_percent > 5.0);
    assert!(run(&rare, Chooser::Ours, 1).failed_percent <= 0.0);
}

/// Without its rule for full endpoints, the balancer would make every call late here.
#[test]
fn survivor_that_cannot_take_all_calls_still_serves_some() {
    let scenario = Scenario {
        endpoints: 2,
        fault: Fault::Fails(1.0),
        faulty: 1,
        latency: 0.1,
        rate: 60.0,
        duration: 40.0,
        ..Scenario::usual()
    };
    let failed = |chooser| run(&scenario, chooser, 1).failed_percent;
    assert!(failed(Chooser::Ours) < failed(Chooser::Random));
}

/// Calls take most of their time limit, and some time out. That is not a sign of overload.
#[test]
fn calls_near_their_timeout_stay_away_from_a_hung_endpoint() {
    for (sigma, most) in [(0.05, 1.0), (0.3, 5.0)] {
        let scenario = Scenario {
            endpoints: 2,
            workers: 1000,
            faulty: 1,
            latency: 0.6,
            sigma,
            rate: 30.0,
            duration: 120.0,
            ..Scenario::usual()
        };
        let failed = run(&scenario, Chooser::Ours, 1).failed_percent;
        assert!(failed < most, "{failed} with a spread of {sigma}");
    }
}

/// Returns the number of scenarios in which a random choice has a success rate that is over two
/// percentage points higher.
fn worse_than_random(scenarios: u64) -> u64 {
    let (mut worse, mut better, mut gain, mut all) = (0, 0, 0.0, 0.0);
    // The policy was tuned on seeds below 10,000.
    for seed in seeds(10_000..10_000 + scenarios) {
        let scenario = Scenario::generate(seed);
        let failed = |chooser| run(&scenario, chooser, seed).failed_percent;
        let points = failed(Chooser::Random) - failed(Chooser::Ours);
        if points < -2.0 {
            println!("{points:.1} points with seed {seed}: {scenario:?}");
        }
        worse += u64::from(points < -2.0);
        better += u64::from(points > 2.0);
        gain += points;
        all += 1.0;
    }
    println!(
        "of {all}: {worse} worse, {better} better; mean gain {:.1} points",
        gain / all
    );
    worse
}

#[test]
fn first_generated_scenarios_are_no_worse_than_random() {
    assert_eq!(worse_than_random(short_or(1, 4)), 0);
}

#[test]
#[ignore = "takes minutes; `.ci/run balance` runs it"]
fn at_most_2_percent_of_scenarios_are_worse_than_random() {
    assert!(worse_than_random(500) <= 10);
}
