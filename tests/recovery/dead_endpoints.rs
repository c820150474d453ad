//! A balancer with endpoints that stay dead has the same success rate as one that does not list
//! them.
//!
//! The client first gets some bursts, from which it learns. All times are in seconds.

use mainstay::balance::Endpoint;

use crate::callers::{Burst, CallPattern, Callers};
use crate::client::{Circuit, Retries, Settings, balancer};
use crate::rng::SplitMix;
use crate::service::{Fault, Replica, Service, Shape, Trouble};
use crate::{Compared, assert_never_loses, seeds};

/// After these bursts, the dead endpoints are ejected and their probes are as rare as they get.
const FIRST_BURSTS: u32 = 5;
const COMPARED_BURSTS: u32 = 2;

#[derive(Debug)]
struct Scenario {
    /// The endpoints of the first tier, and of the second one.
    first: u32,
    second: u32,
    has_checks: bool,
    /// The number of dead endpoints. They are the first ones.
    dead: u32,
    trouble: Trouble,
    takes: f64,
    timeout: f64,
    posts: f64,
    burst: Burst,
    /// The time between two bursts, and the single calls in that time.
    pause: f64,
    pattern: CallPattern,
}

fn generate(seed: u64) -> Scenario {
    let rng = &mut SplitMix::of([seed, 0, 4]);
    let second = rng.pick([0, 1, 2]);
    let first = rng.pick([1, 2, 3, 5]).max(if second == 0 { 2 } else { 1 });
    // At most half of the last tier is ejected.
    let most = if second == 0 { first / 2 } else { first };
    let takes = rng.magnitude(0.005, 2.0);
    let timeout = (takes * rng.pick([4.0, 20.0, 1e6])).clamp(0.2, 30.0);
    let troubles = [
        Trouble::Refuses,
        Trouble::Hangs,
        Trouble::Responds(500, None),
        Trouble::Responds(503, Some(20)),
        Trouble::FailsAfter(rng.uniform(0.01, 0.9) * timeout),
    ];
    let has_checks = rng.chance(0.2);
    // Checks cost time also while nothing happens.
    let pause = rng.magnitude(60.0, if has_checks { 70.0 } else { 20_000.0 });
    Scenario {
        first,
        second,
        has_checks,
        dead: rng.pick([1, most]),
        trouble: rng.pick(troubles),
        takes,
        timeout,
        posts: rng.pick([0.0, 1.0]),
        burst: Burst {
            calls: 100,
            gap: rng.pick([0.0, 0.0, 0.02, 0.2]) * takes,
            leaves_after: None,
        },
        pause,
        pattern: CallPattern {
            gap: rng.pick([1e9, pause / 5.0]),
            bursts: None,
        },
    }
}

impl Compared for Scenario {
    /// One call in 32 may be a probe, and a POST that probes a dead endpoint is lost.
    const LOSS: f64 = 4.0;

    async fn success_rate(&self, is_baseline: bool, run_seed: u64) -> f64 {
        let shape = Shape {
            takes: self.takes,
            workers: 10_000,
            has_queue: false,
        };
        let service = Service::new(shape, run_seed);
        service.set_fault(Some(Fault {
            trouble: self.trouble,
            replicas: (1 << self.dead) - 1,
            lasts: f64::MAX,
        }));
        let endpoint = |number: u32| {
            let endpoint = Endpoint::new(number.to_string(), service.replica(number));
            endpoint.tier((number >= self.first).into())
        };
        let unlisted = if is_baseline { self.dead } else { 0 };
        let endpoints = (unlisted..self.first + self.second).map(endpoint).collect();
        let pool = balancer(endpoints, self.has_checks, run_seed);
        let settings = Settings {
            timeout: self.timeout,
            deadline: 3.0 * self.timeout,
            circuit: Circuit::Default,
            retries: Retries::Windowed,
            parts: [None; 2],
        };
        let client = settings.client(Replica::new(pool), run_seed);
        let mut callers = Callers::new(client, self.posts, run_seed);
        let mut success_rate = 0.0;
        for number in 0..FIRST_BURSTS + COMPARED_BURSTS {
            callers.make_usual_calls(self.pattern, self.pause).await;
            let of_page = callers.burst(self.burst).await;
            if number >= FIRST_BURSTS {
                success_rate += of_page;
            }
        }
        success_rate / f64::from(COMPARED_BURSTS)
    }
}

#[test]
fn endpoints_that_stay_dead_cost_only_their_probes() {
    assert_never_loses(seeds(8), &[], generate);
}
