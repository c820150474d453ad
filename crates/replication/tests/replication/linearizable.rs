//! A small run of the simulation. The package in `checker` runs 100,000 histories for each quorum.

use crate::fixtures::size;
use crate::history::{Event, holds};
use crate::simulation::{QUORUMS, WriteBack, history};

#[test]
fn simulated_histories_are_linearizable() {
    for quorums in QUORUMS {
        let (seeds, mut values, mut unknown) = (size(150, 1500), 0, 0);
        for seed in 0..seeds {
            let history = history(seed, quorums, WriteBack::Sent);
            assert!(holds(&history), "seed {seed}, {quorums:?}: {history:?}");
            for (_, returned, event) in history {
                values += u64::from(matches!(event, Event::Read(Some(_))));
                unknown += u64::from(returned.is_none());
            }
        }
        // A register that always fails would pass the check too.
        assert!(
            values > 2 * seeds && unknown > seeds / 2,
            "{values}, {unknown}"
        );
    }
}

#[test]
fn without_the_write_back_the_check_fails() {
    for quorums in [(3, 2, 2), (5, 3, 3)] {
        let fails = |seed| !holds(&history(seed, quorums, WriteBack::Dropped));
        assert!((0..1000).any(fails), "{quorums:?}");
    }
}

#[test]
fn seed_reproduces_its_history() {
    let run = || format!("{:?}", history(7, (5, 3, 3), WriteBack::Sent));
    assert_eq!(run(), run());
}
