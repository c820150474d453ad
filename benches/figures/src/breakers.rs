//! Compares this crate's breaker with others, in front of the same dependency and with the same
//! calls.

use std::path::Path;
use std::time::Duration;

use crate::chart::{self, Panel, Series};
use crate::circuit::{self, Measure};
use crate::outage::{
    self, Calls, ERRORS, Fault, HANGS, OUTAGE, PARTIAL_FAILURE, RECOVERY, Record, SECONDS,
};
use crate::peers;
use crate::sim::{self, Done};
use crate::stat::Stat;
use crate::table::Table;
use crate::virtual_clock::Virtual;

const SEEDS: u64 = 20;

const FAULTS: [(&str, Fault); 3] = [
    ("errors", ERRORS),
    ("hangs", HANGS),
    ("errors, then 60 % errors", MOSTLY_FAILS),
];
/// More calls fail than the limit of 50 % allows.
const MOSTLY_FAILS: Fault = Fault {
    partial_share: 0.6,
    ..ERRORS
};

type Peer = (&'static str, Option<fn(Calls) -> Calls>);

/// This crate's breaker has no function here, because it takes a seeded random generator.
const PEERS: [Peer; 6] = [
    ("mainstay", None),
    ("failsafe", Some(peers::failsafe)),
    ("recloser", Some(peers::recloser)),
    ("tower-resilience", Some(peers::tower_resilience)),
    ("seatbelt, one probe", Some(peers::seatbelt_quick)),
    (
        "seatbelt, probing in stages",
        Some(peers::seatbelt_progressive),
    ),
];

/// All measures are taken from outside, because not all breakers report their state.
const MEASURES: [Measure; 5] = [
    ("time_to_open_s", "Opens after (s)", 2),
    (
        "later_requests_in_outage",
        "Later requests in the outage",
        0,
    ),
    ("openings_in_partial_failure", "Reopenings", 1),
    ("success_in_partial_failure_percent", "Successes (%)", 0),
    ("last_rejection_after_recovery_s", "Last rejection (s)", 1),
];

fn measures(run: &Record) -> [f64; 5] {
    let opens = run.opens().unwrap_or(f64::NAN);
    [
        opens - OUTAGE,
        run.sent_in(opens, PARTIAL_FAILURE),
        run.reopenings_in(PARTIAL_FAILURE, RECOVERY),
        run.success_rate_in(PARTIAL_FAILURE, RECOVERY),
        (run.last_rejection() - RECOVERY).max(0.0),
    ]
}

async fn trace((_, add_breaker): Peer, fault: Fault, seed: u64) -> Record {
    let _clock = Virtual::begin();
    fastrand::seed(seed);
    match add_breaker {
        Some(add_breaker) => outage::trace(fault, seed, None, add_breaker).await,
        None => {
            let config = circuit::patient().open_max(Duration::from_secs(5));
            circuit::trace(Some(config), fault, seed).await
        }
    }
}

pub fn draw(folder: &Path) -> Done {
    let mut summary = Table::new("fault", SEEDS);
    let mut course = Table::new("second", SEEDS);
    let mut panels = Vec::new();
    for (index, (what, fault)) in (0_u32..).zip(FAULTS) {
        let (mut sent, mut successes) = (Vec::new(), Vec::new());
        let mut table = circuit::page_table(&MEASURES);
        for peer in PEERS {
            let runs = sim::each(SEEDS, move |seed| trace(peer, fault, seed));
            let series = format!("{}; {what}", peer.0);
            let x = f64::from(index);
            for (place, (measure, ..)) in MEASURES.into_iter().enumerate() {
                let stat = Stat::of(runs.iter().map(|run| measures(run)[place]));
                summary.row(&series, x, measure, stat);
            }
            let cell = |(measure, _, decimals)| summary.cell(&series, x, measure, decimals);
            table.row(peer.0, MEASURES.map(cell));
            for run in &runs {
                assert!(
                    run.rejected_in(0.0, OUTAGE) == 0.0,
                    "{series} rejects calls before the outage"
                );
                assert!(
                    run.opens().is_some_and(|at| at < PARTIAL_FAILURE),
                    "{series} does not open"
                );
                let end = run.success_rate_in(RECOVERY + 50.0, RECOVERY + 58.0);
                assert!(
                    end > 90.0,
                    "{series} has not recovered after 50 s: {end} % succeed"
                );
            }
            let seconds = |of: fn(&Record) -> &Vec<f64>| -> Vec<_> {
                let values = |at: usize| Stat::of(runs.iter().map(|run| of(run)[at]));
                (0..SECONDS - 1)
                    .map(|at| (at as f64 + 0.5, values(at)))
                    .collect()
            };
            let (requests, answers) = (seconds(|run| &run.sent), seconds(|run| &run.successes));
            for (measure, points) in [("requests_per_s", &requests), ("successes_per_s", &answers)]
            {
                for (at, stat) in points {
                    course.row(&series, *at, measure, *stat);
                }
            }
            sent.push(Series::new(peer.0, requests));
            successes.push(Series::new(peer.0, answers));
        }
        table.write(folder, &format!("breakers, {what}"))?;
        let (load, answers) = ("requests sent (1/s)", "successful calls (1/s)");
        match what {
            "errors" => {
                panels.push(panel(
                    "Load on a dependency that returns errors",
                    load,
                    sent,
                ));
                panels.push(panel("Successful calls", answers, successes));
            }
            "hangs" => panels.push(panel("Load on a dependency that hangs", load, sent)),
            _ => {}
        }
    }
    summary.write(folder, "breakers")?;
    course.write(folder, "breakers-course")?;
    chart::write(folder, "breakers", &panels)
}

fn panel(title: &'static str, y: &'static str, series: Vec<Series>) -> Panel {
    Panel {
        title,
        x: "time (s); outage from 20, partial failure from 50, healthy from 80",
        y,
        y_range: 0.0..260.0,
        series,
        shaded: vec![OUTAGE..PARTIAL_FAILURE],
        ..Panel::default()
    }
}
