//! Measures how long failover takes without other faults.

use std::time::Duration;

use crate::test_util::rounds;
use crate::test_util::simulator::{Options, run};

use super::election::{Election, Stats};
use super::settings::{Broken, PlannedEnd, Settings, TTL, percent};

const DELAY: Duration = Duration::from_millis(5);

/// Returns the times from the end of the first leader to the next election, one for each seed, in
/// ascending order.
fn failover_times(
    settings: Settings,
    delay_min: Duration,
    seeds: u64,
    counts: fn(&Stats) -> bool,
) -> Vec<Duration> {
    let failover_time = |seed| {
        let acceptors = [1, 3, 5][usize::try_from(seed % 3).unwrap()];
        let settings = Settings {
            acceptors,
            ..settings
        };
        let options = Options::calm_sea(seed).length(Duration::ZERO).calm(8 * TTL);
        let options = options.drift(settings.drift).down_max(8 * TTL);
        let options = options.delay(delay_min, DELAY);
        let ended = run(&options, Election::with(settings, &options));
        let stats = ended
            .unwrap_or_else(|failure| panic!("{failure}"))
            .cluster
            .stats;
        let time_without_leader = stats.time_without_leader;
        let time_without_leader =
            time_without_leader.unwrap_or_else(|| panic!("seed {seed}: {stats:?}"));
        counts(&stats).then_some(time_without_leader)
    };
    let mut waits: Vec<_> = (0..seeds).filter_map(failover_time).collect();
    waits.sort_unstable();
    waits
}

const NO_FAULTS: Settings = Settings {
    broken: Broken::Nothing,
    acceptors: 3,
    proposers: 3,
    drift: percent(1),
    has_mixed_ttls: false,
    retries_eagerly: false,
    planned_end: PlannedEnd::Never,
    skips_prepare: false,
    has_gate: false,
};

/// Prints and returns the median, the 99th percentile and the maximum, as multiples of `unit`.
fn print_percentiles(what: &str, waits: &[Duration], unit: Duration) -> [f64; 3] {
    let last = waits.len() - 1;
    let percentiles = [last / 2, last * 99 / 100, last];
    let percentiles = percentiles.map(|at| waits[at].as_secs_f64() / unit.as_secs_f64());
    let [p50, p99, max] = percentiles;
    let count = waits.len();
    println!("{what}: of {count} p50 {p50:.3}, p99 {p99:.3}, max {max:.3}");
    percentiles
}

#[test]
fn failover_after_a_crash_takes_at_most_one_and_a_half_ttl() {
    let settings = Settings {
        planned_end: PlannedEnd::Crashing,
        ..NO_FAULTS
    };
    let waits = failover_times(settings, DELAY / 10, 3_000, |_| true);
    let [p50, _, max] = print_percentiles("crash, in ttl", &waits, TTL);
    assert!(p50 <= 1.0 && max <= 1.5);
}

/// With the default drift, an acceptor keeps the lease for another fifth of the ttl.
#[test]
fn default_drift_adds_a_fifth_of_the_ttl_to_failover() {
    let settings = Settings {
        planned_end: PlannedEnd::Crashing,
        drift: percent(10),
        ..NO_FAULTS
    };
    let waits = failover_times(settings, DELAY / 10, 1_000, |_| true);
    let [p50, _, max] = print_percentiles("crash with a drift of 10 %, in ttl", &waits, TTL);
    assert!(p50 <= 1.2 && max <= 1.8);
}

/// A handover takes two messages, the release and its hint, plus the round trips of the waiting
/// node.
#[test]
fn node_notified_of_a_release_leads_after_one_round_trip() {
    for (skips_prepare, round_trips) in [(false, 2.0), (true, 1.0)] {
        for (proposers, delay_min) in [(2, DELAY), (3, DELAY), (2, DELAY / 10), (3, DELAY / 10)] {
            let settings = Settings {
                planned_end: PlannedEnd::ResigningLate,
                skips_prepare,
                proposers,
                ..NO_FAULTS
            };
            let waits = failover_times(settings, delay_min, rounds(1_000), |stats| {
                stats.had_waiting_node
            });
            let what = format!(
                "resigned, {proposers} nodes, {round_trips} round trips, in messages of {delay_min:?} to {DELAY:?}"
            );
            let [_, p99, max] = print_percentiles(&what, &waits, DELAY);
            let limit = 2.0 + 2.0 * round_trips + 0.001;
            // If messages overtake each other or two nodes wait, a first attempt may be rejected.
            let is_uncontended = proposers == 2 && delay_min == DELAY;
            assert!(max <= limit || !is_uncontended && p99 <= limit);
            assert!(waits.len() as u64 > rounds(900));
        }
    }
}
