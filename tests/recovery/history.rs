//! After its faults and a healthy minute, a client has the same success rate as a new one.
//!
//! The baseline client is built when the last fault ends. Both clients get the same calls from then
//! on, and the last burst is compared. The balancer has its default settings. So has the breaker,
//! except in the tests of custom breakers. All times are in seconds.

use mainstay::balance::Endpoint;
use test_support::few_of;

use crate::callers::{Burst, CallPattern, Callers};
use crate::client::{Circuit, Part, Retries, Settings, balancer};
use crate::rng::{SplitMix, count};
use crate::service::{Fault, Replica, Service, Shape, Trouble};
use crate::{Compared, assert_never_loses, in_virtual_time, seeds, wait};

/// A phase is cut to about this many calls, so that thousands of scenarios are affordable.
const PHASE_CALLS: f64 = 80.0;

/// A balancer needs calls as well as time, because only a success ends an ejection.
const PROBING_CALLS: u32 = 150;

/// The scenarios that still have a loss. `docs/measurements/recovery.md` describes them.
const KNOWN_LOSSES: [u64; 6] = [
    5_000_290, 5_001_078, 5_001_262, 5_001_506, 5_001_530, 5_001_977,
];
const KNOWN_LASTING_LOSSES: [u64; 2] = [5_000_090, 5_000_191];

#[derive(Debug)]
struct Scenario {
    settings: Settings,
    pool: Option<Pool>,
    shape: Shape,
    posts: f64,
    watches: u32,
    pattern: CallPattern,
    episodes: Vec<Episode>,
    /// The healthy time after the last fault, and its calls.
    healthy: f64,
    healthy_pattern: CallPattern,
    last_page: Burst,
    small_fault: Option<Fault>,
    /// A small fault that both clients meet all the time, except during other faults.
    lasting_fault: Option<Fault>,
    /// True if the baseline gets the calls of the episodes too, without their faults.
    baseline_has_history: bool,
}

#[derive(Clone, Copy, Debug)]
struct Pool {
    /// The endpoints of the first tier, and of the second one.
    first: u32,
    second: u32,
    has_checks: bool,
}

/// A healthy time, and then a fault.
#[derive(Clone, Copy, Debug)]
struct Episode {
    healthy: f64,
    fault: Fault,
    /// A burst that meets the fault, however quiet the client is.
    burst: Option<Burst>,
}

fn generate(seed: u64) -> Scenario {
    let rng = &mut SplitMix::of([seed, 0, 0]);
    let takes = rng.magnitude(0.005, 2.0);
    let settings = settings(rng, takes);
    let pool = rng.chance(0.4).then(|| Pool {
        first: rng.pick([1, 2, 2, 3, 5]),
        second: rng.pick([0, 0, 1, 2]),
        has_checks: rng.chance(0.3),
    });
    let replicas = pool.map_or(1, |pool| pool.first + pool.second);
    let last_page = Burst {
        calls: 100,
        gap: rng.pick([0.0, 0.0, 0.02, 0.2]) * takes,
        leaves_after: None,
    };
    let watches = rng.pick([0, 0, 0, 3]) * pool.map_or(1, |_| 8);
    let pattern = pattern(rng, takes);
    let episodes = (0..rng.pick([1, 1, 2, 3])).map(|_| episode(rng, pattern, replicas));
    let episodes = episodes.collect();
    // Watches and checks cost time also while nothing happens.
    let is_costly = watches > 0 || pool.is_some_and(|pool| pool.has_checks);
    let longer = rng.magnitude(1.0, if is_costly { 2.0 } else { 60.0 });
    let healthy = 60.0 * rng.pick([1.0, longer]);
    Scenario {
        settings,
        pool,
        shape: shape(rng, takes, last_page, pool),
        posts: rng.pick([0.0, 0.0, 0.3, 1.0]),
        watches,
        pattern,
        episodes,
        healthy,
        healthy_pattern: healthy_pattern(rng, pattern, healthy),
        last_page,
        small_fault: rng.chance(0.75).then(|| small_fault(rng, replicas)),
        lasting_fault: None,
        baseline_has_history: false,
    }
}

/// Returns a scenario whose service never becomes quite healthy.
fn generate_with_lasting_fault(seed: u64) -> Scenario {
    let rng = &mut SplitMix::of([seed, 0, 5]);
    let troubles = [
        Trouble::Flaky(rng.uniform(0.02, 0.1)),
        Trouble::Drops(rng.uniform(0.01, 0.04)),
    ];
    let fault = Fault {
        trouble: rng.pick(troubles),
        replicas: u64::MAX,
        lasts: f64::MAX,
    };
    Scenario {
        small_fault: None,
        lasting_fault: Some(fault),
        ..generate(seed)
    }
}

/// Returns a scenario with a custom breaker. Any eight consecutive seeds cover all of them.
fn generate_with_custom_breaker(seed: u64) -> Scenario {
    let circuit = Circuit::CUSTOM[usize::try_from(seed).unwrap() % Circuit::CUSTOM.len()];
    // Most scenarios with a balancer have probing calls, which close the circuit in any case.
    let mut scenarios = (0..u64::from(u32::MAX)).map(|round| generate(seed ^ (round << 32)));
    let mut scenario = scenarios.find(|scenario| scenario.pool.is_none()).unwrap();
    scenario.settings.circuit = circuit;
    scenario.healthy += circuit.extra_recovery_time();
    scenario
}

/// Returns a scenario with an outage, a minute without calls, and a burst whose first call fails.
fn idle_after_an_outage(circuit: Circuit) -> Scenario {
    let fault = |trouble| Fault {
        trouble,
        replicas: u64::MAX,
        lasts: 20.0,
    };
    let calls_every = |gap| CallPattern { gap, bursts: None };
    Scenario {
        settings: Settings {
            timeout: 1.0,
            deadline: 3.0,
            circuit,
            retries: Retries::Windowed,
            parts: [None; 2],
        },
        pool: None,
        shape: Shape {
            takes: 0.1,
            workers: 10_000,
            has_queue: false,
        },
        posts: 1.0,
        watches: 0,
        pattern: calls_every(0.1),
        episodes: vec![Episode {
            healthy: 1.0,
            fault: fault(Trouble::Refuses),
            burst: None,
        }],
        healthy: 60.0 + circuit.extra_recovery_time(),
        healthy_pattern: calls_every(1e9),
        last_page: Burst {
            calls: 100,
            gap: 0.005,
            leaves_after: None,
        },
        small_fault: Some(fault(Trouble::FailsNext(1))),
        lasting_fault: None,
        baseline_has_history: false,
    }
}

fn settings(rng: &mut SplitMix, takes: f64) -> Settings {
    use {Part as P, Retries as R};
    let timeout = (takes * rng.pick([4.0, 20.0, 1e6])).clamp(0.2, 30.0);
    let other_retries = rng.pick([R::Concurrent, R::Batch, R::Batch]);
    let parts = [P::Adaptive, P::Throttle, P::Hedge, P::Quota, P::Cache];
    Settings {
        timeout,
        deadline: timeout * rng.pick([1.0, 3.0]) + rng.pick([0.0, 5.0]),
        circuit: Circuit::Default,
        retries: rng.pick([R::Windowed, other_retries]),
        parts: [0.7, 0.3].map(|share| rng.chance(share).then(|| rng.pick(parts))),
    }
}

/// Returns replicas without a limit, or with a third more workers than the burst needs.
fn shape(rng: &mut SplitMix, takes: f64, burst: Burst, pool: Option<Pool>) -> Shape {
    let in_flight = f64::from(burst.calls).min(takes / burst.gap);
    let needed = in_flight / f64::from(pool.map_or(1, |pool| pool.first));
    Shape {
        takes,
        workers: rng.pick([10_000, count(1.3 * needed) + 2]),
        has_queue: rng.chance(0.3),
    }
}

fn burst(rng: &mut SplitMix) -> Burst {
    Burst {
        calls: count(rng.magnitude(5.0, 60.0)),
        gap: rng.pick([0.0, 0.0, 0.005, 0.05]),
        leaves_after: None,
    }
}

/// Returns calls from one in five minutes to three a second, with or without bursts.
fn pattern(rng: &mut SplitMix, takes: f64) -> CallPattern {
    let burst = Burst {
        leaves_after: rng.chance(0.3).then_some(takes / 2.0),
        ..burst(rng)
    };
    CallPattern {
        gap: rng.magnitude(0.3, 300.0),
        bursts: rng.chance(0.4).then(|| (burst, rng.magnitude(15.0, 600.0))),
    }
}

/// Returns no calls, or the usual ones. Over a long time, they are spread out.
fn healthy_pattern(rng: &mut SplitMix, usual: CallPattern, healthy: f64) -> CallPattern {
    if rng.chance(0.3) {
        return CallPattern {
            gap: 1e9,
            bursts: None,
        };
    }
    let stretch = (healthy / max_phase_time(usual) / 3.0).max(1.0);
    CallPattern {
        gap: usual.gap * stretch,
        bursts: usual.bursts.map(|(burst, every)| (burst, every * stretch)),
    }
}

/// Returns the time in which a client makes [`PHASE_CALLS`].
fn max_phase_time(pattern: CallPattern) -> f64 {
    let of_pages = |(burst, every): (Burst, f64)| f64::from(burst.calls) / every;
    PHASE_CALLS / (1.0 / pattern.gap + pattern.bursts.map_or(0.0, of_pages))
}

/// Returns all replicas, or some of them.
fn some_of(rng: &mut SplitMix, replicas: u32) -> u64 {
    let some = 1 + rng.bits() % ((1 << replicas) - 1);
    rng.pick([u64::MAX, some, some])
}

fn episode(rng: &mut SplitMix, pattern: CallPattern, replicas: u32) -> Episode {
    let retry_after = rng.pick([None, Some(1), Some(20)]);
    let troubles = [
        Trouble::Refuses,
        Trouble::Refuses,
        Trouble::Hangs,
        Trouble::Hangs,
        Trouble::Responds(500, None),
        Trouble::Responds(503, retry_after),
        Trouble::Responds(429, retry_after),
        Trouble::Slow(rng.magnitude(3.0, 100.0)),
        Trouble::Flaky(rng.uniform(0.3, 0.9)),
        Trouble::WrongCheck(rng.pick([None, Some(500), Some(503)])),
    ];
    Episode {
        healthy: rng.magnitude(1.0, 120.0).min(max_phase_time(pattern) / 2.0),
        fault: Fault {
            trouble: rng.pick(troubles),
            replicas: some_of(rng, replicas),
            lasts: rng.magnitude(3.0, 300.0).min(max_phase_time(pattern)),
        },
        burst: rng.chance(0.8).then(|| burst(rng)),
    }
}

fn small_fault(rng: &mut SplitMix, replicas: u32) -> Fault {
    let blip = rng.magnitude(0.01, 0.5);
    let (trouble, lasts) = rng.pick([
        (Trouble::FailsNext(1), 1e3),
        (Trouble::FailsNext(3), 1e3),
        (Trouble::Flaky(0.1), 1e3),
        (Trouble::Drops(0.04), 1e3),
        (Trouble::Refuses, blip),
        (Trouble::Responds(503, None), blip),
    ]);
    Fault {
        trouble,
        replicas: some_of(rng, replicas),
        lasts,
    }
}

impl Scenario {
    fn transport(&self, service: &Service, run_seed: u64) -> Replica {
        let Some(pool) = self.pool else {
            return service.replica(0);
        };
        let endpoint = |number: u32| {
            let endpoint = Endpoint::new(number.to_string(), service.replica(number));
            endpoint.tier((number >= pool.first).into())
        };
        let endpoints = (0..pool.first + pool.second).map(endpoint).collect();
        Replica::new(balancer(endpoints, pool.has_checks, run_seed))
    }
}

impl Compared for Scenario {
    async fn success_rate(&self, is_baseline: bool, run_seed: u64) -> f64 {
        let service = Service::new(self.shape, run_seed);
        let client = self
            .settings
            .client(self.transport(&service, run_seed), run_seed);
        let mut callers = Callers::new(client, self.posts, run_seed);
        callers.watch(self.watches);
        service.set_fault(self.lasting_fault);
        let has_past = !is_baseline || self.baseline_has_history;
        for episode in self.episodes.iter().filter(|_| has_past) {
            callers
                .make_usual_calls(self.pattern, episode.healthy)
                .await;
            if !is_baseline {
                service.set_fault(Some(episode.fault));
            }
            callers
                .make_usual_calls(self.pattern, episode.fault.lasts / 2.0)
                .await;
            if let Some(burst) = episode.burst {
                callers.start(burst);
            }
            callers
                .make_usual_calls(self.pattern, episode.fault.lasts / 2.0)
                .await;
            service.set_fault(self.lasting_fault);
        }
        callers.reseed(run_seed);
        callers
            .make_usual_calls(self.healthy_pattern, self.healthy)
            .await;
        if self.pool.is_some_and(|pool| pool.first + pool.second > 1) {
            let single_calls = Burst {
                calls: PROBING_CALLS,
                gap: self.shape.takes.max(0.25),
                leaves_after: None,
            };
            callers.burst(single_calls).await;
        }

        service.reseed(run_seed);
        service.set_fault(self.small_fault.or(self.lasting_fault));
        if let Some(fault) = self.small_fault {
            tokio::spawn(async move {
                wait(fault.lasts).await;
                service.set_fault(None);
            });
        }
        callers.burst(self.last_page).await
    }
}

#[test]
fn client_with_a_history_succeeds_as_often_as_a_new_one() {
    assert_never_loses(seeds(1), &KNOWN_LOSSES, generate);
}

#[test]
fn custom_breaker_that_forgets_is_as_good_as_a_new_one() {
    assert_never_loses(seeds(5), &[], generate_with_custom_breaker);
}

/// Each of these breakers loses calls without `forget_failures`.
#[test]
fn custom_breaker_forgets_an_outage_in_an_idle_minute() {
    let losses = Circuit::CUSTOM.map(|circuit| idle_after_an_outage(circuit).confirmed_loss(0));
    assert_eq!(losses, [None; 8], "{:?}", Circuit::CUSTOM);
}

#[test]
fn most_known_losses_come_from_past_calls_not_faults() {
    let is_from_a_fault = |seed| {
        let scenario = Scenario {
            baseline_has_history: true,
            ..generate(seed)
        };
        scenario.confirmed_loss(seed).is_some()
    };
    for seed in few_of(KNOWN_LOSSES) {
        let expected = matches!(seed, 5_000_290 | 5_001_078);
        assert_eq!(is_from_a_fault(seed), expected, "{seed}");
    }
}

#[test]
fn small_fault_that_never_ends_does_not_delay_the_recovery() {
    assert_never_loses(seeds(8), &KNOWN_LASTING_LOSSES, generate_with_lasting_fault);
}

#[test]
fn same_seed_gives_the_same_success_rate() {
    for seed in 0..5 {
        let scenario = generate(seed);
        let success_rate = || in_virtual_time(scenario.success_rate(false, seed)).to_bits();
        assert_eq!(success_rate(), success_rate(), "seed {seed}");
    }
}
