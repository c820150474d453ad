//! Compares the recommended stack with a client that has only a timeout.
//!
//! | Variable | Effect |
//! |---|---|
//! | `MAINSTAY_TRAFFIC=hangs` | runs named scenarios whose names contain `hangs`; all, if empty |
//! | `MAINSTAY_SITUATIONS=300` | runs this many generated scenarios |
//! | `MAINSTAY_SEED=7` | runs only the generated scenario of this seed |
//! | `MAINSTAY_THOROUGH=1` | runs all combinations, and 2000 generated scenarios |
//!
//! `-- --nocapture` prints the results.

mod entries;
mod fallback;
mod fixed_order;
mod generated;
mod generated_scenarios;
mod kinds;
mod lab;
mod limits;
mod optional;
mod outages;
mod routes;

use std::fmt::Write as _;

use test_support::short_or;

use lab::stacks::{self, Stack};
use lab::{Report, Scenario};

/// Limits for the recommended stack, compared with the timeout: percentage points of success rate,
/// a factor of load, and seconds until recovery.
const FEWER_SUCCESSES: f64 = 1.0;
const MORE_LOAD: f64 = 1.2;
const LATER_RECOVERY: u32 = 3;

/// Returns the retries that the clients' budgets allow if there are few calls: two a second, and a
/// reserve of a hundred.
fn budget_floor(scenario: &Scenario) -> f64 {
    let callers = scenario.callers;
    f64::from(callers.clients) * (2.0 * f64::from(callers.seconds) + 100.0)
}

/// Returns the rules that the recommended stack breaks in one scenario.
fn broken_rules(scenario: &Scenario, bare: &Report, ours: &Report) -> Vec<&'static str> {
    let mut broken = Vec::new();
    if ours.answered() < bare.answered() - FEWER_SUCCESSES {
        broken.push("fewer answers");
    }
    if f64::from(ours.requests) > MORE_LOAD * f64::from(bare.requests) + budget_floor(scenario) {
        broken.push("more load");
    }
    if ours.recovery() > bare.recovery().map(|seconds| seconds + LATER_RECOVERY) {
        broken.push("later recovery");
    }
    broken
}

/// Formats the reports: one line for each scenario, and a value of each stack for each measure.
fn table(scenarios: &[Scenario], runs: &[Vec<Report>]) -> String {
    let mut table = format!(
        "{:62}| answered, % | p50, ms | p99, ms | load | recovery, s\n",
        "situation"
    );
    for (scenario, reports) in scenarios.iter().zip(runs) {
        let cells = |cell: &dyn Fn(&Report) -> String| {
            let cells: Vec<_> = reports.iter().map(cell).collect();
            cells.join(" ")
        };
        let latency =
            |percent| cells(&|report| format!("{:4}", report.latency(percent).as_millis()));
        let recovery = |report: &Report| report.recovery().map_or(String::new(), |s| s.to_string());
        let _ = writeln!(
            table,
            "{:62}| {} | {} | {} | {} | {}",
            scenario.name,
            cells(&|report| format!("{:5.1}", report.answered())),
            latency(50),
            latency(99),
            cells(&|report| format!("{:.2}", report.load())),
            cells(&recovery),
        );
    }
    table
}

/// Returns a filter for one named scenario in `step`. The short form has one in `short` of those.
fn one_in(step: usize, offset: usize, short: usize) -> impl Fn(usize) -> bool {
    let step = short_or(step * short, step);
    move |number| number % step == offset % step
}

/// Compares the first stack with each of the others, in the scenarios that `picks` selects by their
/// number.
fn compare(stacks: &[Stack], picks: impl Fn(usize) -> bool) {
    compare_by(stacks, picks, |_| true);
}

/// Returns the scenarios that `picks` selects by their number, unless the environment names some.
/// The short form has every tenth of them.
fn named(picks: impl Fn(usize) -> bool) -> Vec<Scenario> {
    let all = lab::all().into_iter();
    if let Ok(only) = std::env::var("MAINSTAY_TRAFFIC") {
        return all.filter(|each| each.name.contains(&only)).collect();
    }
    all.enumerate()
        .filter_map(|(number, scenario)| picks(number).then_some(scenario))
        .step_by(short_or(10, 1))
        .collect()
}

fn compare_by(stacks: &[Stack], picks: impl Fn(usize) -> bool, applies: fn(&&str) -> bool) {
    let scenarios = named(picks);
    let runs = lab::run_all(&scenarios, stacks);
    let mut table = table(&scenarios, &runs);
    let mut faults = 0;
    for (scenario, reports) in scenarios.iter().zip(&runs) {
        for (stack, ours) in reports.iter().enumerate().skip(1) {
            for rule in broken_rules(scenario, &reports[0], ours)
                .into_iter()
                .filter(applies)
            {
                faults += 1;
                writeln!(table, "{}, stack {stack}: {rule}", scenario.name).unwrap();
            }
        }
    }
    println!("{table}");
    assert_eq!(faults, 0, "\n{table}");
}

#[test]
fn recommended_stack_is_never_worse_than_a_timeout() {
    assert!(lab::all().len() >= 40);
    compare(&[stacks::BARE, stacks::RECOMMENDED], one_in(1, 1, 2));
}

#[test]
fn interactive_preset_is_never_worse_than_a_timeout() {
    compare(&stacks::INTERACTIVE, one_in(3, 24, 9));
}

#[test]
fn critical_preset_is_never_worse_than_a_timeout() {
    compare(&stacks::CRITICAL, one_in(3, 22, 9));
}

/// This preset spends load and time for a higher success rate.
#[test]
fn batch_preset_never_has_fewer_successes_than_a_timeout() {
    compare_by(&stacks::BATCH, one_in(3, 23, 9), |rule| {
        *rule == "fewer answers"
    });
}

#[test]
fn shedding_serves_critical_calls_at_twice_the_capacity() {
    let seconds = short_or(4, 60);
    let scenarios = lab::at_a_limit().map(|each| each.seconds(seconds));
    let runs = lab::run_all(&scenarios, &stacks::SHEDDING);
    let table = table(&scenarios, &runs);
    println!("{table}");
    let [[_, overloaded], [without, healthy]] = [&runs[0][..], &runs[1][..]] else {
        unreachable!("two stacks ran")
    };
    assert!(overloaded.answered() >= 99.0, "\n{table}");
    assert!(
        healthy.answered() >= without.answered() - FEWER_SUCCESSES,
        "\n{table}"
    );
}

#[test]
fn rate_limited_service_is_never_worse_than_without_the_limit() {
    compare(
        &[stacks::RECOMMENDED, stacks::RATE_LIMITED],
        one_in(4, 17, 7),
    );
}

#[test]
fn same_traffic_gives_the_same_report() {
    let scenarios = lab::all();
    let scenario = scenarios
        .iter()
        .find(|each| each.name.starts_with("sheds 20 %"))
        .unwrap();
    let run = || lab::run(scenario, stacks::RECOMMENDED);
    assert_eq!(run(), run());
}
