//! Generates mixes of short and long calls that change over time, and sends them through the limit.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::f64::consts::TAU;
use std::time::Duration;

use mainstay::Rng;
use test_support::seeds;
use test_support::{rounds, short_or};

use super::rules::{Ours, Rule, Sample};
use crate::lab::random::{self, uniform};

/// The number of calls of a mix at its usual rate.
const CALLS: f64 = 12_000.0;

/// The calls of up to three routes. Times are in seconds.
#[derive(Debug)]
struct Mix {
    rate: f64,
    /// The mean duration of each route.
    routes: [f64; 3],
    spread: Spread,
    /// The traffic goes through these phases in a circle.
    phases: Vec<Phase>,
    /// True if the shares move gradually from one phase to the next.
    is_gradual: bool,
    /// The number of calls that arrive together, or 0 for even gaps.
    burst: u32,
}

#[derive(Clone, Copy, Debug)]
enum Spread {
    None,
    Uniform,
    Exponential,
    LogNormal,
}

#[derive(Clone, Copy, Debug)]
struct Phase {
    seconds: f64,
    /// The share of the calls that do not take the first route.
    long: f64,
    /// The share of those calls that take the third route.
    longest: f64,
    /// A factor for the rate.
    load: f64,
}

fn between(rng: &Rng, low: f64, high: f64) -> f64 {
    low * (high / low).powf(uniform(rng))
}

fn one_of<T: Copy>(rng: &Rng, choices: &[T]) -> T {
    choices[usize::try_from(rng.bits() >> 32).unwrap() % choices.len()]
}

impl Mix {
    fn generate(rng: &Rng) -> Self {
        let rate = between(rng, 2.0, 2000.0);
        // Even a burst at twice the rate stays below the largest limit.
        let longest = between(rng, 2.0, 200.0) / rate;
        let short = longest / between(rng, 3.0, 300.0);
        let loads: &[f64] = one_of(rng, &[&[1.0][..], &[0.5, 1.0, 2.0]]);
        let third = one_of(rng, &[0.0, 1.0]);
        let phases = (0..one_of(rng, &[2, 2, 3, 6, 12])).map(|_| Phase {
            seconds: between(rng, 200.0, 6000.0) / rate,
            long: one_of(rng, &[0.0, 0.0, 0.01, 0.05, 0.2, 0.5, 0.6, 0.9, 0.98, 1.0]),
            longest: 1.0 - third * uniform(rng),
            load: one_of(rng, loads),
        });
        let spreads = [
            Spread::None,
            Spread::Uniform,
            Spread::Exponential,
            Spread::LogNormal,
        ];
        Self {
            rate,
            routes: [short, between(rng, short, longest), longest],
            phases: phases.collect(),
            spread: one_of(rng, &spreads),
            is_gradual: one_of(rng, &[false, false, true]),
            burst: one_of(rng, &[0, 1, 1, 10, 50]),
        }
    }

    fn phase(&self, now: f64) -> Phase {
        let mut rest = now % self.phases.iter().map(|phase| phase.seconds).sum::<f64>();
        for (phase, next) in self.phases.iter().zip(self.phases.iter().cycle().skip(1)) {
            if rest < phase.seconds {
                let moved = f64::from(self.is_gradual) * rest / phase.seconds;
                let long = phase.long + moved * (next.long - phase.long);
                return Phase { long, ..*phase };
            }
            rest -= phase.seconds;
        }
        self.phases[0]
    }

    fn duration(&self, rng: &Rng, phase: Phase) -> f64 {
        let is_long = uniform(rng) < phase.long;
        let route = usize::from(is_long) + usize::from(is_long && uniform(rng) < phase.longest);
        let exponential = -(1.0 - uniform(rng)).ln();
        let factor = match self.spread {
            Spread::None => 1.0,
            Spread::Uniform => 0.5 + uniform(rng),
            Spread::Exponential => exponential,
            Spread::LogNormal => {
                ((2.0 * exponential).sqrt() * (TAU * uniform(rng)).cos() - 0.5).exp()
            }
        };
        factor * self.routes[route]
    }

    /// Returns the time from the call with this number to the next one.
    fn gap(&self, rng: &Rng, phase: Phase, number: u32) -> f64 {
        let mean = 1.0 / (phase.load * self.rate);
        match self.burst {
            0 => mean,
            burst if number.is_multiple_of(burst) => {
                -(1.0 - uniform(rng)).ln() * mean * f64::from(burst)
            }
            _ => 0.0,
        }
    }
}

/// The calls of a run.
#[derive(Debug, Default)]
struct Counts {
    calls: u32,
    rejected: u32,
    /// The calls of the second half of the run.
    late: u32,
    /// The sums of the busy workers and of the waiting calls that those calls found.
    busy: f64,
    waiting: f64,
}

/// Sends a mix to workers with one queue. No call arrives while all `callers` wait for a response.
fn run(mix: &Mix, workers: u32, callers: u32, seconds: f64, rng: &Rng) -> Counts {
    let (mut rule, mut counts, mut now) = (Ours::new(), Counts::default(), 0.0);
    let time = Duration::from_secs_f64;
    let (mut ends, mut queue) = (BinaryHeap::new(), VecDeque::new());
    let mut starts = Vec::new();
    while now < seconds {
        while ends
            .peek()
            .is_some_and(|Reverse((end, _))| *end <= time(now))
        {
            let Reverse((ended, number)) = ends.pop().unwrap();
            rule.record(&Sample {
                number,
                began: starts[number],
                ended,
                in_flight: 0,
                overload: false,
            });
            ends.extend(
                queue
                    .pop_front()
                    .map(|(next, takes)| Reverse((ended + takes, next))),
            );
        }
        let [busy, waiting] = [ends.len(), queue.len()].map(|len| u32::try_from(len).unwrap());
        if 2.0 * now > seconds {
            counts.late += 1;
            counts.busy += f64::from(busy);
            counts.waiting += f64::from(waiting);
        }
        let (phase, in_flight) = (mix.phase(now), busy + waiting + 1);
        counts.calls += 1;
        if in_flight <= callers && rule.admits(in_flight) {
            rule.begin(in_flight, time(now));
            let takes = time(mix.duration(rng, phase));
            if busy < workers {
                ends.push(Reverse((time(now) + takes, starts.len())));
            } else {
                queue.push_back((starts.len(), takes));
            }
            starts.push(time(now));
        } else {
            counts.rejected += 1;
        }
        now += mix.gap(rng, phase, counts.calls);
    }
    counts
}

#[test]
fn spare_capacity_loses_at_most_one_percent_of_any_mix() {
    let mut with_loss = 0;
    let mixes = short_or(10, 1000);
    for seed in seeds(100_000..100_000 + mixes) {
        let rng = random::rng(seed, 7);
        let mix = Mix::generate(&rng);
        let counts = run(&mix, u32::MAX, u32::MAX, CALLS / mix.rate, &rng);
        assert!(100 * counts.rejected <= counts.calls, "{counts:?} {mix:?}");
        with_loss += u32::from(counts.rejected > 0);
    }
    println!("{with_loss} of {mixes} mixes lose any call");
}

/// Sends a steady mix at half of the capacity, and later at `load` times the capacity. Returns the
/// busy workers and the waiting calls for each worker, in the second half of `length` thousand
/// calls of that capacity.
fn overload(rng: &Rng, load: f64, callers_per_worker: u32, length: f64) -> [f64; 2] {
    let (mut mix, workers) = (Mix::generate(rng), one_of(rng, &[10_u32, 20, 50]));
    let long = mix.phases[0].long.max(0.2);
    let phase = Phase {
        long,
        ..mix.phases[0]
    };
    let [first, second, third] = mix.routes;
    let mean = first + long * (second + phase.longest * (third - second) - first);
    mix.rate = between(rng, 2.0, 500.0);
    mix.routes = mix
        .routes
        .map(|route| route / mean * f64::from(workers) / mix.rate);
    mix.burst = mix.burst.min(1);
    let phases = [(2000.0 / mix.rate, 0.5), (f64::MAX, load)];
    mix.phases = phases
        .map(|(seconds, load)| Phase {
            seconds,
            load,
            ..phase
        })
        .into();
    let callers = workers * callers_per_worker;
    let counts = run(&mix, workers, callers, 1000.0 * length / mix.rate, rng);
    [counts.busy, counts.waiting].map(|sum| sum / f64::from(counts.late * workers))
}

#[test]
fn capacity_is_found_in_nearly_any_mix() {
    let (mut missed, mut seeds) = (Vec::new(), seeds(100_000..100_000 + rounds(200)));
    for seed in &mut seeds {
        let rng = random::rng(seed, 8);
        let [busy, waiting] = overload(&rng, between(&rng, 1.1, 4.0), 1000, 16.0);
        if busy < 0.9 || waiting > 6.0 {
            missed.push((seed, busy, waiting));
        }
    }
    println!("of {} mixes, missed: {missed:.2?}", rounds(200));
    let allowed = if seeds.is_complete() {
        rounds(200) / 20
    } else {
        0
    };
    assert!(missed.len() as u64 <= allowed);
}

/// The queue appears at once and does not grow, so only an experiment with a lower limit can find
/// it.
#[test]
fn queue_of_callers_that_wait_is_found_in_the_end() {
    for seed in seeds(100_000..100_000 + rounds(10)) {
        let [busy, waiting] = overload(&random::rng(seed, 9), 1.5, 8, 600.0);
        assert!(busy >= 0.85 && waiting <= 4.0, "{busy}, {waiting}");
    }
}
