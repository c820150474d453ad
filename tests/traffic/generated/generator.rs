//! Generates a scenario from a seed.

use super::rng::{SplitMix, count};
use super::traffic::{
    Arrivals, Capacity, Failure, Incident, Patience, RateLimit, Traffic, Trouble,
};

/// The bounds of the number of calls in a scenario. They keep thousands of scenarios affordable.
const CALLS: (f64, f64) = (300.0, 3000.0);
/// A scenario at a high rate has more calls, so that it lasts this long.
const SECONDS_MIN: f64 = 4.0;
/// A scenario lasts at least this many of its longest calls.
const ROUNDS_MIN: f64 = 12.0;

/// Returns the scenario of this seed.
pub(crate) fn generate(seed: u64) -> Traffic {
    let rng = &mut SplitMix::of([seed, 0, 0]);
    let takes = rng.magnitude(0.001, 300.0);
    let long = if rng.chance(0.25) {
        let longer = takes * rng.magnitude(5.0, 500.0);
        (rng.magnitude(0.02, 0.6), longer.min(300.0))
    } else {
        (0.0, takes)
    };
    let (mean, longest) = (takes + long.0 * (long.1 - takes), long.1);
    let (rate, seconds) = size(rng, longest);
    let clients = rng.pick([1, 1, 1, 2, 4, 8, 16]);
    let timeout = if longest < 10.0 && rng.chance(0.4) {
        30.0
    } else {
        (longest * rng.magnitude(2.0, 20.0)).max(0.1)
    };
    let arrivals = arrivals(rng, rate / f64::from(clients), clients, mean, seconds);
    let is_warm = rng.chance(0.5) && !matches!(arrivals, Arrivals::Batch { .. });
    Traffic {
        clients,
        arrivals,
        seconds,
        warm_up: if is_warm { seconds / 4.0 } else { 0.0 },
        patience: patience(rng, longest),
        timeout,
        posts: rng.pick([0.0, 0.0, 0.3, 1.0, 1.0]),
        has_tail: rng.chance(0.5),
        long,
        capacity: rng.chance(0.3).then(|| capacity(rng, rate * mean)),
        rate_limit: rng.chance(0.15).then(|| rate_limit(rng, rate)),
        failure: failure(rng, takes, timeout),
        random_failures: match rng.pick([0, 0, 1, 2]) {
            0 => 0.0,
            1 => rng.magnitude(0.005, 0.5),
            _ => rng.uniform(0.5, 0.95),
        },
        bad_items: if rng.chance(0.15) {
            rng.magnitude(0.01, 0.9)
        } else {
            0.0
        },
        incident: rng.chance(0.6).then(|| incident(rng, seconds)),
        ..Traffic::steady(rate, takes, seconds)
    }
}

/// Returns the calls a second, and the length of the scenario.
fn size(rng: &mut SplitMix, longest: f64) -> (f64, f64) {
    let shortest = (ROUNDS_MIN * longest).max(SECONDS_MIN);
    let rate_max = if shortest > SECONDS_MIN {
        CALLS.1 / shortest
    } else {
        5000.0
    };
    let rate = rng.magnitude(0.1, rate_max);
    let wanted = rng.magnitude(30.0, 600.0);
    let seconds = wanted.clamp(CALLS.0 / rate, CALLS.1 / rate);
    (rate, seconds.max(shortest))
}

/// Returns arrivals at about `rate` calls a second for each client.
fn arrivals(rng: &mut SplitMix, rate: f64, clients: u32, takes: f64, seconds: f64) -> Arrivals {
    match rng.pick([0, 0, 1, 2]) {
        0 => Arrivals::Steady(rate * f64::from(clients)),
        1 => {
            let every = seconds / rng.magnitude(3.0, 100.0);
            let calls = count(rate * every);
            Arrivals::Bursts {
                calls,
                every: f64::from(calls) / rate,
            }
        }
        _ => Arrivals::Batch {
            workers: count(rate * takes),
            items: count(rate * seconds),
        },
    }
}

fn patience(rng: &mut SplitMix, longest: f64) -> Patience {
    match rng.pick([0, 1, 2]) {
        0 => Patience::Unlimited,
        1 => Patience::Deadline((longest * rng.magnitude(1.5, 100.0)).max(0.05)),
        _ => Patience::Leave {
            share: rng.pick([0.1, 0.5, 0.9, 1.0]),
            after: (longest * rng.magnitude(0.3, 30.0)).max(0.01),
        },
    }
}

/// Returns a capacity that `in_flight` calls load to 30 to 200 %.
fn capacity(rng: &mut SplitMix, in_flight: f64) -> Capacity {
    let workers = in_flight / rng.magnitude(0.3, 2.0);
    let queue = count(workers * rng.magnitude(0.2, 20.0));
    Capacity {
        workers: count(workers),
        queue: rng.chance(0.5).then_some(queue),
        finishes_abandoned: rng.chance(0.5),
    }
}

fn rate_limit(rng: &mut SplitMix, rate: f64) -> RateLimit {
    let allowed = rate * rng.magnitude(0.1, 2.0);
    let period = if allowed < 2.0 { 60.0 } else { 1.0 };
    RateLimit {
        requests: count(allowed * period),
        period,
        status: rng.pick([429, 429, 503]),
    }
}

fn failure(rng: &mut SplitMix, takes: f64, timeout: f64) -> Failure {
    let status = rng.pick([Some(500), Some(500), Some(503), Some(503), None]);
    let retry_after = rng.pick([None, None, None, Some(1), Some(5), Some(30)]);
    let takes = match rng.pick([0, 0, 1, 2]) {
        0 => rng.magnitude(0.001, 0.1),
        1 => takes * rng.magnitude(0.05, 1.0),
        _ => takes * rng.magnitude(1.0, 10.0),
    };
    Failure {
        status,
        retry_after: retry_after.filter(|_| status == Some(503)),
        takes: takes.min(timeout),
    }
}

fn incident(rng: &mut SplitMix, seconds: f64) -> Incident {
    let slow = Trouble::Slow(rng.magnitude(2.0, 30.0));
    let trouble = rng.pick([
        Trouble::Outage,
        Trouble::Outage,
        Trouble::Crash,
        Trouble::Hang,
        Trouble::Stall,
        slow,
    ]);
    if rng.chance(0.3) {
        let every = seconds / rng.uniform(3.0, 12.0);
        return Incident {
            trouble,
            from: rng.uniform(0.0, every),
            lasts: every * rng.magnitude(0.01, 0.3),
            every,
        };
    }
    let from = rng.uniform(-0.1, 0.4).max(0.0) * seconds;
    Incident::once(trouble, from, seconds * rng.magnitude(0.02, 0.5))
}
