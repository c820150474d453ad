//! The recovery tests of the stores. Under steady load, a fault begins and ends. Soon afterwards,
//! with no restart, each use of the store must serve as well as before.
//!
//! Each seed generates a scenario. `MAINSTAY_SEED` sets the first seed, and `MAINSTAY_ROUNDS` the
//! number of scenarios. `--nocapture` prints a line for each.

mod load;
mod recovery;
mod scenario;

use std::sync::Mutex;
use std::thread;

use tokio::runtime;

use crate::rounds;

pub use load::Part;
pub use recovery::{Report, SetUp, begin, end, until, until_ok};
pub use scenario::{Fault, Situation};

/// Checks the recovery for `scenarios` seeds. It runs `side_by_side` seeds at the same time.
///
/// `run` returns a description of its seed's scenario and the report. It has a thread of its own,
/// and may block it. Its tasks run on a worker.
pub fn check(
    scenarios: usize,
    side_by_side: usize,
    run: impl AsyncFn(u64) -> (String, Report) + Sync,
) {
    let first = std::env::var("MAINSTAY_SEED").map_or(0, |seed| seed.parse().unwrap());
    let seeds = Mutex::new((first..).take(rounds(scenarios)));
    let next = || seeds.lock().unwrap().next();
    let violations = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..side_by_side {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let runtime = runtime::Builder::new_multi_thread()
                        .worker_threads(1)
                        .enable_all()
                        .build()
                        .unwrap();
                    let (scenario, report) = runtime.block_on(run(seed));
                    println!("seed {seed}: {scenario}\n{report}");
                    for text in report.violations() {
                        violations
                            .lock()
                            .unwrap()
                            .push(format!("seed {seed}: {text}"));
                    }
                }
            });
        }
    });
    let violations = violations.into_inner().unwrap();
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}
