//! Measures subjects in turns, on one thread or several.

use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::lane::{CALLS, Cost, Lane, Meter, Runtimes, time, unmeasured};
use crate::subjects::Subject;

/// The handlers: one is ready at once, one is pending once.
pub const PATHS: [&str; 2] = ["/ready", "/pending"];
/// The number of requests that a profiler sees.
pub const PROFILED: u32 = 1920;
/// Batches that a subject has before the next has its turn.
const BLOCK: usize = 12;
/// Batches at the start of a block that are not counted, because the caches hold another subject.
const WARM_UP: usize = 2;

/// The batches of one subject: of each handler.
type Batches = [Vec<Cost>; 2];

/// Returns the processor time of a request for each subject and handler.
///
/// Each thread has its own server and client. All threads measure the same subject at the same
/// time, with the same layers.
#[expect(clippy::disallowed_methods, reason = "it measures real time")]
pub fn times(subjects: &[Subject], threads: usize, duration: Duration) -> Vec<[Cost; 2]> {
    let barrier = Barrier::new(threads);
    let is_over = AtomicBool::new(false);
    let end = Instant::now() + duration;
    let measure = || {
        let (runtimes, lanes) = open(subjects);
        let mut batches: Vec<Batches> = subjects.iter().map(|_| Batches::default()).collect();
        loop {
            for (lane, batches) in lanes.iter().zip(&mut batches) {
                for (path, batches) in PATHS.iter().zip(batches) {
                    barrier.wait();
                    let block = (0..BLOCK).map(|_| runtimes.batch(lane, path, [time; 2]));
                    batches.extend(block.skip(WARM_UP));
                }
            }
            if barrier.wait().is_leader() {
                is_over.store(Instant::now() >= end, Ordering::Relaxed);
            }
            barrier.wait();
            if is_over.load(Ordering::Relaxed) {
                return batches;
            }
        }
    };
    let measured: Vec<Vec<Batches>> = thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(measure)).collect();
        let joined = threads.into_iter().map(|thread| thread.join());
        joined
            .map(|batches| batches.expect("no check failed"))
            .collect()
    });
    let of = |subject: usize, path: usize| {
        let all = measured.iter().flat_map(|batches| &batches[subject][path]);
        let (server, client) = all.map(|cost| (cost.server, cost.client)).unzip();
        Cost {
            server: low(server),
            client: low(client),
        }
    };
    (0..subjects.len())
        .map(|subject| [of(subject, 0), of(subject, 1)])
        .collect()
}

/// Returns the count of `meter` for a request of each subject, with the handler that is ready.
pub fn count(subjects: &[Subject], meter: Meter) -> Vec<Cost> {
    let (runtimes, lanes) = open(subjects);
    let count = |lane| {
        // The metrics of layers that were idle register again, which allocates.
        runtimes.batch(lane, PATHS[0], [unmeasured; 2]);
        runtimes.batch(lane, PATHS[0], [meter; 2])
    };
    lanes.iter().map(count).collect()
}

/// Sends requests to the handler that is ready, for a profiler.
pub fn profile(subject: &Subject, meters: [Meter; 2]) {
    let (runtimes, lanes) = open(std::slice::from_ref(subject));
    for lane in lanes.iter().cycle().take((PROFILED / CALLS) as usize) {
        runtimes.batch(lane, PATHS[0], meters);
    }
}

fn open(subjects: &[Subject]) -> (Runtimes, Vec<Lane>) {
    let runtimes = Runtimes::new();
    let open = |subject| {
        let lane = runtimes.open(subject);
        // Connects, and fills caches and pools.
        for path in PATHS.iter().cycle().take(20) {
            runtimes.batch(&lane, path, [unmeasured; 2]);
        }
        lane
    };
    let lanes = subjects.iter().map(open).collect();
    (runtimes, lanes)
}

/// Returns the tenth percentile, because other programs slow down most batches of a busy machine.
fn low(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 10]
}
