//! Compares the semaphore with a naive model, over random schedules.
//!
//! `MAINSTAY_SEED=<n>` runs only schedule `n`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};
use std::time::Duration;

use super::semaphore::{AcquireResult, Arrival, Semaphore};
use super::waiters::Ticket;
use super::{BulkheadConfig, Order};
use crate::time::{self, Instant};
use crate::{Priority, Ratio, Rng};

const SCHEDULES: u64 = 10_000;
const STEPS: u32 = 60;
const MAX_WAIT: Duration = Duration::from_secs(1);
const BACKLOG_WAIT: Duration = Duration::from_millis(5);
const BACKLOG_AFTER: Duration = Duration::from_millis(3);

/// A naive model, which counts everything again at each step.
struct Model {
    config: BulkheadConfig,
    in_flight: u32,
    /// The waiting calls, oldest first, each with its priority.
    waiting: Vec<(u64, Priority)>,
    granted: Vec<u64>,
    /// For each priority, the time since which calls of this priority or a higher one have been
    /// waiting.
    backlogs: [Option<Instant>; 4],
}

impl Model {
    fn grant_free_permits(&mut self) {
        while self.in_flight < *self.config.concurrency && !self.waiting.is_empty() {
            let newest = match self.config.order {
                Order::Fifo => false,
                Order::LifoUnderBacklog(share) => {
                    self.waiting.len() as u64 > share.of(self.config.queue.get().into())
                }
            };
            let highest = self.waiting.iter().map(|(_, level)| *level).max();
            let mut is_highest = self
                .waiting
                .iter()
                .map(|(_, level)| Some(*level) == highest);
            let at = if newest {
                is_highest.rposition(|is_next| is_next)
            } else {
                is_highest.position(|is_next| is_next)
            };
            self.granted.push(self.waiting.remove(at.unwrap()).0);
            self.in_flight += 1;
        }
    }

    fn update_backlogs(&mut self, now: Instant) {
        for (since, level) in self.backlogs.iter_mut().zip(Priority::ALL) {
            let is_backlog = self.waiting.iter().any(|(_, other)| *other >= level);
            *since = is_backlog.then(|| since.unwrap_or(now));
        }
    }

    /// Returns the longest queue that a call of this level may join, and how long it may wait.
    fn limits(&self, level: Priority, now: Instant) -> (usize, Duration) {
        let queue = *self.config.queue as usize;
        let share = if self.config.by_priority {
            level as usize + 1
        } else {
            4
        };
        let since = self.backlogs[level as usize];
        let is_backlog = since.map_or(Duration::ZERO, |since| now - since) >= BACKLOG_AFTER;
        let wait = if is_backlog { BACKLOG_WAIT } else { MAX_WAIT };
        ((queue * share).div_ceil(4), wait)
    }
}

#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        assert!(!self.0.swap(true, Ordering::Relaxed), "woken once");
    }
}

struct Waiter {
    id: u64,
    ticket: Ticket,
    flag: Option<Arc<WakeFlag>>,
}

struct Schedule {
    rng: Rng,
    semaphore: Semaphore,
    model: Model,
    waiters: Vec<Waiter>,
    permits: u32,
    max_slots: usize,
    now: Instant,
}

impl Schedule {
    fn new(seed: u64) -> Self {
        let rng = Rng::seeded(seed);
        let config = Self::config(&rng);
        Self {
            semaphore: Semaphore::new(config.clone()),
            model: Model {
                config,
                in_flight: 0,
                waiting: Vec::new(),
                granted: Vec::new(),
                backlogs: [None; 4],
            },
            rng,
            waiters: Vec::new(),
            permits: 0,
            max_slots: 0,
            now: time::now(),
        }
    }

    fn random_below(rng: &Rng, bound: u64) -> u32 {
        u32::try_from(rng.bits() % bound).unwrap()
    }

    fn config(rng: &Rng) -> BulkheadConfig {
        let share = Ratio::percent(u8::try_from(Self::random_below(rng, 101)).unwrap()).unwrap();
        let order = [Order::Fifo, Order::LifoUnderBacklog(share)];
        BulkheadConfig::default()
            .concurrency(1 + Self::random_below(rng, 5))
            .queue(Self::random_below(rng, 8))
            .order(order[Self::random_below(rng, 2) as usize])
            .by_priority(Self::random_below(rng, 2) == 0)
            .backlog_wait(BACKLOG_WAIT)
            .backlog_after(BACKLOG_AFTER)
    }

    fn step(&mut self, id: u64) {
        match Self::random_below(&self.rng, 16) {
            0..=5 => self.acquire(id),
            6..=8 => self.poll_waiter(),
            9..=10 => self.leave(),
            11..=14 => self.release(),
            _ => self.reconfigure(),
        }
        self.model.update_backlogs(self.now);
        self.now += Duration::from_millis(1);
        self.compare();
    }

    fn acquire(&mut self, id: u64) {
        let model = &mut self.model;
        let priority = Priority::ALL[Self::random_below(&self.rng, 4) as usize];
        let by_priority = model.config.by_priority;
        let level = if by_priority {
            priority
        } else {
            Priority::Normal
        };
        let (queue, max_wait) = model.limits(level, self.now);
        let now = self.now;
        match self.semaphore.acquire(|| Arrival { now, priority }) {
            AcquireResult::Permit => {
                assert!(model.waiting.is_empty(), "no call overtakes waiting ones");
                assert!(model.in_flight < *model.config.concurrency);
                model.in_flight += 1;
                self.permits += 1;
            }
            AcquireResult::Queued(ticket, settings) => {
                assert!(
                    model.in_flight >= *model.config.concurrency,
                    "no permit is free"
                );
                assert!(model.waiting.len() < queue);
                assert_eq!(settings.max_wait, max_wait);
                model.waiting.push((id, level));
                self.waiters.push(Waiter {
                    id,
                    ticket,
                    flag: None,
                });
            }
            AcquireResult::Full { .. } => {
                assert!(
                    model.in_flight >= *model.config.concurrency,
                    "no permit is free"
                );
                assert!(model.waiting.len() >= queue);
            }
        }
    }

    fn any_waiter(&mut self) -> Option<Waiter> {
        let count = self.waiters.len() as u64;
        (count > 0).then(|| {
            let at = Self::random_below(&self.rng, count) as usize;
            self.waiters.remove(at)
        })
    }

    fn poll_waiter(&mut self) {
        let Some(mut waiter) = self.any_waiter() else {
            return;
        };
        let flag = Arc::new(WakeFlag::default());
        let is_granted = self
            .semaphore
            .take_grant(&waiter.ticket, &Waker::from(Arc::clone(&flag)));
        let granted = self.model.granted.iter().position(|id| *id == waiter.id);
        assert_eq!(is_granted, granted.is_some(), "granted as in the model");
        if let Some(at) = granted {
            self.model.granted.remove(at);
            self.permits += 1;
        } else {
            waiter.flag = Some(flag);
            self.waiters.push(waiter);
        }
    }

    fn leave(&mut self) {
        let Some(waiter) = self.any_waiter() else {
            return;
        };
        self.semaphore.leave(waiter.ticket);
        if let Some(at) = self.model.granted.iter().position(|id| *id == waiter.id) {
            self.model.granted.remove(at);
            self.model.in_flight -= 1;
            self.model.grant_free_permits();
        } else {
            self.model.waiting.retain(|(id, _)| *id != waiter.id);
        }
    }

    fn release(&mut self) {
        if self.permits > 0 {
            self.permits -= 1;
            self.semaphore.release();
            self.model.in_flight -= 1;
            self.model.grant_free_permits();
        }
    }

    fn reconfigure(&mut self) {
        let new = Self::config(&self.rng);
        self.model.config = new.clone();
        self.semaphore.reconfigure(|config| *config = new);
        self.model.grant_free_permits();
    }

    fn compare(&mut self) {
        let (model, seen) = (&self.model, self.semaphore.snapshot());
        assert_eq!(seen.in_flight, model.in_flight);
        assert_eq!(seen.waiting as usize, model.waiting.len());
        assert_eq!(
            model.in_flight as usize,
            self.permits as usize + model.granted.len()
        );
        for waiter in &self.waiters {
            let granted = model.granted.contains(&waiter.id);
            if let Some(flag) = &waiter.flag {
                assert_eq!(
                    flag.0.load(Ordering::Relaxed),
                    granted,
                    "woken when granted"
                );
            }
        }
        let (used, slots) = self.semaphore.slots();
        assert_eq!(used, self.waiters.len(), "one slot for each ticket");
        self.max_slots = self.max_slots.max(used);
        assert_eq!(slots, self.max_slots, "no more slots than were ever in use");
    }

    fn end(mut self) {
        while let Some(waiter) = self.waiters.pop() {
            self.waiters.push(waiter);
            self.leave();
        }
        while self.permits > 0 {
            self.release();
        }
        self.compare();
        assert_eq!((self.model.in_flight, self.semaphore.slots().0), (0, 0));
    }
}

#[test]
fn random_schedules_match_the_model() {
    let only_seed = std::env::var("MAINSTAY_SEED").ok();
    let only_seed = only_seed.map(|seed| seed.parse::<u64>().expect("MAINSTAY_SEED is a number"));
    let seeds = only_seed.map_or(0..SCHEDULES, |seed| seed..seed + 1);
    for seed in seeds {
        let ran = std::panic::catch_unwind(|| {
            let mut schedule = Schedule::new(seed);
            (0..u64::from(STEPS)).for_each(|id| schedule.step(id));
            schedule.end();
        });
        assert!(ran.is_ok(), "rerun this schedule with MAINSTAY_SEED={seed}");
    }
}
