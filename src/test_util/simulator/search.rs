//! Searches for a failing run, and reduces it to the faults that cause it.

use std::ops::AddAssign;

use super::cluster::Cluster;
use super::failure::{Failure, Trace};
use super::options::{FAULT_KINDS, Options};
use super::run::{Run, run};
use super::tally::Tally;

/// The number of further seeds that `shrink` tries after it has disabled a kind of fault.
const EXTRA_SHRINK_SEEDS: u64 = 20;
/// The number of events in the report of a failure.
const TRACE_LINES: usize = 60;

/// Runs a cluster once for each seed until a run fails. Returns the event counts of all runs.
///
/// # Errors
/// If a run fails. The failure has the [fewest](shrink) kinds of fault that cause it.
pub fn search<C: Cluster>(
    seeds: impl IntoIterator<Item = u64>,
    options: impl Fn(u64) -> Options,
    cluster: impl Fn(&Options) -> C,
) -> Result<Tally, Failure> {
    let mut total = Tally::default();
    for seed in seeds {
        let options = options(seed);
        match run(&options, cluster(&options)) {
            Ok(ended) => total.add_assign(ended.tally),
            Err(failure) => return Err(shrink(failure, cluster)),
        }
    }
    Ok(total)
}

/// Disables one kind of fault after the other, as long as a run still fails, with the same seed or
/// with another one. Adds a trace of the events before the failure. The result may be a different
/// failure than the original.
pub fn shrink<C: Cluster>(failure: Failure, cluster: impl Fn(&Options) -> C) -> Failure {
    let fails = |options: &Options| run(options, cluster(options)).err();
    let mut smallest = failure;
    for kind in FAULT_KINDS {
        let without = smallest.options.without(*kind);
        if without == *smallest.options {
            continue;
        }
        let seed = without.seed();
        let seeds = (0..=EXTRA_SHRINK_SEEDS).map(|other| seed.wrapping_add(other));
        let mut others = seeds.map(|seed| without.clone().with_seed(seed));
        if let Some(smaller) = others.find_map(|options| fails(&options)) {
            smallest = smaller;
        }
    }
    let options = (*smallest.options).clone();
    let traced = Run::new(&options, cluster(&options), Trace::of(TRACE_LINES)).finish();
    traced.err().unwrap_or(smallest)
}
