//! A balancer with wrong checks has the same success rate as one without checks.
//!
//! All replicas serve calls. All times are in seconds.

use mainstay::balance::Endpoint;

use crate::callers::{Burst, Callers};
use crate::client::{Circuit, Retries, Settings, balancer};
use crate::rng::{SplitMix, count};
use crate::service::{Fault, Replica, Service, Shape, Trouble};
use crate::{Compared, assert_never_loses, seeds, wait};

/// The calls of a scenario with steady traffic.
const CALLS: u32 = 500;

#[derive(Debug)]
struct Scenario {
    replicas: u32,
    shape: Shape,
    posts: f64,
    /// The status of a wrong check, or `None` if it hangs.
    status: Option<u16>,
    /// The replicas with wrong checks, as bits, and the start of that fault.
    wrong: u64,
    wrong_from: f64,
    /// The interval at which a new replica replaces the oldest one.
    replaces_every: Option<f64>,
    /// The time without calls before the burst.
    idle: f64,
    burst: Burst,
}

fn generate(seed: u64) -> Scenario {
    let rng = &mut SplitMix::of([seed, 0, 3]);
    let replicas = rng.pick([2, 3, 5, 10]);
    let shape = Shape {
        takes: rng.magnitude(0.1, 1.0),
        workers: rng.pick([4, 8]),
        has_queue: rng.chance(0.5),
    };
    let in_flight = f64::from(replicas * shape.workers) * rng.uniform(0.2, 0.8);
    let (calls, gap) = if rng.chance(0.25) {
        (count(in_flight), 0.0)
    } else {
        (CALLS, shape.takes / in_flight)
    };
    let idle = rng.pick([0.0, 8.0]);
    let length = idle + f64::from(calls) * gap;
    let portion = rng.uniform(0.1, 1.1);
    let wrong = (0..u64::BITS).map(|bit| u64::from(rng.chance(portion)) << bit);
    Scenario {
        replicas,
        shape,
        wrong: wrong.sum(),
        wrong_from: rng.pick([0.0, 0.2]) * length,
        posts: rng.pick([0.0, 1.0]),
        status: rng.pick([Some(500), Some(404), None]),
        replaces_every: rng.chance(0.4).then(|| rng.magnitude(1.5, 10.0)),
        idle,
        burst: Burst {
            calls,
            gap,
            leaves_after: None,
        },
    }
}

impl Compared for Scenario {
    async fn success_rate(&self, is_baseline: bool, run_seed: u64) -> f64 {
        let service = Service::new(self.shape, run_seed);
        let endpoint = |number: u32| Endpoint::new(number.to_string(), service.replica(number));
        let all: Vec<_> = (0..u64::BITS).map(endpoint).collect();
        let size = self.replicas as usize;
        let pool = balancer(all[..size].to_vec(), !is_baseline, run_seed);
        let settings = Settings {
            timeout: 10.0 * self.shape.takes,
            deadline: 30.0 * self.shape.takes,
            circuit: Circuit::Default,
            retries: Retries::Windowed,
            parts: [None; 2],
        };
        let client = settings.client(Replica::new(pool.clone()), run_seed);
        let fault = Fault {
            trouble: Trouble::WrongCheck(self.status),
            replicas: self.wrong,
            lasts: f64::MAX,
        };
        let (wrong_from, every) = (self.wrong_from, self.replaces_every);
        service.set_fault((wrong_from == 0.0).then_some(fault));
        tokio::spawn(async move {
            wait(wrong_from).await;
            service.set_fault(Some(fault));
        });
        tokio::spawn(async move {
            for list in all.windows(size).skip(1) {
                wait(every.unwrap_or(1e6)).await;
                pool.replace(list.to_vec()).unwrap();
            }
        });
        wait(self.idle).await;
        let mut callers = Callers::new(client, self.posts, run_seed);
        callers.burst(self.burst).await
    }
}

#[test]
fn wrong_checks_lose_no_calls() {
    assert_never_loses(seeds(6), &[], generate);
}
