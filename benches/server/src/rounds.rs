//! Measures subjects in turns, on one thread or several.

#![expect(clippy::disallowed_methods, reason = "it measures real time")]

use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::lane::{CALLS, Lane, Runtimes, allocations, profiled, time, unmeasured};
use crate::tables::{Load, Side, Subject, Table};

/// Batches that a subject has before the next has its turn. Few, so that all subjects meet the
/// same state of the machine.
const BLOCK: usize = 6;
/// Batches at the start of a block that are not counted, because the caches hold another subject.
/// A layer that was idle also registers its metrics again in them.
const WARM_UP: usize = 2;
/// Longer than the time after which a layer registers its metrics again.
const IDLE: Duration = Duration::from_millis(300);
/// A profiler sees so many windows, each with [`WINDOW`] requests.
pub const WINDOWS: usize = 9;
pub const WINDOW: u32 = 2 * CALLS;

/// The processor time of a request: by row, then by load, then by round. A value is the sum of
/// the threads.
pub type Times = Vec<Vec<Vec<f64>>>;

/// Each thread has its own server and client. All threads measure the same subject at the same
/// time, with the same layers. `upkeep` runs between the rounds, and is not measured.
pub fn times(
    table: &Table,
    threads: usize,
    duration: Duration,
    upkeep: &(dyn Fn() + Sync),
) -> Times {
    let subjects = (table.subjects)();
    let barrier = Barrier::new(threads);
    let is_over = AtomicBool::new(false);
    let measure = || {
        let (runtimes, lanes) = open(&subjects, table.loads);
        let mut times = vec![vec![Vec::new(); table.loads.len()]; lanes.len()];
        let end = Instant::now() + duration;
        while !is_over.load(Ordering::Relaxed) {
            for (lane, loads) in lanes.iter().zip(&mut times) {
                for (load, rounds) in table.loads.iter().zip(loads) {
                    barrier.wait();
                    let block = (0..BLOCK).map(|_| runtimes.batch(lane, load, table.side, time));
                    // The best batch, because other programs slow down most.
                    let counted = block.collect::<Vec<_>>().split_off(WARM_UP);
                    rounds.push(percentile(counted, 0));
                }
            }
            if barrier.wait().is_leader() {
                upkeep();
                is_over.store(Instant::now() >= end, Ordering::Relaxed);
            }
            barrier.wait();
        }
        times
    };
    let measured: Vec<Times> = thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(measure)).collect();
        let joined = threads.into_iter().map(|thread| thread.join());
        joined
            .map(|times| times.expect("no check failed"))
            .collect()
    });
    let rounds = |row: usize, load: usize| {
        let all = 0..measured[0][row][load].len();
        let sum =
            |round: usize| -> f64 { measured.iter().map(|times| times[row][load][round]).sum() };
        all.map(sum).collect()
    };
    let row = |row| {
        (0..table.loads.len())
            .map(|load| rounds(row, load))
            .collect()
    };
    (0..subjects.len()).map(row).collect()
}

/// Sends requests for a profiler, and returns the allocations of one.
pub fn profile(table: &Table, subject: &Subject, load: &Load) -> f64 {
    let (runtimes, lanes) = open(std::slice::from_ref(subject), table.loads);
    let batch = |meter| runtimes.batch(&lanes[0], load, table.side, meter);
    for _ in 0..WINDOWS {
        window(&|| batch(profiled));
    }
    percentile((0..3).map(|_| batch(allocations)).collect(), 50)
}

/// Valgrind writes its counts after each call of this function.
#[inline(never)]
fn window(batch: &dyn Fn() -> f64) {
    for _ in 0..WINDOW / CALLS {
        std::hint::black_box(batch());
    }
}

/// Connects, and brings the layers into their state in production: idle once, and busy since.
fn open(subjects: &[Subject], loads: &[Load]) -> (Runtimes, Vec<Lane>) {
    let runtimes = Runtimes::new();
    let lanes: Vec<_> = subjects.iter().map(|it| runtimes.open(it)).collect();
    let round = || {
        for lane in &lanes {
            for load in loads {
                runtimes.batch(lane, load, Side::Client, unmeasured);
            }
        }
    };
    (0..4).for_each(|_| round());
    runtimes.rest(IDLE);
    round();
    let end = Instant::now() + IDLE;
    while Instant::now() < end {
        round();
    }
    (runtimes, lanes)
}

pub fn percentile(mut values: Vec<f64>, percent: usize) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() * percent / 100]
}
