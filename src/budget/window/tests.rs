//! Compares random schedules with a model that keeps every event, and tests the edge cases.

use std::time::Duration;

use super::*;
use crate::test_util::short_or;
use crate::time;
use crate::value::{Ratio, Rng};

const SECOND: Duration = Duration::from_secs(1);

fn config(percent: u8, floor: u32) -> WindowedConfig {
    WindowedConfig::default()
        .ratio(Ratio::percent(percent).unwrap())
        .floor(floor)
        .reserve(0)
}

fn withdraw_all(window: &mut Window) -> u64 {
    let mut count = 0;
    while window.withdraw(time::now(), false).is_some() {
        count += 1;
    }
    count
}

#[test]
fn calls_expire_after_ten_slots_and_retries_after_eleven_w1() {
    let start = time::now();
    for (after, balance) in [(0, 20), (9, 20), (10, 0), (11, 0)] {
        let mut window = Window::new(config(20, 0), start);
        window.update(100, start);
        window.update(100, start + after * SECOND);
        assert_eq!(window.allowance(), balance, "after {after} s");
    }
    for (after, balance) in [(0, 0), (10, 0), (11, 100)] {
        let mut window = Window::new(config(0, 10), start);
        assert_eq!(withdraw_all(&mut window), 100);
        window.update(0, start + after * SECOND);
        assert_eq!(window.allowance(), balance, "after {after} s");
    }
}

#[test]
fn calls_get_the_time_of_the_previous_clock_reading_w1() {
    let start = time::now();
    let mut window = Window::new(config(100, 0), start);
    window.update(7, start + 9 * SECOND); // entered at some time after the start
    assert_eq!(window.allowance(), 7);
    window.update(7, start + 10 * SECOND);
    assert_eq!(window.allowance(), 0);
}

#[test]
fn earlier_clock_reading_changes_nothing() {
    let start = time::now();
    let mut window = Window::new(config(100, 0), start + SECOND);
    window.update(7, start + 8 * SECOND);
    window.update(7, start);
    assert_eq!((window.current, window.allowance()), (7, 7));
}

#[test]
fn refund_applies_only_to_its_own_slot() {
    let start = time::now();
    let mut window = Window::new(config(0, 1), start); // 10 in a window
    let slot = window.withdraw(time::now(), false).unwrap();
    window.update(0, start + 10 * SECOND);
    window.refund(slot);
    assert_eq!(window.allowance(), 10);
    window.refund(slot);
    assert_eq!(window.allowance(), 10, "already refunded");
    window.update(0, start + 11 * SECOND);
    assert_eq!(withdraw_all(&mut window), 10);
    window.refund(slot);
    assert_eq!(window.allowance(), 0, "its slot has been reused");
    window.refund(u64::MAX);
    assert_eq!(window.allowance(), 0);
}

#[test]
fn update_after_a_century_idle_is_bounded_w2() {
    let start = time::now();
    let mut window = Window::new(config(20, 10), start);
    window.update(1000, start);
    withdraw_all(&mut window);
    let years = Duration::from_hours(100 * 365 * 24);
    let shortest = config(20, 10).window(Duration::from_millis(1));
    window.reconfigure(shortest, start);
    window.update(1000, start + years); // 3e13 slots
    assert_eq!((window.calls(), window.spent()), (0, 0));
}

#[test]
fn new_window_drops_old_calls_but_keeps_retries() {
    let start = time::now();
    let mut window = Window::new(config(50, 10), start);
    window.update(100, start);
    let slot = window.withdraw(time::now(), false).unwrap();
    window.reconfigure(config(50, 10).window(2 * SECOND), start);
    assert_eq!((window.calls(), window.spent()), (0, 1));
    window.refund(slot);
    assert_eq!(window.spent(), 1, "an old receipt has no effect");
    window.update(100, start + 3 * SECOND);
    assert_eq!(window.spent(), 0);
}

/// Keeps every call and every extra attempt with its time, and calculates all sums from them.
struct Model {
    /// For each group of calls: when it entered, the last clock reading before that, and its size.
    calls: Vec<(Instant, Instant, u64)>,
    spent: Vec<Instant>,
    last_clock_reading: Instant,
}

impl Model {
    fn spent_within(&self, period: Duration, now: Instant) -> u64 {
        let from = now.checked_sub(period);
        let inside = |at: &&Instant| from.is_none_or(|from| **at > from);
        self.spent.iter().filter(inside).count() as u64
    }

    /// Sums the calls whose time, as returned by `time_of`, is in the period up to now.
    fn calls_within(
        &self,
        period: Duration,
        now: Instant,
        time_of: impl Fn(&(Instant, Instant, u64)) -> Instant,
    ) -> u64 {
        let from = now.checked_sub(period);
        let inside = |call: &&_| from.is_none_or(|from| time_of(call) > from);
        self.calls.iter().filter(inside).map(|call| call.2).sum()
    }

    fn allowed(config: &WindowedConfig, calls: u64) -> u128 {
        let share = u128::from(calls) * u128::from(config.ratio.millionths());
        share.max(config.floor_of_window() * MILLION)
    }

    /// Checks W1 for the period that ends now.
    fn check_allowed(&self, config: &WindowedConfig, now: Instant) {
        let spent = self.spent_within(config.window, now);
        let calls = self.calls_within(config.window, now, |call| call.0);
        let allowed = Self::allowed(config, calls);
        assert!(
            u128::from(spent) * MILLION <= allowed,
            "{spent} for {calls}"
        );
    }

    /// Checks that a denied attempt is justified within the accuracy that
    /// [`WindowedBudget`](super::super::WindowedBudget) documents.
    fn check_denial(&self, config: &WindowedConfig, now: Instant) {
        let tenth = config.window / 10;
        let spent = self.spent_within(config.window + tenth, now);
        let calls = self.calls_within(tenth * 9, now, |call| call.1);
        let allowed = Self::allowed(config, calls);
        assert!(
            u128::from(spent + 1) * MILLION > allowed,
            "{spent} for {calls}"
        );
    }
}

/// Prints the seed of a schedule that failed.
struct Seed(u64);

impl Drop for Seed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("rerun this schedule with MAINSTAY_SEED={}", self.0);
        }
    }
}

fn below(rng: &Rng, bound: usize) -> usize {
    usize::try_from(rng.bits() >> 32).unwrap() % bound
}

fn any_config(rng: &Rng) -> WindowedConfig {
    let windows = [1, 10, 1000, 10_000, 3_600_000].map(Duration::from_millis);
    let window = windows[below(rng, 5)];
    let percent = [0, 1, 20, 50, 100][below(rng, 5)];
    config(percent, [0, 1, 10, 1000][below(rng, 4)]).window(window)
}

fn any_time(rng: &Rng) -> Duration {
    let longest = Duration::from_nanos(1 << (rng.bits() % 49)); // up to 3 days
    rng.duration(Duration::ZERO..=longest)
}

fn run(seed: u64) {
    let _seed = Seed(seed);
    let rng = Rng::seeded(seed);
    let mut now = time::now();
    let mut config = any_config(&rng);
    let mut window = Window::new(config.clone(), now);
    let mut entered = 0;
    let mut receipts: Vec<(u64, Instant)> = Vec::new();
    let mut model = Model {
        calls: Vec::new(),
        spent: Vec::new(),
        last_clock_reading: now,
    };
    for _ in 0..60 {
        match rng.bits() % 8 {
            0 | 1 => {
                let calls = rng.bits() % 200;
                entered += calls;
                model.calls.push((now, model.last_clock_reading, calls));
            }
            2 | 3 => now += any_time(&rng),
            4 if !receipts.is_empty() => {
                let (slot, at) = receipts.swap_remove(below(&rng, receipts.len()));
                window.refund(slot);
                let spent = model.spent.iter().position(|spent| *spent == at);
                model.spent.remove(spent.unwrap());
            }
            5 if rng.bits().is_multiple_of(4) => {
                let next = any_config(&rng);
                window.update(entered, now);
                model.last_clock_reading = now;
                if next.window != config.window {
                    model.calls.clear();
                    model.spent = (0..window.spent()).map(|_| now).collect();
                    receipts.clear();
                }
                config = next;
                window.reconfigure(config.clone(), now);
            }
            _ => {
                window.update(entered, now);
                model.last_clock_reading = now;
                for _ in 0..rng.bits() % 40 {
                    if let Some(slot) = window.withdraw(time::now(), false) {
                        receipts.push((slot, now));
                        model.spent.push(now);
                        model.check_allowed(&config, now);
                    } else {
                        model.check_denial(&config, now);
                    }
                }
            }
        }
    }
}

#[test]
fn random_schedules_match_the_model_w1() {
    match std::env::var("MAINSTAY_SEED") {
        Ok(seed) => run(seed.parse().expect("MAINSTAY_SEED is a number")),
        Err(_) => (0..short_or(100, 10_000)).for_each(run),
    }
}
