//! Measures time for upper bounds, without the time in which the machine did not run the test.

#![expect(
    clippy::disallowed_methods,
    reason = "it measures how the system schedules a thread"
)]

use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

/// A thread asks to be woken at this interval.
const TICK: Duration = Duration::from_millis(5);
/// The time that counts for one tick at most. The rest of a late tick is a stall of the machine.
const TICK_MAX: Duration = Duration::from_millis(10);

static CLOCK: LazyLock<Mutex<Clock>> = LazyLock::new(|| {
    std::thread::spawn(|| {
        loop {
            std::thread::sleep(TICK);
            CLOCK.lock().expect("no panic").tick(Instant::now());
        }
    });
    Mutex::new(Clock::new(Instant::now()))
});

/// A stopwatch that stands still while the machine is too busy to wake a sleeping thread.
///
/// On a quiet machine it shows real time. It also runs while the code under test waits or blocks
/// its thread, so such code still misses its bound. It cannot see a stall of the disk.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch {
    started: Duration,
}

impl Stopwatch {
    /// Starts at zero.
    pub fn start() -> Self {
        Self { started: now() }
    }

    /// Returns the time since the start, without the stalls of the machine.
    pub fn elapsed(&self) -> Duration {
        now().saturating_sub(self.started)
    }
}

fn now() -> Duration {
    CLOCK.lock().expect("no panic").read(Instant::now())
}

struct Clock {
    last_tick: Instant,
    /// The time that has counted until the last tick.
    counted: Duration,
}

impl Clock {
    const fn new(now: Instant) -> Self {
        Self {
            last_tick: now,
            counted: Duration::ZERO,
        }
    }

    fn read(&self, now: Instant) -> Duration {
        self.counted + (now - self.last_tick).min(TICK_MAX)
    }

    fn tick(&mut self, now: Instant) {
        self.counted = self.read(now);
        self.last_tick = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopwatch_counts_ticks_on_time_but_not_a_stall() {
        let start = Instant::now();
        let mut clock = Clock::new(start);
        for ticks in 1..=100 {
            clock.tick(start + ticks * TICK);
        }
        assert_eq!(clock.read(start + 100 * TICK), 100 * TICK);

        // A test may read the clock after the stall, before the thread has woken.
        let late = start + Duration::from_secs(60);
        assert_eq!(clock.read(late), 100 * TICK + TICK_MAX);
        clock.tick(late);
        assert_eq!(clock.read(late + TICK), 101 * TICK + TICK_MAX);
    }

    #[test]
    fn stopwatch_runs_while_its_thread_is_blocked() {
        let stopwatch = Stopwatch::start();
        std::thread::sleep(Duration::from_secs(1));
        assert!(stopwatch.elapsed() > 2 * TICK_MAX);
    }
}
