//! Compares a client with a baseline client, in generated scenarios of services that are mostly
//! quiet.
//!
//! - `history`: one client has gone through faults, and the baseline is new.
//! - `dead_endpoints`: one balancer has endpoints that stay dead, and the baseline lacks them.
//! - `checks`: one balancer has active checks that are wrong, and the baseline has none.
//! - `functions`: single cases with a stack for functions.
//!
//! | Variable | Effect |
//! |---|---|
//! | `MAINSTAY_STORIES=300` | runs this many scenarios |
//! | `MAINSTAY_FIRST_SEED=0` | starts with other seeds, to tune a rule on them |
//! | `MAINSTAY_SEED=7` | runs only the scenario of this seed |
//! | `MAINSTAY_THOROUGH=1` | runs 2,000 scenarios, in place of 8 |

mod callers;
mod checks;
mod client;
mod dead_endpoints;
mod functions;
mod history;
#[path = "../traffic/generated/rng.rs"]
mod rng;
mod service;

use std::fmt::{Debug, Write as _};
use std::ops::Range;
use std::time::Duration;

use test_support::short_or;

/// The seeds from here on were not used to choose the rules.
const FIRST_SEED: u64 = 5_000_000;

/// One run can lose by chance. So a loss is replaced by the mean of this many further runs.
const FURTHER_RUNS: u32 = 12;

fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{name} is not a number")))
}

/// Returns the seeds of this run, or only the first `1 / parts` of them.
fn seeds(parts: u64) -> Range<u64> {
    if let Some(seed) = variable("MAINSTAY_SEED") {
        return seed..seed + 1;
    }
    let usual = short_or(8, 2000);
    let count = variable("MAINSTAY_STORIES").unwrap_or(usual);
    let first = variable("MAINSTAY_FIRST_SEED").unwrap_or(FIRST_SEED);
    first..first + count.div_ceil(parts)
}

/// A scenario in which a client is compared with its baseline.
trait Compared: Debug {
    /// A client loses if its success rate is this many percentage points below the baseline's.
    const LOSS: f64 = 2.0;

    /// Returns the success rate in percent. `run_seed` decides when calls arrive, and which fail.
    async fn success_rate(&self, is_baseline: bool, run_seed: u64) -> f64;

    /// Returns the success rate of the baseline minus that of the client, in percentage points.
    fn loss(&self, run_seed: u64) -> f64 {
        in_virtual_time(self.success_rate(true, run_seed))
            - in_virtual_time(self.success_rate(false, run_seed))
    }

    /// Returns the loss, if it is too high and further runs confirm it.
    fn confirmed_loss(&self, seed: u64) -> Option<f64> {
        let run_seed = |run: u32| seed << 8 | u64::from(run);
        let own = in_virtual_time(self.success_rate(false, run_seed(0)));
        if own >= 100.0 - Self::LOSS
            || in_virtual_time(self.success_rate(true, run_seed(0))) - own <= Self::LOSS
        {
            return None;
        }
        let sum: f64 = (1..=FURTHER_RUNS).map(|run| self.loss(run_seed(run))).sum();
        Some(sum / f64::from(FURTHER_RUNS)).filter(|mean| *mean > Self::LOSS)
    }
}

/// Fails unless the scenarios with a loss are exactly the `known` ones among these seeds.
fn assert_never_loses<S: Compared>(seeds: Range<u64>, known: &[u64], generate: fn(u64) -> S) {
    let mut report = String::new();
    let mut losses = Vec::new();
    for seed in seeds.clone() {
        let scenario = generate(seed);
        if let Some(loss) = scenario.confirmed_loss(seed) {
            losses.push(seed);
            writeln!(
                report,
                "MAINSTAY_SEED={seed}: {loss:.1} points in {scenario:.3?}"
            )
            .unwrap();
        }
    }
    let count = losses.len();
    println!("losses in {count} of the stories {seeds:?}\n{report}");
    let known: Vec<_> = seeds.filter(|seed| known.contains(seed)).collect();
    assert_eq!(losses, known, "a loss is new or mended\n{report}");
}

fn in_virtual_time<T>(scenario: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();
    runtime.unwrap().block_on(scenario)
}

fn seconds(time: f64) -> Duration {
    Duration::from_secs_f64(time)
}

async fn wait(time: f64) {
    tokio::time::sleep(seconds(time)).await;
}
