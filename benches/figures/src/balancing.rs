//! Compares the balancer with tower's and with a random choice, in the model of `tests/balance`.

use std::path::Path;

use crate::balance_lab::{Chooser, Stats, run};
use crate::lab::in_parallel;
use crate::page::PageTable;
use crate::scenario::Scenario;
use crate::sim::Done;

/// A name, and the value in the results of a run.
type Measure = (&'static str, fn(Stats) -> String);

const P99: Measure = ("p99, ms", |it| format!("{:.0}", it.p99_millis));
const FAILED: Measure = ("failed, %", |it| {
    let decimals = if it.failed_percent < 1.0 { 3 } else { 1 };
    format!("{:.decimals$}", it.failed_percent)
});

/// In the order of `Scenario::table`.
const NAMED: [(&str, Measure); 7] = [
    ("all are healthy", P99),
    ("one fails at once", FAILED),
    ("one hangs", FAILED),
    ("one is ten times slower", P99),
    ("one fails half of its calls", FAILED),
    ("85 % load; all fail 1 call in 5,000", P99),
    (
        "3 endpoints, 10 calls a second, one dead, 2 attempts",
        FAILED,
    ),
];

fn named() -> PageTable {
    let mut table = PageTable::new("Scenario | Measure | Random | `tower::balance` | mainstay");
    let scenarios = Scenario::table().into_iter().zip(101..);
    for ((name, (measure, of)), (scenario, seed)) in NAMED.into_iter().zip(scenarios) {
        let choosers = [Chooser::Random, Chooser::Tower, Chooser::Ours];
        let cells = in_parallel(&choosers, |chooser| of(run(&scenario, *chooser, seed)));
        table.row(&format!("{name} | {measure}"), cells);
    }
    table
}

fn generated() -> PageTable {
    // The policy was tuned on seeds below 10,000.
    let seeds: Vec<u64> = (10_000..10_500).collect();
    let gains = in_parallel(&seeds, |&seed| {
        let scenario = Scenario::generate(seed);
        let failed = |chooser| run(&scenario, chooser, seed).failed_percent;
        failed(Chooser::Random) - failed(Chooser::Ours)
    });
    let count = |counts: fn(&&f64) -> bool| gains.iter().filter(counts).count().to_string();
    let mean = gains.iter().sum::<f64>() / gains.len() as f64;
    let lowest = gains.iter().copied().fold(0.0, f64::min);
    let mut table = PageTable::new("Successful calls, relative to a random choice | Result");
    let more = count(|gain| **gain > 2.0);
    table.row("scenarios with over two percentage points more", [more]);
    let fewer = count(|gain| **gain < -2.0);
    table.row("scenarios with over two percentage points fewer", [fewer]);
    table.row("mean gain, points", [format!("{mean:.1}")]);
    table.row("largest loss, points", [format!("{:.1}", lowest.abs())]);
    table
}

pub fn draw(folder: &Path) -> Done {
    let page = folder.with_file_name("balancing.md");
    named().write_into(&page, "balancing, named")?;
    generated().write_into(&page, "balancing, generated")
}
