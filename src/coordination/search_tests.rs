//! Searches all schedules within bounds, over the real acceptors and proposers. Nothing is random.
//! Every violation within the bounds is found, with the shortest schedule that leads to it.
//! `.ci/mutants.py` puts faults into the protocol, and checks that these tests find them.
//!
//! There are two proposers and three acceptors. These things can happen at any time:
//!
//! - A message arrives at any acceptor, any number of times or never. The same is true for replies.
//! - An acceptor crashes and loses its memory.
//! - A proposer crashes, resigns or tries again.
//! - Time advances by one step. A lease ends at the same step for its holder and for the acceptors.
//!
//! A search ends when it finds no new state.
//!
//! The bounds exclude these cases:
//!
//! - more than two attempts of one incarnation, and a third proposer
//! - events between two steps, and clocks with different rates, which the random schedules cover
//! - a rejection that arrives when its attempt is in another phase
//! - rejections together with many other events
//! - disks that lose synced data
//!
//! The time of a resend is not part of the state, because a resend can happen at every step.
//!
//! With `--ignored`, `MAINSTAY_DEPTH=<n>` also searches the first `n` of the larger bounds.

mod bounds;
mod branch;
mod interner;
mod search;
mod trace;
mod transitions;
mod world;

use bounds::{Bounds, UNLIMITED};
use search::{Search, Stats};
use transitions::Invariant;

/// One attempt for each proposer, and no limit for other events.
const ONE_ATTEMPT_EACH: Bounds = Bounds {
    ttl: 2,
    margin: 0,
    is_one_node: false,
    ballots: [1, 1],
    skipped: [0, 0],
    incarnations: [1, 1],
    crashes: UNLIMITED,
    resigns: UNLIMITED,
    quarantine: true,
    steps: UNLIMITED,
    rejections: false,
    skips_prepare: false,
    symmetric: true,
    bursts: true,
    merged: true,
};

/// One proposer has two attempts, so it can renew.
const RENEWAL: Bounds = Bounds {
    ballots: [1, 2],
    crashes: 1,
    resigns: 0,
    steps: 2,
    ..ONE_ATTEMPT_EACH
};

/// One proposer can crash and come back while its old messages are still in the network.
const TWO_INCARNATIONS: Bounds = Bounds {
    incarnations: [2, 1],
    crashes: 1,
    resigns: 0,
    steps: 2,
    ..ONE_ATTEMPT_EACH
};

/// Two incarnations of one node that run at the same time.
const ONE_NODE: Bounds = Bounds {
    is_one_node: true,
    crashes: 1,
    resigns: 0,
    steps: 2,
    ..ONE_ATTEMPT_EACH
};

/// One proposer resigns, and both can try again at once.
const RELEASE: Bounds = Bounds {
    ballots: [2, 2],
    skipped: [0, 1],
    crashes: 0,
    resigns: 1,
    steps: 0,
    ..ONE_ATTEMPT_EACH
};

/// Proposers receive rejections.
const REJECTIONS: Bounds = Bounds {
    ttl: 1,
    crashes: 1,
    resigns: 0,
    rejections: true,
    ..ONE_ATTEMPT_EACH
};

/// Both proposers can skip the prepare phase.
const SKIP_PREPARE: Bounds = Bounds {
    skips_prepare: true,
    crashes: 2,
    resigns: 1,
    ..ONE_ATTEMPT_EACH
};

/// Both proposers can skip the prepare phase in each of two attempts.
const SKIP_PREPARE_TWICE: Bounds = Bounds {
    skips_prepare: true,
    ..RELEASE
};

/// A holder stops before its lease ends, and abandons a renewal that is too late.
const ABANDONED_RENEWAL: Bounds = Bounds {
    margin: 1,
    ballots: [2, 1],
    crashes: 0,
    resigns: 0,
    steps: 1,
    ..ONE_ATTEMPT_EACH
};

/// A renewal can be rejected.
const REJECTED_RENEWAL: Bounds = Bounds {
    rejections: true,
    resigns: 0,
    ..RELEASE
};

/// Bounds for slow searches. `MAINSTAY_DEPTH` sets how many of them run.
const LARGER_BOUNDS: [Bounds; 4] = [
    Bounds {
        ballots: [2, 1],
        crashes: 1,
        resigns: 1,
        ..ONE_ATTEMPT_EACH
    },
    Bounds {
        crashes: 1,
        resigns: 1,
        steps: UNLIMITED,
        ..TWO_INCARNATIONS
    },
    Bounds {
        ballots: [2, 2],
        ..RENEWAL
    },
    Bounds {
        ttl: 3,
        margin: 1,
        steps: UNLIMITED,
        ..RENEWAL
    },
];

/// Searches all schedules within the bounds, and panics on a violation.
fn search_all(bounds: Bounds) -> Stats {
    let mut search = Search::new(bounds);
    if let Some(trace) = search.run(|_| true) {
        panic!("{bounds:?}\n{trace}");
    }
    println!("{bounds:?}\n{:?}", search.stats);
    search.stats
}

/// Returns the length of the shortest schedule that leads to two holders.
fn shortest_violation(bounds: Bounds) -> usize {
    let mut search = Search::new(bounds);
    let trace = search.run(|invariant| invariant == Invariant::I1);
    let trace = trace.expect("a schedule leads to two holders");
    println!("{bounds:?}, {} worlds: {trace}", search.stats.worlds);
    trace.steps.len()
}

#[test]
fn one_attempt_per_proposer_is_safe_in_all_schedules() {
    let stats = search_all(Bounds {
        crashes: UNLIMITED,
        ..ONE_ATTEMPT_EACH
    });
    assert!(stats.elections > 0 && stats.crashes > 0 && stats.releases > 0);
    assert_eq!(stats.token, 2, "two terms, one after the other");
}

#[test]
#[ignore = "slow: `.ci/run simulations` runs it"]
fn renewal_is_safe_in_all_schedules() {
    let stats = search_all(RENEWAL);
    assert!(stats.elections > 0 && stats.renewals > 0 && stats.crashes > 0);
    assert_eq!(stats.token, 3);
}

#[test]
#[ignore = "slow: `.ci/run simulations` runs it"]
fn restarted_node_is_safe_in_all_schedules() {
    for bounds in [TWO_INCARNATIONS, ONE_NODE] {
        let stats = search_all(bounds);
        assert!(stats.elections > 0 && stats.crashes > 0 && stats.token > 1);
        assert_eq!(stats.restarts > 0, bounds.incarnations != [1, 1]);
    }
}

#[test]
fn release_and_rejections_are_safe_in_all_schedules() {
    let stats = search_all(RELEASE);
    assert!(stats.elections > 0 && stats.renewals > 0 && stats.releases > 0);
    let stats = search_all(REJECTIONS);
    assert!(stats.elections > 0 && stats.token > 1);
}

#[test]
#[ignore = "slow: `.ci/run simulations` runs it"]
fn skipping_the_prepare_phase_is_safe_in_all_schedules() {
    for bounds in [SKIP_PREPARE, SKIP_PREPARE_TWICE] {
        let stats = search_all(bounds);
        assert!(stats.elections > 0 && stats.releases > 0 && stats.token > 1);
    }
}

/// An abandoned renewal must not release the grants that protect the current lease.
#[test]
fn abandoned_renewal_is_safe_in_all_schedules() {
    for bounds in [ABANDONED_RENEWAL, REJECTED_RENEWAL] {
        let stats = search_all(bounds);
        assert!(stats.renewals > 0);
    }
}

/// Compares the search with searches that keep acceptors distinct, deliver replies one by one, or
/// do not merge states.
#[test]
#[ignore = "slow: `.ci/run simulations` runs it"]
fn search_shortcuts_hide_no_state() {
    let small = Bounds {
        crashes: 1,
        resigns: 0,
        steps: 2,
        ..ONE_ATTEMPT_EACH
    };
    let without_symmetry = |bounds| Bounds {
        symmetric: false,
        ..bounds
    };
    let without_bursts = |bounds| Bounds {
        bursts: false,
        ..bounds
    };
    let without_merging = |bounds| Bounds {
        merged: false,
        ..bounds
    };
    let classes = search_all(small).worlds;
    for larger in [
        without_symmetry(small),
        without_bursts(small),
        without_merging(small),
    ] {
        let mut search = Search::new(larger);
        assert!(search.run(|_| true).is_none());
        println!("{larger:?}\n{:?}", search.stats);
        assert!(search.stats.worlds > classes);
        assert_eq!(search.merged_state_count(), classes);
    }
    let no_quarantine = Bounds {
        quarantine: false,
        steps: 0,
        ..small
    };
    assert_eq!(
        shortest_violation(no_quarantine),
        shortest_violation(without_symmetry(no_quarantine))
    );
}

#[test]
#[ignore = "takes minutes and gigabytes of memory"]
fn larger_bounds_are_safe_in_all_schedules() {
    let depth = std::env::var("MAINSTAY_DEPTH").map_or(1, |depth| {
        depth.parse().expect("MAINSTAY_DEPTH must be a number")
    });
    for bounds in LARGER_BOUNDS.into_iter().take(depth) {
        search_all(bounds);
    }
}
