//! The time without a leader after the leader has gone, for different ttls of its lease.

use std::future::pending;
use std::path::Path;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::chart::{self, Panel, Series};
use crate::cluster::{Cluster, DELAY, MS, Setting};
use crate::page::PageTable;
use crate::sim::{self, Done};
use crate::stat::{self, Stat};
use crate::table::Table;

const SEEDS: u64 = 200;
/// In seconds of the model.
const TTLS: [u32; 6] = [1, 2, 4, 8, 15, 30];

/// A name, the divisor of the ttl that gives the margin, and the drift.
type Variant = (&'static str, u32, f64);

const VARIANTS: [Variant; 2] = [("narrow", 10, 0.01), ("wide", 3, 0.1)];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Crashes,
    CutOff,
    Resigns,
}

const EVENTS: [(&str, Event); 3] = [
    ("crashes", Event::Crashes),
    ("is cut off", Event::CutOff),
    ("resigns", Event::Resigns),
];

/// Times since the leader has gone, in seconds of the model.
struct Seen {
    /// The time until the old leader's work ended by itself.
    stopped: f64,
    /// The time until its lease ended by its own clock, if the lease was not released.
    released: f64,
    next: f64,
}

fn seconds(since: Instant) -> f64 {
    model(since.elapsed())
}

fn model(time: Duration) -> f64 {
    time.as_secs_f64() / (1000 * MS).as_secs_f64()
}

async fn failover(setting: Setting, event: Event, seed: u64) -> Seen {
    let mut cluster = Cluster::start(&setting, seed);
    let old = cluster.next().await;
    // The leader has renewed its lease at least once, and goes at a random time between two
    // renewals.
    let wait = 1.0 + sim::uniform(&sim::rng(seed, 0));
    sleep(setting.ttl.mul_f64(wait)).await;
    assert!(cluster.is_no_other_elected() && old.guard.is_valid());

    let (gone, node, token) = (Instant::now(), old.node, old.guard.token());
    let term = old.guard.term().clone();
    let ends = cluster.true_duration(node, term.remaining() + setting.margin);
    let work = match event {
        Event::Crashes => {
            cluster.kill(old);
            tokio::spawn(async { (0.0, None) })
        }
        Event::Resigns => {
            let resigned = old.guard.resign(setting.ttl);
            assert!(
                !term.is_valid(),
                "the term is over before the future is polled"
            );
            tokio::spawn(async {
                resigned.await;
                (0.0, None)
            })
        }
        Event::CutOff => {
            cluster.cut_off(node);
            tokio::spawn(async move {
                let _lost = old.guard.run(pending::<()>()).await;
                (seconds(gone), Some(old.guard))
            })
        }
    };
    let new = cluster.next().await;
    let next = seconds(gone);
    assert!(new.node != node && new.guard.token() > token && new.guard.is_valid());
    assert!(
        !term.is_valid(),
        "two nodes lead: {event:?} {setting:?} {seed}"
    );
    let (stopped, _guard) = work.await.expect("no panic");
    let released = match event {
        Event::Crashes => model(ends),
        Event::CutOff => stopped + model(cluster.true_duration(node, setting.margin)),
        Event::Resigns => 0.0,
    };
    let seen = Seen {
        stopped,
        released,
        next,
    };
    assert!(
        seen.stopped <= seen.released && seen.released < seen.next,
        "two nodes hold the lease: {event:?} {setting:?} {seed}"
    );
    seen
}

/// Returns the documented limits in seconds of the model, for clocks with the largest allowed
/// error:
///
/// - the time until another node leads, if it is the only candidate,
/// - the time until the old leader has stopped,
/// - the shortest time without a leader after that.
fn bounds(setting: &Setting, event: Event) -> [f64; 3] {
    let timing = setting.timing();
    let slowest = 1.0 - setting.drift;
    let messages = 4 * DELAY.1;
    let lapsed = (timing.held() + setting.ttl / 10).div_f64(slowest);
    let stopped = (setting.ttl - setting.margin).div_f64(slowest);
    match event {
        Event::Crashes => [model(lapsed + messages), 0.0, 0.0],
        Event::CutOff => {
            let margin = setting.margin.div_f64(1.0 + setting.drift);
            [model(lapsed + messages), model(stopped), model(margin)]
        }
        Event::Resigns => [model(messages), 0.0, 0.0],
    }
}

/// The results of one event, one variant and one number of nodes, for each ttl.
struct Curve {
    next: Vec<[f64; 3]>,
    stopped: Vec<[f64; 3]>,
    /// The minimum, the median and the 95th percentile.
    vacant: Vec<[f64; 3]>,
    bounds: Vec<[f64; 3]>,
}

/// Returns the median, the 95th percentile and the maximum.
fn figures(mut values: Vec<f64>) -> [f64; 3] {
    values.sort_by(f64::total_cmp);
    [0.5, 0.95, 1.0].map(|share| stat::percentile(&values, share).expect("there are runs"))
}

fn curve(event: Event, (_, part, drift): Variant, nodes: u32, rows: &mut Rows) -> Curve {
    let mut curve = Curve {
        next: vec![],
        stopped: vec![],
        vacant: vec![],
        bounds: vec![],
    };
    for ttl in TTLS {
        let length = 1000 * ttl * MS;
        let setting = Setting {
            nodes,
            ttl: length,
            margin: length / part,
            drift,
        };
        let runs = sim::each(SEEDS, move |seed| failover(setting, event, seed));
        let bounds = bounds(&setting, event);
        let ttl = f64::from(ttl);
        let mut add = |measure: &str, values: Vec<f64>, bound: f64| {
            let above = values.iter().filter(|value| **value > bound).count();
            rows.measure(ttl, measure, &values);
            let figures = figures(values);
            rows.figures(ttl, measure, figures, bound, above);
            (figures, above)
        };
        let (next, above) = add("next", runs.iter().map(|run| run.next).collect(), bounds[0]);
        curve.next.push(next);
        // A single candidate stays within the limit, but there may be several.
        if event == Event::Resigns {
            assert!(
                nodes > 3 || next[0] <= bounds[0],
                "the release woke no other node: {next:?}"
            );
            assert!(
                next[0] < 0.05 * ttl,
                "the next leader waited for the end of the lease: {next:?}"
            );
        } else {
            assert!(next[1] <= bounds[0], "{above} of {SEEDS} above {bounds:?}");
            assert!(
                next[0] > 0.5 * ttl,
                "the next leader began before the lease ended: {next:?}"
            );
        }
        if event == Event::CutOff {
            let stopped = runs.iter().map(|run| run.stopped).collect();
            let (stopped, above) = add("old_stopped", stopped, bounds[1]);
            assert_eq!(above, 0, "the old leader worked beyond its margin");
            curve.stopped.push(stopped);
            let mut vacant: Vec<_> = runs.iter().map(|run| run.next - run.stopped).collect();
            rows.measure(ttl, "no_leader", &vacant);
            vacant.sort_by(f64::total_cmp);
            let [least, half, most] = [0.0, 0.5, 0.95]
                .map(|share| stat::percentile(&vacant, share).expect("there are runs"));
            assert!(
                least >= bounds[2],
                "the time without a leader is shorter than the margin: {least}"
            );
            rows.percentiles(ttl, "no_leader", half, most);
            curve.vacant.push([least, half, most]);
        }
        curve.bounds.push(bounds);
    }
    curve
}

/// The rows of one series.
struct Rows<'a> {
    table: &'a mut Table,
    series: String,
}

impl Rows<'_> {
    fn measure(&mut self, ttl: f64, measure: &str, values: &[f64]) {
        let stat = Stat::of(values.iter().copied());
        self.table
            .row(&self.series, ttl, &format!("{measure}_s"), stat);
    }

    fn percentiles(&mut self, ttl: f64, measure: &str, median: f64, p95: f64) {
        self.value(ttl, &format!("{measure}_median_s"), median);
        self.value(ttl, &format!("{measure}_p95_s"), p95);
    }

    fn figures(&mut self, ttl: f64, measure: &str, figures: [f64; 3], bound: f64, above: usize) {
        let [median, p95, _] = figures;
        self.percentiles(ttl, measure, median, p95);
        self.value(ttl, &format!("{measure}_bound_s"), bound);
        self.value(ttl, &format!("{measure}_runs_above_bound"), above as f64);
    }

    fn value(&mut self, ttl: f64, measure: &str, value: f64) {
        self.table
            .row(&self.series, ttl, measure, Stat::of([value]));
    }
}

pub fn draw(folder: &Path) -> Done {
    let mut table = Table::new("ttl_s", SEEDS);
    let mut panels = Vec::new();
    for (what, event) in EVENTS {
        let mut curves = Vec::new();
        for variant in VARIANTS {
            for nodes in [3, 5] {
                let series = format!("{what}; {nodes} nodes; {}", variant.0);
                let mut rows = Rows {
                    table: &mut table,
                    series,
                };
                curves.push(curve(event, variant, nodes, &mut rows));
            }
        }
        panels.push(panel(event, &curves));
    }
    table.write(folder, "lease")?;
    at_two_seconds(&table).write(folder, "lease, 2 s")?;
    at_any_ttl(&table).write(folder, "lease, any ttl")?;
    by_ttl(&table).write(folder, "lease, each ttl")?;
    chart::write(folder, "lease", &panels)
}

/// A title on the page, the event and the measure.
type Time = (&'static str, &'static str, &'static str);

const CRASH: Time = ("from a crash to the next leader", "crashes", "next");
const STOP: Time = ("until a cut-off leader stops", "is cut off", "old_stopped");
const VACANCY: Time = (
    "from that stop to the next leader",
    "is cut off",
    "no_leader",
);
const RESIGNATION: Time = ("from a resignation to the next leader", "resigns", "next");

const CLUSTERS: [&str; 4] = [
    "3 nodes; narrow",
    "5 nodes; narrow",
    "3 nodes; wide",
    "5 nodes; wide",
];

/// Returns one statistic of a time, such as `median_s`. `s` has the mean and the range.
fn get(table: &Table, (_, event, measure): Time, cluster: &str, ttl: u32, what: &str) -> Stat {
    let (series, measure) = (format!("{event}; {cluster}"), format!("{measure}_{what}"));
    let stat = table.get(&series, ttl.into(), &measure);
    stat.expect("there are runs")
}

fn at_two_seconds(table: &Table) -> PageTable {
    let mut page =
        PageTable::new("Time (ms), ttl of 2 s | Cluster | Median | p95 | Longest | Bound");
    for time in [CRASH, STOP, RESIGNATION] {
        for cluster in CLUSTERS {
            let millis = |what| 1000.0 * get(table, time, cluster, 2, what).high;
            let cells =
                ["median_s", "p95_s", "s", "bound_s"].map(|it| format!("{:.0}", millis(it)));
            page.row(&format!("{} | {cluster}", time.0), cells);
        }
    }
    page
}

fn at_any_ttl(table: &Table) -> PageTable {
    let mut page =
        PageTable::new("Time (ttl), any ttl | Cluster | Shortest | Median | Highest p95 | Longest");
    for time in [CRASH, VACANCY] {
        for cluster in CLUSTERS {
            let over_ttls = |what| {
                let ends = TTLS.map(|ttl| {
                    let Stat { low, high, .. } = get(table, time, cluster, ttl, what);
                    [low, high].map(|seconds| seconds / f64::from(ttl))
                });
                Stat::of(ends.concat()).expect("there are runs")
            };
            let [all, medians, p95s] = ["s", "median_s", "p95_s"].map(over_ttls);
            let cells = [
                format!("{:.2}", all.low),
                format!("{:.2} to {:.2}", medians.low, medians.high),
                format!("{:.2}", p95s.high),
                format!("{:.2}", all.high),
            ];
            page.row(&format!("{} | {cluster}", time.0), cells);
        }
    }
    page
}

fn by_ttl(table: &Table) -> PageTable {
    let ttls = TTLS.map(|ttl| format!(" | {ttl} s"));
    let mut page = PageTable::new(&format!("ttl{}", ttls.concat()));
    let late = TTLS.map(|ttl| {
        let above = CLUSTERS.map(|it| get(table, CRASH, it, ttl, "runs_above_bound").mean);
        above.iter().sum::<f64>().to_string()
    });
    let runs = SEEDS * CLUSTERS.len() as u64;
    page.row(&format!("crashes above the bound, of {runs}"), late);
    for cluster in &CLUSTERS[..2] {
        let cells = TTLS.map(|ttl| {
            let millis = |what| 1000.0 * get(table, RESIGNATION, cluster, ttl, what).high;
            format!("{:.0} ({:.0})", millis("median_s"), millis("s"))
        });
        let name = format!("resignation, {cluster}: median (longest) in ms");
        page.row(&name, cells);
    }
    page
}

const GONE: [&str; 6] = [
    "3 nodes: half of the runs",
    "3 nodes: 95 %",
    "3 nodes: all",
    "5 nodes: half of the runs",
    "5 nodes: 95 %",
    "5 nodes: all",
];
const CUT_OFF: [&str; 6] = [
    "3 nodes: until the old leader stops, half of the runs",
    "3 nodes: until the old leader stops, 95 %",
    "3 nodes: until the old leader stops, all",
    "3 nodes: then no leader, shortest",
    "3 nodes: then no leader, half of the runs",
    "3 nodes: then no leader, 95 %",
];

/// Converts values to the unit of the panel.
fn points(event: Event, values: impl Iterator<Item = f64>) -> impl Iterator<Item = (f64, f64)> {
    TTLS.into_iter().zip(values).map(move |(ttl, value)| {
        let ttl = f64::from(ttl);
        match event {
            Event::Resigns => (ttl, 1000.0 * value),
            Event::Crashes | Event::CutOff => (ttl, value / ttl),
        }
    })
}

fn lines(event: Event, names: [&'static str; 6], of: &[&[[f64; 3]]; 2]) -> Vec<Series> {
    let each = names.into_iter().zip(0..);
    each.map(|(name, number)| {
        let values = of[number / 3].iter().map(|figures| figures[number % 3]);
        let points = points(event, values).map(|(x, y)| (x, Stat::of([y])));
        Series::new(name, points)
    })
    .collect()
}

/// Shows only the first variant, so that the lines can be distinguished.
fn panel(event: Event, curves: &[Curve]) -> Panel {
    let (x, in_ttl) = ("time to live of the lease (s)", "time (in times to live)");
    let (title, y, y_range) = match event {
        Event::Crashes => ("The leader crashes, until another leads", in_ttl, 0.5..5.0),
        Event::CutOff => ("The leader is cut off from the others", in_ttl, 0.05..2.0),
        Event::Resigns => (
            "The leader resigns",
            "time until another leads (ms)",
            2.0..5000.0,
        ),
    };
    let [three, five, ..] = curves else {
        return Panel::default();
    };
    let mut series = match event {
        Event::CutOff => lines(event, CUT_OFF, &[&three.stopped[..], &three.vacant]),
        _ => lines(event, GONE, &[&three.next[..], &five.next]),
    };
    let bound = |which: usize| {
        let bounds = three.bounds.iter().map(move |bounds| bounds[which]);
        points(event, bounds).collect::<Vec<_>>()
    };
    let documented: &[_] = match event {
        Event::CutOff => &[
            ("documented: the old leader has stopped", 1),
            ("documented: the margin", 2),
        ],
        _ => &[("documented for a single candidate", 0)],
    };
    for (name, which) in documented {
        series.push(Series::bound(name, bound(*which)));
    }
    Panel {
        title,
        x,
        y,
        y_range,
        logarithmic: true,
        x_logarithmic: true,
        dots: true,
        series,
        ..Panel::default()
    }
}
