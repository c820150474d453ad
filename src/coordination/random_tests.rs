//! Random schedules over the real acceptors and proposers, in the simulator. The network drops,
//! duplicates, delays and reorders messages, and is partitioned. Nodes crash, pause and lose their
//! disks, writes are torn, and clocks run at different rates.
//!
//! `.ci/mutants.py` puts faults into the protocol, and checks that these tests find them.
//!
//! A failure prints its seed, and `MAINSTAY_SEED=<seed>` runs only this seed.
//! `MAINSTAY_SEEDS=<count>` runs more seeds, on all processors:
//!
//! ```text
//! MAINSTAY_SEEDS=1000000 cargo test --release --lib one_holder_at_a_time -- --nocapture
//! ```

mod acceptor_node;
mod candidate;
mod election;
mod failover;
mod member;
mod resource;
mod settings;

use std::ops::Range;
use std::panic::resume_unwind;
use std::thread;

use crate::test_util::rounds;
use crate::test_util::simulator::{Tally, run, shrink};

use election::{Election, Stats};
use settings::{Broken, Settings};

const SEEDS: u64 = 2_000;

fn env_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().expect("the variable must be a number"))
}

fn seeds() -> Range<u64> {
    match env_number("MAINSTAY_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..env_number("MAINSTAY_SEEDS").unwrap_or(rounds(SEEDS)),
    }
}

/// Runs all seeds, with one thread for each processor.
fn run_seeds(seeds: Range<u64>) -> (Tally, Stats) {
    let threads = thread::available_parallelism().map_or(1, usize::from) as u64;
    let run_thread_seeds = |thread| {
        let seeds = seeds.clone();
        let (mut events, mut stats) = (Tally::default(), Stats::default());
        for seed in seeds.filter(|seed| seed % threads == thread) {
            let options = Settings::options(seed, Broken::Nothing);
            let settings = Settings::from_seed(seed, Broken::Nothing);
            let election = |options: &_| Election::with(settings, options);
            match run(&options, election(&options)) {
                Ok(ended) => {
                    events += ended.tally;
                    stats += ended.cluster.stats;
                }
                Err(failure) => panic!("MAINSTAY_SEED={seed}: {}", shrink(failure, election)),
            }
        }
        (events, stats)
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..threads)
            .map(|thread| scope.spawn(move || run_thread_seeds(thread)))
            .collect();
        let mut sum = (Tally::default(), Stats::default());
        for worker in workers {
            let (events, stats) = worker.join().unwrap_or_else(|panic| resume_unwind(panic));
            sum.0 += events;
            sum.1 += stats;
        }
        sum
    })
}

#[test]
fn one_holder_at_a_time_with_increasing_tokens() {
    let seeds = seeds();
    let count = seeds.end - seeds.start;
    let (events, stats) = run_seeds(seeds);
    println!("{events:?}\n{stats:?}");
    if count >= rounds(SEEDS) {
        // Check that each kind of event occurred often enough. Otherwise the test would prove
        // nothing.
        for frequent in [
            stats.terms,
            stats.renewals,
            events.crashes(),
            events.pauses(),
        ] {
            assert!(frequent > count);
        }
        for occasional in [
            stats.resigned,
            stats.seals,
            stats.liveness_checks,
            events.cuts(),
        ] {
            assert!(occasional > count / 3);
        }
        for rare in [
            stats.late,
            stats.rejected,
            events.torn_writes(),
            events.disks_lost(),
        ] {
            assert!(rare > count / 50);
        }
    }
}

/// Searches for a seed with which the defect `broken` violates `invariant`. Prints the seed, and
/// the faults that the violation needs.
fn find_violation(broken: Broken, invariant: &str) {
    let found = (0..2 * SEEDS).find_map(|seed| {
        let options = Settings::options(seed, broken);
        let settings = Settings::from_seed(seed, broken);
        let failure = run(&options, Election::with(settings, &options)).err()?;
        failure
            .what()
            .starts_with(invariant)
            .then_some((seed, failure))
    });
    let (seed, failure) =
        found.unwrap_or_else(|| panic!("no seed violates an invariant with {broken:?}"));
    let settings = Settings::from_seed(seed, broken);
    let smallest = shrink(failure.clone(), |options| Election::with(settings, options));
    let (what, faults) = (failure.what(), smallest.faults());
    println!("{broken:?} fails with seed {seed}: {what}; it needs the faults {faults:?}");
}

#[test]
fn token_that_is_not_persisted_is_granted_twice() {
    find_violation(Broken::VolatileToken, "I2");
}

#[test]
fn missing_quarantine_allows_two_holders() {
    find_violation(Broken::NoQuarantine, "I1");
}

#[test]
fn acceptor_with_a_lost_disk_grants_a_token_twice() {
    find_violation(Broken::RejoinsWithoutDisk, "I2");
}

#[test]
fn missing_drift_margin_allows_two_holders() {
    find_violation(Broken::NoDriftMargin, "I1");
}

#[test]
fn stopped_clock_allows_two_holders() {
    find_violation(Broken::ClockStops, "I1");
}

#[test]
fn ttl_above_the_acceptors_limit_allows_two_holders() {
    find_violation(Broken::UnderstatedTtl, "I1");
}

#[test]
fn missing_gate_admits_late_writes() {
    find_violation(Broken::NoGate, "I7");
}

#[test]
fn seal_without_draining_admits_late_writes() {
    find_violation(Broken::NoDrain, "I7");
}

#[test]
fn same_seed_gives_the_same_run() {
    let once = || {
        let options = Settings::options(7, Broken::Nothing);
        let settings = Settings::from_seed(7, Broken::Nothing);
        run(&options, Election::with(settings, &options))
            .unwrap()
            .tally
    };
    assert_eq!(once(), once());
}
