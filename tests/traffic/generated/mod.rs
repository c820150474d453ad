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
pub(crate) use run::run;
pub(crate) use traffic::Traffic;

/// The seeds from here on were not used to choose the defaults.
pub(crate) const FIRST_SEED: u64 = 2_000_000;

/// A client loses in a scenario if its success rate is this many percentage points lower.
pub(crate) const LOSS: f64 = 2.0;

/// Returns the percentage points of success rate that each of `clients` loses against `base`.
///
/// One run can lose by chance. So a result near a [`LOSS`] is replaced by the median of three runs.
pub(crate) fn losses(traffic: &Traffic, seed: u64, base: Client, clients: &[Client]) -> Vec<f64> {
    let mut bases = [None; 3];
    let mut loss = |client, nth: usize| {
        let answered = |client| run(traffic, 3 * seed + nth as u64, client).answered();
        *bases[nth].get_or_insert_with(|| answered(base)) - answered(client)
    };
    let confirmed = |client: &Client| {
        let first = loss(*client, 0);
        if first <= LOSS / 2.0 {
            return first;
        }
        let mut three = [first, loss(*client, 1), loss(*client, 2)];
        three.sort_by(f64::total_cmp);
        three[1]
    };
    clients.iter().map(confirmed).collect()
}

/// A generated scenario, and the loss of each client in it.
pub(crate) struct Compared {
    pub(crate) seed: u64,
    pub(crate) traffic: Traffic,
    pub(crate) losses: Vec<f64>,
}

/// Compares `clients` with `base` in the scenario of each seed.
pub(crate) fn compare(seeds: &[u64], base: Client, clients: &[Client]) -> Vec<Compared> {
    in_parallel(seeds, |&seed| {
        let traffic = generate(seed);
        Compared {
            seed,
            traffic,
            losses: losses(&traffic, seed, base, clients),
        }
    })
}
