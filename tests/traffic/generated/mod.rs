//! Scenarios that are generated from a seed, and the loss of success rate of a client in them.

pub(crate) mod clients;
mod generator;
pub(crate) mod rng;
mod run;
mod server;
pub(crate) mod traffic;

use super::lab::{Remote, Request, Response, in_parallel, in_virtual_time};
use clients::Client;
pub(crate) use generator::generate;
use run::CallCounts;
pub(crate) use run::run;
pub(crate) use traffic::Traffic;

/// The seeds from here on were not used to choose the defaults.
pub(crate) const FIRST_SEED: u64 = 2_000_000;

/// A client loses in a scenario if its success rate is this many percentage points lower.
pub(crate) const LOSS: f64 = 2.0;

/// A generated scenario, and the results of each client in it.
pub(crate) struct Compared {
    pub(crate) seed: u64,
    pub(crate) traffic: Traffic,
    /// The percentage points of success rate that each client loses against the base.
    pub(crate) losses: Vec<f64>,
    /// The requests that the service received for each call, in the first run of each client.
    pub(crate) loads: Vec<f64>,
}

impl Compared {
    /// Runs a scenario through `base` and each of `clients`.
    ///
    /// One run can lose by chance. So a result near a [`LOSS`] is replaced by the median of three.
    pub(crate) fn new(traffic: Traffic, seed: u64, base: Client, clients: &[Client]) -> Self {
        let run = |client, nth: usize| run(&traffic, 3 * seed + nth as u64, client);
        let mut bases = [None; 3];
        let mut loss = |counts: CallCounts, nth: usize| {
            *bases[nth].get_or_insert_with(|| run(base, nth).answered()) - counts.answered()
        };
        let mut losses = Vec::new();
        let mut loads = Vec::new();
        for &client in clients {
            let counts = run(client, 0);
            loads.push(counts.load());
            let first = loss(counts, 0);
            if first <= LOSS / 2.0 {
                losses.push(first);
                continue;
            }
            let mut three = [first, loss(run(client, 1), 1), loss(run(client, 2), 2)];
            three.sort_by(f64::total_cmp);
            losses.push(three[1]);
        }
        Self {
            seed,
            traffic,
            losses,
            loads,
        }
    }
}

/// Compares `clients` with `base` in the scenario of each seed.
pub(crate) fn compare(seeds: &[u64], base: Client, clients: &[Client]) -> Vec<Compared> {
    in_parallel(seeds, |&seed| {
        Compared::new(generate(seed), seed, base, clients)
    })
}
