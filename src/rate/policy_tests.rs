//! Tests of the policy: edge cases, and random calls against a simple model.

use std::time::Duration;

use crate::Rng;

use super::policy::{Arrivals, Decision, Limits, Payment, Usage};
use super::{Rate, RateConfig};

const SECOND: u64 = 1_000_000_000;
const NEVER: u64 = u64::MAX;

fn limits(rates: impl Into<Vec<Rate>>) -> Limits {
    let config = RateConfig::default().limits(rates);
    config.validate().unwrap();
    Limits::new(&config)
}

fn limits_with_wait(rates: impl Into<Vec<Rate>>, max_wait: Duration) -> Limits {
    Limits::new(&RateConfig::default().limits(rates).max_wait(max_wait))
}

fn wait(nanos: u64) -> Decision {
    Decision::Exceeded(Duration::from_nanos(nanos))
}

#[test]
fn burst_passes_at_once_and_then_one_unit_at_a_time() {
    let limits = limits([Rate::per_second(10).burst(3)]);
    let mut key = Arrivals::default();
    for _ in 0..3 {
        assert_eq!(
            limits.admit(&mut key, 1, SECOND, NEVER),
            Decision::At(SECOND)
        );
    }
    assert_eq!(limits.admit(&mut key, 1, SECOND, NEVER), wait(SECOND / 10));
    let next = SECOND + SECOND / 10;
    assert_eq!(limits.admit(&mut key, 1, next - 1, NEVER), wait(1));
    assert_eq!(limits.admit(&mut key, 1, next, NEVER), Decision::At(next));
    assert_eq!(limits.admit(&mut key, 1, next, NEVER), wait(SECOND / 10));
}

#[test]
fn exceeded_limit_takes_nothing_from_the_others_i2() {
    let limits = limits([Rate::per_second(10), Rate::per_hour(12)]);
    let mut key = Arrivals::default();
    assert_eq!(limits.admit(&mut key, 10, 0, NEVER), Decision::At(0));
    let now = SECOND;
    let before = key;
    for _ in 0..100 {
        assert_eq!(limits.admit(&mut key, 3, now, NEVER), wait(299 * SECOND));
    }
    assert_eq!(key, before);
    assert_eq!(limits.admit(&mut key, 2, now, NEVER), Decision::At(now));
}

#[test]
fn cost_above_the_burst_size_is_never_admitted() {
    let limits = limits([Rate::per_second(10), Rate::per_hour(1_000).burst(5)]);
    let mut key = Arrivals::default();
    for cost in [6, u32::MAX] {
        assert_eq!(
            limits.admit(&mut key, cost, 0, NEVER),
            Decision::NeverPasses
        );
    }
    assert_eq!(key, Arrivals::default());
    assert_eq!(limits.admit(&mut key, 5, 0, NEVER), Decision::At(0));
    assert_eq!(limits.admit(&mut key, 0, 0, NEVER), Decision::At(0), "free");
}

#[test]
fn calls_wait_in_order_up_to_the_longest_wait_i4() {
    let limits = limits_with_wait([Rate::per_second(1)], Duration::from_secs(2));
    let mut key = Arrivals::default();
    for turn in 0..3 {
        assert_eq!(
            limits.admit(&mut key, 1, 0, NEVER),
            Decision::At(turn * SECOND)
        );
    }
    assert_eq!(limits.admit(&mut key, 1, 0, NEVER), wait(3 * SECOND));
    assert_eq!(
        limits.admit(&mut key, 1, SECOND - 1, NEVER),
        wait(2 * SECOND + 1)
    );
    assert_eq!(
        limits.admit(&mut key, 1, SECOND, NEVER),
        Decision::At(3 * SECOND)
    );
}

#[test]
fn call_whose_turn_is_at_its_deadline_is_rejected() {
    let limits = limits_with_wait([Rate::per_second(1)], Duration::MAX);
    let mut key = Arrivals::default();
    assert_eq!(limits.admit(&mut key, 1, 0, NEVER), Decision::At(0));
    assert_eq!(limits.admit(&mut key, 1, 0, SECOND), wait(SECOND));
    assert_eq!(
        limits.admit(&mut key, 1, 0, SECOND + 1),
        Decision::At(SECOND)
    );
}

#[test]
fn wait_after_a_change_is_bounded_by_the_new_limit() {
    let mut key = Arrivals::default();
    let hour = limits([Rate::per_hour(1)]);
    assert_eq!(hour.admit(&mut key, 1, 0, NEVER), Decision::At(0));
    let second = limits([Rate::per_second(1)]);
    assert_eq!(second.admit(&mut key, 1, 0, NEVER), wait(SECOND));
    assert_eq!(
        second.admit(&mut key, 1, SECOND, NEVER),
        Decision::At(SECOND)
    );
}

#[test]
fn largest_numbers_do_not_overflow() {
    let most = Rate::new(1, Duration::from_hours(10 * 365 * 24));
    let limits = limits_with_wait([most], Duration::MAX);
    let mut key = Arrivals::default();
    let late = u64::MAX / 2;
    assert_eq!(limits.admit(&mut key, 1, late, NEVER), Decision::At(late));
    for _ in 0..100 {
        assert_ne!(limits.admit(&mut key, 1, late, NEVER), Decision::At(late));
    }
}

/// A plain token bucket for each limit, with its level measured in time.
struct Model {
    /// The capacity, the interval and the level.
    buckets: Vec<[u64; 3]>,
    now: u64,
}

impl Model {
    fn new(rates: &[Rate]) -> Self {
        let bucket = |rate: &Rate| {
            let capacity = rate.interval() * u64::from(rate.units());
            [capacity, rate.interval(), capacity]
        };
        Self {
            buckets: rates.iter().map(bucket).collect(),
            now: 0,
        }
    }

    fn advance(&mut self, now: u64) {
        for [capacity, _, level] in &mut self.buckets {
            *level = (*level + now - self.now).min(*capacity);
        }
        self.now = now;
    }

    fn admit(&mut self, cost: u64) -> Decision {
        let buckets = self.buckets.iter();
        if buckets
            .clone()
            .any(|[capacity, interval, _]| cost * interval > *capacity)
        {
            return Decision::NeverPasses;
        }
        let missing = buckets.map(|[_, interval, level]| (cost * interval).saturating_sub(*level));
        match missing.max().unwrap() {
            0 => {
                for [_, interval, level] in &mut self.buckets {
                    *level -= cost * *interval;
                }
                Decision::At(self.now)
            }
            missing => wait(missing),
        }
    }
}

fn random_below(rng: &Rng, end: u64) -> u64 {
    rng.bits() % end
}

fn random_rates(rng: &Rng) -> Vec<Rate> {
    let rate = |at: u64| {
        let count = u32::try_from(1 + random_below(rng, 20)).unwrap();
        let period = Duration::from_nanos((at + 1) * (1 + random_below(rng, 1_000)));
        Rate::new(count, period).burst(u32::try_from(1 + random_below(rng, 20)).unwrap())
    };
    let count = 1 + random_below(rng, 4);
    (0..count).map(rate).collect()
}

#[test]
fn random_calls_match_a_token_bucket_model() {
    for seed in 0..2_000 {
        let rng = Rng::seeded(seed);
        let rates = random_rates(&rng);
        let (limits, mut model) = (
            limits_with_wait(rates.clone(), Duration::ZERO),
            Model::new(&rates),
        );
        let (mut key, mut now) = (Arrivals::default(), 0);
        for _ in 0..200 {
            now += random_below(&rng, 100);
            model.advance(now);
            let cost = 1 + random_below(&rng, 4);
            let (units, before) = (u32::try_from(cost).unwrap(), key);
            let admission = limits.admit(&mut key, units, now, NEVER);
            assert_eq!(admission, model.admit(cost), "seed {seed}, {rates:?}");
            if let Decision::Exceeded(wait) = admission {
                assert_eq!(key, before, "I2");
                let at = now + u64::try_from(wait.as_nanos()).unwrap();
                assert_eq!(
                    limits.admit(&mut key.clone(), units, at, NEVER),
                    Decision::At(at),
                    "I3"
                );
            }
            let is_full = model
                .buckets
                .iter()
                .all(|[capacity, _, level]| level == capacity);
            let is_like_new = limits.usage(key, now) == Usage::NONE;
            assert_eq!(is_like_new, is_full, "I5, seed {seed}");
            for (limit, [_, interval, level]) in
                limits.remaining(key, now).iter().zip(&model.buckets)
            {
                assert_eq!(u64::from(limit.units()), level / interval, "seed {seed}");
                let more_after = u64::try_from(limit.more_after().as_nanos()).unwrap();
                let later = level + more_after;
                let is_exact = more_after == 0 || later == (level / interval + 1) * interval;
                assert!(is_exact, "seed {seed}, {limit:?}");
            }
        }
    }
}

#[test]
fn rate_holds_when_waiting_calls_are_cancelled_i1() {
    for seed in 0..1_000 {
        let rng = Rng::seeded(seed);
        let rates = random_rates(&rng);
        let limits = limits_with_wait(
            rates.clone(),
            Duration::from_nanos(random_below(&rng, 2_000)),
        );
        let (mut key, mut now) = (Arrivals::default(), 0);
        let mut calls: Vec<(u64, u64, Payment)> = Vec::new();
        for _ in 0..100 {
            now += random_below(&rng, 100);
            let cost = 1 + random_below(&rng, 3);
            let before = key;
            let admission = limits.admit(&mut key, u32::try_from(cost).unwrap(), now, NEVER);
            if let Decision::At(at) = admission {
                assert!(
                    calls.last().is_none_or(|(last, ..)| *last <= at),
                    "I4, seed {seed}"
                );
                calls.push((at, cost, Payment { before, after: key }));
            }
            if random_below(&rng, 3) == 0 && !calls.is_empty() {
                let leaves = usize::try_from(random_below(&rng, calls.len() as u64)).unwrap();
                if calls[leaves].0 > now {
                    calls.remove(leaves).2.undo(&mut key);
                }
            }
        }
        for rate in &rates {
            let interval = rate.interval();
            for first in 0..calls.len() {
                let mut used = 0;
                for (at, cost, _) in &calls[first..] {
                    used += cost * interval;
                    let most = interval * u64::from(rate.units()) + at - calls[first].0;
                    assert!(used <= most, "seed {seed}, {rate} burst {}", rate.units());
                }
            }
        }
    }
}

#[test]
fn only_the_last_waiting_call_is_refunded_on_cancel() {
    let limits = limits_with_wait([Rate::per_second(1)], Duration::MAX);
    let mut key = Arrivals::default();
    let mut call = || {
        let before = key;
        let _ = limits.admit(&mut key, 1, 0, NEVER);
        Payment { before, after: key }
    };
    let [first, second, third] = [call(), call(), call()];
    let full = key;
    second.undo(&mut key);
    assert_eq!(key, full, "the third call has its time already");
    third.undo(&mut key);
    assert_eq!(key, second.after);
    second.undo(&mut key);
    first.undo(&mut key);
    assert_eq!(key, Arrivals::default());
}

#[test]
fn random_change_neither_refills_nor_takes_units_i6() {
    for seed in 0..2_000 {
        let rng = Rng::seeded(seed);
        let (rates, new_rates) = (random_rates(&rng), random_rates(&rng));
        let old = limits_with_wait(rates.clone(), Duration::ZERO);
        let (mut key, now) = (Arrivals::default(), random_below(&rng, 10_000));
        for _ in 0..random_below(&rng, 25) {
            let _ = old.admit(&mut key, 1, now, NEVER);
        }
        let new = old.change(&RateConfig::default().limits(new_rates.clone()), now);
        let before = old.remaining(key, now);
        for after in new.remaining(new.carry_over(&old, key), now) {
            let (rate, burst) = (after.rate(), after.rate().units());
            let expected = rate
                .predecessor(&new_rates, &rates)
                .map_or(burst, |position| {
                    let (old, left) = (rates[position], before[position].units());
                    let unused = burst.saturating_sub(old.units() - left);
                    let is_slower = rate.interval() > old.interval();
                    unused.max(if is_slower { 0 } else { left.min(burst) })
                });
            assert_eq!(after.units(), expected, "seed {seed}");
        }
    }
}

#[test]
fn new_limit_inherits_from_the_same_or_nearest_period() {
    type Case<'a> = (&'a [Rate], &'a [Rate], &'a [Option<usize>]);
    let (second, hour, day) = (Rate::per_second, Rate::per_hour, Rate::per_day);
    let cases: [Case<'_>; 6] = [
        (&[day(9)], &[second(1), day(5)], &[None, Some(0)]),
        (&[second(1), day(9)], &[day(9)], &[Some(1)]),
        (&[second(1), day(9)], &[hour(9)], &[Some(1)]),
        (
            &[second(1), day(9)],
            &[day(9), hour(9)],
            &[Some(1), Some(0)],
        ),
        (&[hour(9), hour(90)], &[hour(90)], &[Some(1)]),
        (
            &[hour(9), hour(90)],
            &[hour(95), hour(80)],
            &[Some(1), Some(0)],
        ),
    ];
    for (old, new, positions) in cases {
        let found: Vec<_> = new.iter().map(|rate| rate.predecessor(new, old)).collect();
        assert_eq!(found, positions, "{old:?} to {new:?}");
    }
}
