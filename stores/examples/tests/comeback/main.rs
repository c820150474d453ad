//! The law of the stores: under steady load, a fault begins and ends, and the load goes on. Soon
//! afterwards, with no restart, each part serves as well as before.
//!
//! Each seed draws a situation. `MAINSTAY_SEED` sets the first seed, and `MAINSTAY_ROUNDS` the
//! number of situations. `--nocapture` prints a line for each.

mod drivers;
mod etcd;
mod law;
mod load;
mod parts;
mod postgres;
mod redis;
mod situation;

use std::sync::Mutex;
use std::thread;

use mainstay_store_tests::rounds;
use tokio::runtime;

use situation::{Engine, Situation};

/// The situations that run at the same time. They mostly wait.
const SIDE_BY_SIDE: usize = 5;

#[test]
fn every_part_comes_back_after_a_fault() {
    let first = std::env::var("MAINSTAY_SEED").map_or(0, |seed| seed.parse().unwrap());
    let seeds = Mutex::new((first..).take(rounds(SIDE_BY_SIDE)));
    let next = || seeds.lock().unwrap().next();
    let violations = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..SIDE_BY_SIDE {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let found = run(&Situation::draw(seed));
                    let found = found.iter().map(|text| format!("seed {seed}: {text}"));
                    violations.lock().unwrap().extend(found);
                }
            });
        }
    });
    let violations = violations.into_inner().unwrap();
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

/// Returns the violations of the law. The faults run on this thread, and may block it. The parts
/// and the network run on a worker.
fn run(situation: &Situation) -> Vec<String> {
    let mut runtime = runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
    let report = runtime.block_on(async {
        match situation.engine {
            Engine::Deadpool0_14 => postgres::run::<deadpool_postgres::Pool>(situation).await,
            Engine::Deadpool0_15 => postgres::run::<deadpool_postgres_0_15::Pool>(situation).await,
            Engine::Sqlx0_8 => postgres::run::<sqlx::PgPool>(situation).await,
            Engine::Sqlx0_9 => postgres::run::<sqlx_0_9::PgPool>(situation).await,
            Engine::Redis => redis::run(situation).await,
            Engine::Etcd => Box::pin(etcd::run(situation)).await,
        }
    });
    // The server is not installed.
    let Some(report) = report else {
        return Vec::new();
    };
    println!("{situation}\n{report}");
    report.violations()
}
