//! A counter behind a lease and a gate counts each addition once, despite faults of the network,
//! the clocks and the nodes. Without the gate, the same histories lose additions.

mod checker;
mod client;
mod register;
mod world;

use mainstay::Ratio;
use mainstay::test_util::simulator::{Options, run, shrink};
use test_support::{SECOND, seeds};

use world::{Guard, World};

/// Every second seed uses the faults that deliver old messages late, so that many of them occur.
fn options(seed: u64) -> Options {
    let percent = |percent| Ratio::percent(percent).unwrap();
    let options = if seed.is_multiple_of(2) {
        Options::drawn(seed)
    } else {
        Options::calm_sea(seed)
            .dropped(percent(1))
            .doubled(percent(5))
            .late(percent(3))
            .late_max(2 * SECOND)
            .pause_every(3 * SECOND)
            .pause_max(2 * SECOND)
            .crash_every(20 * SECOND)
            .torn(percent(2))
            .cut_every(5 * SECOND)
    };
    options.length(10 * SECOND).calm(SECOND).drift(percent(1))
}

#[test]
fn sealed_gate_counts_each_addition_once() {
    let (mut added, mut rejected, mut unknown) = (0, 0, 0);
    let world = |_: &Options| World::new(Guard::Sealed);
    let mut seeds = seeds(0..400);
    for seed in &mut seeds {
        match run(&options(seed), world(&options(seed))) {
            Ok(ended) => {
                let seen = ended.cluster.seen;
                added += seen.added;
                rejected += seen.rejected;
                unknown += seen.unknown;
            }
            Err(failure) => panic!("{}", shrink(failure, world)),
        }
    }
    println!("{added} additions with a response, {unknown} without, {rejected} rejected");
    if seeds.is_complete() {
        // The simulation proves nothing if too little happens in it.
        assert!(added > 10_000 && rejected > 100 && unknown > 100);
    }
}

/// Checks that the same histories fail if a part of the protection is missing.
fn assert_failures_are_found(guard: Guard) {
    let failures = (0..400).filter_map(|seed| run(&options(seed), World::new(guard)).err());
    let found: Vec<_> = failures.map(|failure| failure.options().seed()).collect();
    println!(
        "{guard:?}: {} of 400 seeds, first {:?}",
        found.len(),
        found.first()
    );
    assert_ne!(found, [] as [u64; 0]);
}

#[test]
fn missing_gate_loses_additions() {
    assert_failures_are_found(Guard::Nothing);
}

#[test]
fn unsealed_gate_loses_additions() {
    assert_failures_are_found(Guard::Unsealed);
}
