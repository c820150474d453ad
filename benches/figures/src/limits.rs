//! The effects of the optional layers, and the rule of the adaptive limit beside two others.

#[allow(dead_code, reason = "the crate uses the rest")]
#[path = "../../../src/bulkhead/gradient.rs"]
mod gradient;
#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../../../tests/traffic/limits/model.rs"]
mod model;
#[path = "../../../tests/traffic/limits/rules.rs"]
mod rules;

use std::path::Path;
use std::time::Duration;

use mainstay::Rng;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::deadline::{DeadlineClientConfig, DeadlineClientLayer};
use mainstay::hedge::HedgeConfig;
use mainstay::stack::PartConfig;
use mainstay::throttle::ThrottleConfig;
use tower::{Layer as _, ServiceExt as _};

use crate::lab::stacks::{LIMIT, RECOMMENDED, SHEDDING, Stack};
use crate::lab::{self, Remote, Reply, Report, Scenario, ms};
use crate::page::PageTable;
use crate::sim::Done;
use crate::stat::Stat;
use model::Model;
use rules::{Clients, Failsafe, Gradient2, Ours, Rule};

const HEDGE: Stack = Stack {
    client: |remote, rng| client(remote, rng, HedgeConfig::default().into()),
    ..RECOMMENDED
};
const THROTTLE: Stack = Stack {
    client: |remote, rng| client(remote, rng, ThrottleConfig::default().into()),
    ..RECOMMENDED
};
const ADAPTIVE: Stack = Stack {
    client: |remote, rng| client(remote, rng, BulkheadConfig::default().adaptive(true).into()),
    ..RECOMMENDED
};

/// The seeds for several adaptive limits, whose result depends much on chance.
const SEEDS: u32 = 12;

/// Builds the recommended client, and turns on one optional layer.
fn client(remote: Remote, rng: Rng, layer: PartConfig) -> Remote {
    let stack = mainstay::stack::Stack::client("peer")
        .timeout(LIMIT)
        .hedge(HedgeConfig::default().enabled(false))
        .throttle(ThrottleConfig::default().enabled(false))
        .map_retry(|retry| retry.rng(rng.clone()))
        .map_breaker(|breaker| breaker.rng(rng.clone()))
        .without_body_timeout()
        .own_error()
        .build()
        .expect("the defaults are valid");
    let handle = stack.handle();
    handle.reconfigure([layer]).expect("the defaults are valid");
    let deadline = DeadlineClientLayer::new("peer", DeadlineClientConfig::default());
    let transport = deadline.expect("the defaults are valid").layer(remote);
    stack.service(transport).boxed_clone()
}

fn millis(time: Duration) -> f64 {
    1000.0 * time.as_secs_f64()
}

/// A name, and the value in a report.
type Measure = (&'static str, fn(&Report) -> String);

const P99: Measure = ("p99 (ms)", |it| format!("{:.0}", millis(it.latency(99))));
const LOAD: Measure = ("requests for each call", |it| format!("{:.2}", it.load()));
const SUCCESSES: Measure = ("successes (%)", |it| format!("{:.0}", it.answered()));
const RECOVERY: Measure = ("recovery (s)", |it| {
    it.recovery().expect("the overload ends").to_string()
});

/// Adds a row for each measure of a scenario, without and with a layer.
fn compare(
    table: &mut PageTable,
    layer: &str,
    scenario: Scenario,
    stacks: [Stack; 2],
    measures: &[Measure],
) {
    let [without, with] = stacks.map(|stack| lab::run(&scenario, stack));
    let mut name = format!("{layer} | {}", scenario.name);
    for (measure, of) in measures {
        table.row(&name, [(*measure).to_owned(), of(&without), of(&with)]);
        name = "|".to_owned();
    }
}

/// A service with a capacity of 200 calls a second.
fn ten_workers(name: &'static str, clients: u32, rate: f64) -> Scenario {
    Scenario::new(name, clients, rate)
        .workers(10)
        .service(|_| Reply::ok().takes(ms(50)))
}

fn adaptive_limit(table: &mut PageTable) {
    let (layer, stacks) = ("adaptive limit", [RECOMMENDED, ADAPTIVE]);
    let healthy = ten_workers("half the capacity", 1, 100.0);
    compare(table, layer, healthy, stacks, &[P99]);
    let overloaded = ten_workers("twice the capacity", 1, 400.0);
    compare(table, layer, overloaded, stacks, &[P99, SUCCESSES]);

    let name = "twice the capacity, from four clients with a limit each";
    let shared = ten_workers(name, 4, 400.0).seconds(180);
    let p99 = |scenario: &Scenario, stack| millis(lab::run(scenario, stack).latency(99));
    let seeded: Vec<_> = (0..SEEDS).map(|seed| Scenario { seed, ..shared }).collect();
    let with = Stat::of(lab::in_parallel(&seeded, |each| p99(each, ADAPTIVE)));
    let cells = [
        P99.0.to_owned(),
        format!("{:.0}", p99(&shared, RECOMMENDED)),
        format!("{:.0} with {SEEDS} seeds", with.expect("there are runs")),
    ];
    table.row(&format!("{layer} | {name}"), cells);
}

fn layers() -> PageTable {
    let mut table = PageTable::new("Layer | Scenario | Measure | Without | With");

    let name = "5 % of the requests take 200 ms on average, the others 10 ms";
    let tail = Scenario::new(name, 1, 200.0)
        .service(|request| Reply::ok().takes(ms(if request.sample < 0.05 { 200 } else { 10 })));
    compare(
        &mut table,
        "hedge",
        tail,
        [RECOMMENDED, HEDGE],
        &[P99, LOAD],
    );

    adaptive_limit(&mut table);

    let [mut critical, _] = lab::at_a_limit();
    critical.name = "twice the capacity; a tenth of the calls is critical, and only these count";
    compare(&mut table, "priorities", critical, SHEDDING, &[SUCCESSES]);

    let stacks = [RECOMMENDED, THROTTLE];
    let flood = Scenario::new("five times the capacity; the excess gets a 503", 4, 200.0);
    let flood = flood.service(|request| match request.in_second {
        ..40 => Reply::ok(),
        _ => Reply::status(503).takes(ms(1)),
    });
    compare(&mut table, "throttle", flood, stacks, &[LOAD, SUCCESSES]);

    let name = "a service rejects 85 % at any load, for the first 60 of 90 s";
    let long = Scenario::new(name, 4, 80.0).seconds(90).outage_ends(60);
    let long = long.service(|request| match (request.at, request.sample) {
        (..60.0, ..0.85) => Reply::status(503),
        _ => Reply::ok(),
    });
    compare(&mut table, "throttle", long, stacks, &[SUCCESSES, RECOVERY]);
    table
}

/// Ten workers need 10 ms for a call, so their capacity is 1000 calls a second.
fn rules() -> PageTable {
    let model = |rate| Model {
        workers: 10,
        takes: |_| ms(10),
        rate,
    };
    let models = [
        model(|_| 500.0),
        model(|_| 2000.0),
        model(|second| if second < 60 { 500.0 } else { 2000.0 }),
    ];
    type NewRule = fn() -> Box<dyn Rule>;
    let rules: [(_, NewRule); 3] = [
        ("mainstay", || Box::new(Ours::new())),
        ("Gradient2 of Netflix", || Box::new(Gradient2::new())),
        ("failsafe-go", || Box::new(Failsafe::new())),
    ];
    let mut table = PageTable::new(
        "Rule | Half the capacity | Twice the capacity | Twice the capacity, after a healthy minute",
    );
    for (name, rule) in rules {
        let runs = models.map(|model| model.run(&mut *rule(), 240, 300));
        let cells = runs.map(|run| {
            let p99 = millis(run.latency(99));
            format!("{p99:.0} ms ({:.0})", run.goodput())
        });
        table.row(name, cells);
    }
    table
}

fn clients() -> PageTable {
    let shared = Model {
        workers: 100,
        takes: |_| ms(50),
        rate: |second| if second < 60 { 1000.0 } else { 4000.0 },
    };
    let healthy = shared.run(&mut Ours::new(), 10, 60).latency(99);
    let cells = [2, 4, 16].map(|clients| {
        let p99 = shared.run(&mut Clients::new(clients), 540, 600).latency(99);
        format!("{:.1}", p99.div_duration_f64(healthy))
    });
    let mut table = PageTable::new("Clients | 2 | 4 | 16");
    table.row("p99 in the tenth minute, divided by the healthy p99", cells);
    table
}

pub fn draw(folder: &Path) -> Done {
    layers().write(folder, "limits, layers")?;
    rules().write(folder, "limits, rules")?;
    clients().write(folder, "limits, clients")
}
