//! Pages and sweeps whose first calls always fail, and so take every ordinary probe.
//!
//! In the other generated scenarios, a call's result does not depend on its position. The thorough
//! form prints the table of `docs/decisions/breaker.md`.

mod remedies;
mod scenario;

use std::time::Duration;

use mainstay::breaker::BreakerConfig;
use test_support::short_or;

use crate::lab::{in_parallel, in_virtual_time};
use crate::routes::mean;

use scenario::{Report, Scenario};

/// The results of one breaker in all scenarios.
#[derive(Debug)]
struct Summary {
    /// The percentage of the healthy calls that succeed, in the mean of all clients.
    successes: f64,
    /// The clients without any success in the last third of their rounds.
    locked_out: usize,
}

impl Summary {
    fn of(reports: &[Report]) -> Self {
        let successes = |report: &Report| mean(report.rounds.iter().copied());
        let is_locked_out = |report: &&Report| {
            let last_third = &report.rounds[report.rounds.len() * 2 / 3..];
            last_third.iter().all(|successes| *successes == 0.0)
        };
        Self {
            successes: mean(reports.iter().map(successes)),
            locked_out: reports.iter().filter(is_locked_out).count(),
        }
    }
}

/// Runs all scenarios, and prints a row of the table.
fn run(name: &str, breaker: &BreakerConfig, scenarios: &[Scenario]) -> Vec<Report> {
    let reports = in_parallel(scenarios, |scenario| {
        in_virtual_time(|| scenario.run(breaker.clone()))
    });
    let Summary {
        successes,
        locked_out,
    } = Summary::of(&reports);
    let load = mean_load(&reports);
    println!("\n| {name} | {successes:.0} % | {locked_out} | {load:.0} |");
    reports
}

fn mean_load(reports: &[Report]) -> f64 {
    let loads = reports.iter().map(|report| f64::from(report.outage_load));
    let in_outages: Vec<_> = loads.filter(|load| *load > 0.0).collect();
    mean(in_outages.into_iter())
}

#[test]
fn extra_probe_saves_healthy_calls_for_little_load() {
    let seeds = 0..short_or(6, 500);
    let scenarios: Vec<_> = seeds.map(Scenario::generate).collect();
    let default = BreakerConfig::default();
    let with = run("the default", &default, &scenarios);
    // These settings change nothing else for a service that requests no wait.
    let plain = default
        .open_max(Duration::from_millis(250))
        .forget_failures(true);
    let without = run("without the extra probe", &plain, &scenarios);

    let summary = Summary::of(&with);
    assert!(summary.successes >= 88.0, "{summary:?}");
    assert!(summary.locked_out <= scenarios.len() / 50, "{summary:?}");
    assert!(Summary::of(&without).locked_out > summary.locked_out);

    assert!(mean_load(&with) <= 1.1 * mean_load(&without));
    for ((scenario, with), without) in scenarios.iter().zip(with).zip(without) {
        let with = with.outage_load;
        let without = without.outage_load;
        assert!(with <= 2 * without, "{with}, {without}: {scenario:?}");
    }
}
