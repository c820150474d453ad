//! A breaker in front of a dependency that fails completely, then partly, and then recovers.

use std::num::NonZeroU32;
use std::path::Path;
use std::time::Duration;

use mainstay::Ratio;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use tower::Layer as _;

use crate::chart::{self, Panel, Series};
use crate::outage::{
    self, Calls, ERRORS, Fault, HANGS, OUTAGE, PARTIAL_FAILURE, RECOVERY, Record, SECONDS,
};
use crate::page::PageTable;
use crate::sim::{self, Done};
use crate::stat::Stat;
use crate::table::Table;

const SEEDS: u64 = 20;

const FAULTS: [(&str, Fault); 2] = [("errors", ERRORS), ("hangs", HANGS)];

/// A name in the CSV file, a title on the page, and the decimals there.
pub type Measure = (&'static str, &'static str, usize);

const MEASURES: [Measure; 7] = [
    ("time_to_open_s", "Opens after (s)", 2),
    ("requests_in_outage", "Requests in the outage", 0),
    ("probes", "Probes", 0),
    ("openings_in_partial_failure", "Reopenings", 1),
    ("success_in_partial_failure_percent", "Successes (%)", 0),
    ("last_rejection_after_recovery_s", "Last rejection (s)", 1),
    ("openings_while_healthy", "Openings while healthy", 1),
];

/// Starts a table with a column for each measure.
pub fn page_table(measures: &[Measure]) -> PageTable {
    let titles: Vec<_> = measures.iter().map(|(_, title, _)| *title).collect();
    PageTable::new(&format!("Breaker | {}", titles.join(" | ")))
}

/// Opens if half of the calls of 10 s have failed. The open duration doubles each time.
pub fn patient() -> BreakerConfig {
    BreakerConfig::default()
        .failure_ratio(Ratio::percent(50).expect("a share"))
        .open_base(Duration::from_secs(5))
        .open_max(Duration::from_secs(300))
        .probes(5)
        .probe_successes(3)
        .overdue_factor(0)
}

fn variants() -> [(&'static str, Option<BreakerConfig>); 5] {
    let consecutive = patient()
        .failure_ratio(None)
        .consecutive_failures(NonZeroU32::new(5));
    [
        ("no breaker", None),
        ("50 % of 10 s and at least 20 calls", Some(patient())),
        (
            "the same; open for 5 s each time",
            Some(patient().open_max(Duration::from_secs(5))),
        ),
        (
            "the same; ramp of 10 s",
            Some(patient().ramp(Duration::from_secs(10))),
        ),
        ("5 consecutive failures", Some(consecutive)),
    ]
}

fn measures(run: &Record) -> [f64; 7] {
    let opens = run.openings.iter().find(|at| **at >= OUTAGE);
    [
        opens.map_or(f64::NAN, |at| at - OUTAGE),
        run.sent_in(OUTAGE, PARTIAL_FAILURE),
        run.probes,
        run.opened_in(PARTIAL_FAILURE, RECOVERY),
        run.success_rate_in(PARTIAL_FAILURE, RECOVERY),
        (run.last_rejection() - RECOVERY).max(0.0),
        run.opened_in(0.0, OUTAGE) + run.opened_in(RECOVERY, f64::MAX),
    ]
}

/// Sends the calls through this crate's breaker.
pub async fn trace(config: Option<BreakerConfig>, fault: Fault, seed: u64) -> Record {
    let Some(config) = config else {
        return outage::trace(fault, seed, None, |inner| inner).await;
    };
    let layer = BreakerLayer::new("dependency", config).expect("the settings are in range");
    let layer = layer.rng(sim::rng(seed, 3));
    let add_breaker = |inner| Calls::new(layer.layer(inner));
    outage::trace(fault, seed, Some(layer.handle()), add_breaker).await
}

pub fn draw(folder: &Path) -> Done {
    let mut summary = Table::new("fault", SEEDS);
    let mut course = Table::new("second", SEEDS);
    let mut panels = Vec::new();
    for (index, (what, fault)) in (0_u32..).zip(FAULTS) {
        let (mut sent, mut successes) = (Vec::new(), Vec::new());
        let mut table = page_table(&MEASURES);
        for (name, config) in variants() {
            let runs = sim::each(SEEDS, move |seed| trace(config.clone(), fault, seed));
            let (series, x) = (format!("{name}; {what}"), f64::from(index));
            for (place, (measure, ..)) in MEASURES.into_iter().enumerate() {
                let stat = Stat::of(runs.iter().map(|run| measures(run)[place]));
                summary.row(&series, x, measure, stat);
            }
            let cell = |(measure, _, decimals)| summary.cell(&series, x, measure, decimals);
            table.row(name, MEASURES.map(cell));
            let seconds = |of: fn(&Record) -> &Vec<f64>| -> Vec<_> {
                (0..SECONDS - 1)
                    .map(|at| {
                        (
                            at as f64 + 0.5,
                            Stat::of(runs.iter().map(|run| of(run)[at])),
                        )
                    })
                    .collect()
            };
            let (requests, answers) = (seconds(|run| &run.sent), seconds(|run| &run.successes));
            for (at, stat) in &requests {
                course.row(&series, *at, "requests_per_s", *stat);
            }
            for (at, stat) in &answers {
                course.row(&series, *at, "successes_per_s", *stat);
            }
            sent.push(Series::new(name, requests));
            successes.push(Series::new(name, answers));
        }
        table.write(folder, &format!("breaker, {what}"))?;
        if index == 0 {
            panels.push(panel(
                "Load on a dependency that returns errors",
                "requests sent (1/s)",
                sent,
            ));
            panels.push(panel(
                "Successful calls",
                "successful calls (1/s)",
                successes,
            ));
        }
    }
    summary.write(folder, "breaker")?;
    course.write(folder, "breaker-course")?;
    chart::write(folder, "breaker", &panels)
}

fn panel(title: &'static str, y: &'static str, series: Vec<Series>) -> Panel {
    Panel {
        title,
        x: "time (s); outage from 20, partial failure from 50, healthy from 80",
        y,
        y_range: 0.0..260.0,
        logarithmic: false,
        x_logarithmic: false,
        dots: false,
        series,
        bands: false,
        shaded: vec![OUTAGE..PARTIAL_FAILURE],
    }
}
