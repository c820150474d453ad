//! Services that complete only a few of their calls, where an open circuit would lose those too.
//!
//! These scenarios are apart from the generated ones, whose seeds the pages quote. The thorough
//! form prints the table of `docs/decisions/breaker.md`.

use std::time::Duration;

use http::{Request, Response, StatusCode};
use mainstay::Rng;
use mainstay::stack::Stack;
use test_support::{few_of, short_or};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tower::{BoxError, ServiceExt as _, service_fn};

use crate::generated::rng::SplitMix;
use crate::lab::{in_parallel, in_virtual_time};

/// The second at which the fault begins. It lasts until the last call.
const FAULT_BEGINS: f64 = 10.0;
const CALLS_END: f64 = 130.0;
const FAILURE_TAKES: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Route {
    Busy,
    Other,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The busy route fails. The other route gets bursts of `calls`, about `every` seconds apart.
    BrokenRoute { calls: usize, every: f64 },
    /// The service is `down` and then `up` for these seconds, again and again.
    Flapping { up: f64, down: f64 },
}

#[derive(Clone, Copy, Debug)]
struct Scenario {
    /// The calls a second to the busy route.
    rate: f64,
    fault: Fault,
    success_takes: Duration,
}

impl Scenario {
    const fn broken_route(rate: f64, calls: usize, every: f64) -> Self {
        Self {
            rate,
            fault: Fault::BrokenRoute { calls, every },
            success_takes: FAILURE_TAKES,
        }
    }

    const fn flapping(up: f64, down: f64) -> Self {
        Self {
            rate: 50.0,
            fault: Fault::Flapping { up, down },
            success_takes: Duration::from_millis(200),
        }
    }

    /// Returns true if the service completes a request that arrives at this second.
    fn works(self, route: Route, at: f64) -> bool {
        let in_fault = at - FAULT_BEGINS;
        match self.fault {
            _ if in_fault < 0.0 => true,
            Fault::BrokenRoute { .. } => route == Route::Other,
            Fault::Flapping { up, down } => in_fault % (down + up) >= down,
        }
    }

    /// Returns the second and the route of each call, in their order.
    fn calls(self, rng: &mut SplitMix) -> Vec<(f64, Route)> {
        let mut all = Vec::new();
        let mut at = 0.0;
        while at < CALLS_END {
            all.push((at, Route::Busy));
            at += rng.exponential(1.0 / self.rate);
        }
        if let Fault::BrokenRoute { calls, every } = self.fault {
            let mut at = 0.0;
            while at < CALLS_END {
                all.extend(vec![(at, Route::Other); calls]);
                at += every * rng.uniform(0.5, 1.5);
            }
        }
        all.sort_by(|(first, _), (second, _)| first.total_cmp(second));
        all
    }

    /// Returns the percentage of healthy calls that a default client loses during the fault. A
    /// call is healthy if it would succeed without the client's layers.
    async fn lost(self, seed: u64) -> f64 {
        let began = Instant::now();
        let service = service_fn(move |request: Request<String>| async move {
            let route = *request.extensions().get().unwrap();
            let mut response = Response::new(String::new());
            if self.works(route, began.elapsed().as_secs_f64()) {
                sleep(self.success_takes).await;
            } else {
                sleep(FAILURE_TAKES).await;
                *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
            }
            Ok::<_, BoxError>(response)
        });
        let stack = Stack::client("shop")
            .map_retry(|retry| retry.rng(Rng::seeded(seed)))
            .map_breaker(|breaker| breaker.rng(Rng::seeded(seed)));
        let client = stack.build().unwrap().boxed(service);

        let mut healthy = JoinSet::new();
        for (at, route) in self.calls(&mut SplitMix::of([seed, 0, 0])) {
            sleep_until(began + Duration::from_secs_f64(at)).await;
            let request = Request::get("/").extension(route).body(String::new());
            let response = client.clone().oneshot(request.unwrap());
            let succeeds = async { response.await.is_ok_and(|it| it.status().is_success()) };
            if at >= FAULT_BEGINS && self.works(route, began.elapsed().as_secs_f64()) {
                healthy.spawn(succeeds);
            } else {
                tokio::spawn(succeeds);
            }
        }
        let successes = healthy.join_all().await;
        mean(successes.iter().map(|is_ok| f64::from(!is_ok) * 100.0))
    }

    /// Prints and returns the mean of [`Self::lost`] over many seeds.
    fn mean_loss(self) -> f64 {
        let seeds: Vec<_> = (0..short_or(1, 100)).collect();
        let losses = in_parallel(&seeds, |&seed| in_virtual_time(|| self.lost(seed)));
        let lost = mean(losses.into_iter());
        let situation = match self.fault {
            Fault::BrokenRoute { calls, every } => {
                let rate = self.rate;
                format!(
                    "{rate} calls a second to a broken route, and {calls} to another every {every} s"
                )
            }
            Fault::Flapping { up, down } => format!("up for {up} s, and then down for {down} s"),
        };
        println!("\n| {situation} | {lost:.0} % |");
        lost
    }
}

pub(crate) fn mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = u32::try_from(values.len()).unwrap();
    values.sum::<f64>() / f64::from(count)
}

/// With some seeds the circuit opens before it has learned the long streaks, and then stays open.
#[test]
fn broken_route_loses_few_calls_of_healthy_routes() {
    for (scenario, lost_max) in few_of([
        (Scenario::broken_route(20.0, 1, 5.0), 15.0),
        (Scenario::broken_route(20.0, 1, 1.0), 1.0),
        (Scenario::broken_route(20.0, 5, 5.0), 25.0),
        (Scenario::broken_route(60.0, 1, 3.0), 5.0),
    ]) {
        let lost = scenario.mean_loss();
        assert!(lost <= lost_max, "{lost} % lost in {scenario:?}");
    }
}

/// If the circuit opens, a recovery costs the time until the next probe, and that probe's duration.
#[test]
fn flapping_service_keeps_most_of_its_slow_successes() {
    for (scenario, lost_max) in few_of([
        (Scenario::flapping(0.2, 5.0), 15.0),
        (Scenario::flapping(0.5, 3.0), 40.0),
        (Scenario::flapping(1.0, 8.0), 35.0),
        (Scenario::flapping(2.0, 20.0), 20.0),
    ]) {
        let lost = scenario.mean_loss();
        assert!(lost <= lost_max, "{lost} % lost in {scenario:?}");
    }
}

/// The limit that `docs/breaker.md` states: 500 consecutive failures are always an outage.
#[test]
fn very_busy_broken_route_blocks_the_healthy_routes() {
    let lost = Scenario::broken_route(60.0, 5, 10.0).mean_loss();
    assert!(lost >= 50.0, "only {lost} % lost");
}
