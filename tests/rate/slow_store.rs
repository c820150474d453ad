//! A shared limit holds its rate while its store is slow or stalls.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use futures::FutureExt as _;
use mainstay::rate::{Meter, Rate, RateLayer, RateStore, Sharing};
use mainstay::{Deadline, Rng};
use test_support::{MS, SECOND, short_or};
use tokio::time::{Instant, sleep, sleep_until};
use tower::{BoxError, Layer as _, ServiceExt as _};

use crate::shared::MapStore;

/// Calls a second, and the burst.
const LIMIT: u32 = 50;
/// The count begins after this time, when the first burst is used up.
const WARM_UP: u32 = 3;
const SECONDS: u32 = 12;

/// Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
struct Scenario {
    latency: u32,
    jitter: u32,
    /// The store stands still for this long at the start of every third second.
    stall: u32,
    processes: u32,
    calls_a_second: u32,
    /// If true, all processes but the first stay within their shares.
    is_uneven: bool,
    deadline: u32,
}

fn pick<T: Copy>(rng: &Rng, values: &[T]) -> T {
    values[usize::try_from(rng.bits() >> 40).unwrap() % values.len()]
}

impl Scenario {
    /// Returns the smallest share of the limit that must pass.
    const fn least(self) -> f64 {
        // A store that is unavailable refills only one burst, and a busy process has only its
        // share.
        let is_away = self.stall + self.latency + self.jitter >= 1000;
        if is_away { 0.4 } else { 0.85 }
    }

    fn draw(rng: &Rng) -> Self {
        Self {
            latency: pick(rng, &[2, 40, 50, 60, 100, 200, 400, 700, 1500]),
            jitter: pick(rng, &[0, 0, 30, 150]),
            stall: pick(rng, &[0, 0, 0, 100, 300, 2000]),
            processes: pick(rng, &[1, 2, 3, 10]),
            calls_a_second: pick(rng, &[100, 100, 250]),
            is_uneven: pick(rng, &[false, true]),
            deadline: pick(rng, &[30, 10_000, 10_000, 10_000]),
        }
    }
}

#[derive(Clone)]
struct SlowStore {
    store: MapStore,
    scenario: Scenario,
    began: Instant,
    rng: Rng,
    requests: Arc<AtomicU32>,
}

impl RateStore for SlowStore {
    type Error = BoxError;

    async fn charge(
        &self,
        key: &str,
        meters: &mut [Meter],
        max_wait: Duration,
    ) -> Result<Duration, BoxError> {
        self.requests.fetch_add(1, Relaxed);
        let (server, key, mut sent) = (self.clone(), key.to_owned(), meters.to_vec());
        // A request that was sent is run, also if its caller has left.
        let reply = tokio::spawn(async move {
            let scenario = server.scenario;
            let jitter = server.rng.bits() % u64::from(scenario.jitter + 1);
            let one_way = (MS * scenario.latency + Duration::from_millis(jitter)) / 2;
            sleep(one_way).await;
            let phase = u32::try_from(server.began.elapsed().as_millis() % 3000).unwrap();
            sleep(MS * scenario.stall.saturating_sub(phase)).await;
            let wait = server.store.apply(&key, &mut sent, max_wait);
            sleep(one_way).await;
            (wait, sent)
        });
        let (wait, sent) = reply.await?;
        meters.copy_from_slice(&sent);
        Ok(wait)
    }
}

/// Returns the admitted calls as a part of the limit, and the requests for each call.
async fn run(scenario: Scenario, rng: Rng) -> (f64, f64) {
    let began = Instant::now();
    let store = SlowStore {
        store: MapStore::default(),
        scenario,
        began,
        rng,
        requests: Arc::default(),
    };
    let admitted = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&admitted);
    let inner = tower::service_fn(move |()| {
        std::future::ready(Ok::<_, BoxError>(count.fetch_add(1, Relaxed)))
    });
    let process = |_| {
        let sharing = Sharing::new(store.clone(), scenario.processes);
        let layer = RateLayer::shared("api", Rate::per_second(LIMIT), sharing);
        layer.unwrap().layer(inner.clone())
    };
    let processes: Vec<_> = (0..scenario.processes).map(process).collect();
    let mut turns = processes.iter().cycle();
    let calls = scenario.calls_a_second * (WARM_UP + SECONDS);
    // In an uneven load, 25 calls a second take turns, and the first process gets the others.
    let spread = scenario.calls_a_second / 25;
    for number in 0..calls {
        sleep_until(began + SECOND * number / scenario.calls_a_second).await;
        if number == scenario.calls_a_second * WARM_UP {
            admitted.store(0, Relaxed);
        }
        let process = if scenario.is_uneven && number % spread > 0 {
            &processes[0]
        } else {
            turns.next().unwrap()
        };
        let deadline = Deadline::within(MS * scenario.deadline);
        let call = deadline.scope(process.clone().oneshot(()));
        tokio::spawn(call.map(drop));
    }
    let part = f64::from(admitted.load(Relaxed)) / f64::from(LIMIT * SECONDS);
    (
        part,
        f64::from(store.requests.load(Relaxed)) / f64::from(calls),
    )
}

#[tokio::test(start_paused = true)]
async fn rate_holds_in_generated_scenarios() {
    let mut wrong = Vec::new();
    let scenarios = short_or(3, 200);
    for seed in 0..scenarios {
        let rng = Rng::seeded(seed);
        let scenario = Scenario::draw(&rng);
        let (part, requests) = run(scenario, rng).await;
        let seen = format!("seed {seed}: {part:.2} of the limit, {requests:.2} requests a call");
        println!("{seen}, {scenario:?}");
        if !(scenario.least()..=1.15).contains(&part) || requests > 1.1 {
            wrong.push(seen);
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Never responds, and counts its requests that are under way.
#[derive(Clone, Default)]
struct SilentStore(Arc<()>);

impl RateStore for SilentStore {
    type Error = BoxError;

    async fn charge(&self, _: &str, _: &mut [Meter], _: Duration) -> Result<Duration, BoxError> {
        let _under_way = Arc::clone(&self.0);
        std::future::pending().await
    }
}

#[tokio::test(start_paused = true)]
async fn late_requests_are_bounded_in_number_and_time() {
    let store = SilentStore::default();
    let sharing = Sharing::new(store.clone(), 1);
    let layer = RateLayer::shared("api", Rate::per_day(10_000), sharing).unwrap();
    let api = layer.layer(tower::service_fn(async |()| Ok::<_, BoxError>(())));
    let idle = Arc::strong_count(&store.0);
    let calls = (0..5000).map(|_| api.clone().oneshot(()));
    futures::future::try_join_all(calls).await.unwrap();
    assert!((4000..=4096).contains(&(Arc::strong_count(&store.0) - idle)));
    sleep(SECOND).await;
    assert_eq!(Arc::strong_count(&store.0), idle);
}
