//! The time that single layers add to a call, beside that of other crates.

mod cases;
mod columns;
#[path = "../../server/src/counter.rs"]
mod counter;
#[path = "../../server/src/publish.rs"]
mod publish;
#[path = "../../cases/rounds.rs"]
mod rounds;

use std::process::ExitCode;

use metrics_exporter_prometheus::PrometheusBuilder;

use crate::columns::{Column, ROWS};
use crate::rounds::{CALLS, ROUNDS, Subject, measure_in_turns};

const HELP: &str = "\
cargo run --profile plain [-- --write]

Prints the nanoseconds that each layer adds to a call. `--write` also puts the table into the docs.
";

/// Read by `counter.rs`.
const HAS_METRICS: bool = true;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let writes = arguments == ["--write"];
    if !writes && !arguments.is_empty() {
        eprint!("{HELP}");
        return ExitCode::FAILURE;
    }
    let runtime = cases::runtime();
    let _entered = runtime.enter();
    let mut bare = Subject::new(cases::AnswerLater);
    let mut columns = vec![
        ("**mainstay**", columns::mainstay()),
        ("seatbelt", columns::seatbelt(false)),
        ("tower-resilience", columns::tower_resilience()),
        ("tower", columns::tower()),
    ];
    // A layer keeps the recorder that it was built with, so the columns above have none.
    let recorder = PrometheusBuilder::new().install_recorder();
    recorder.expect("no recorder is installed yet");
    columns.push(("**mainstay with a recorder**", columns::mainstay()));
    columns.push(("seatbelt with a recorder", columns::seatbelt(true)));

    let cells = columns.iter_mut().flat_map(|(_, column)| column).flatten();
    measure_in_turns([&mut bare].into_iter().chain(cells));
    publish::table("benches/peers", &markdown(&columns, &bare), writes);
    println!("The median of {ROUNDS} rounds of {CALLS} calls, on one thread.");
    ExitCode::SUCCESS
}

fn markdown(columns: &[(&str, Column)], bare: &Subject) -> String {
    let titles: Vec<_> = columns.iter().map(|(title, _)| *title).collect();
    let rule = "--:|".repeat(titles.len());
    let mut text = format!("| Nanoseconds | {} |\n|---|{rule}\n", titles.join(" | "));
    for (row, name) in ROWS.iter().enumerate() {
        let cell = |(_, column): &(_, Column)| match &column[row] {
            Some(subject) => format!("{:+.0}", subject.added_to(bare)),
            None => "-".to_owned(),
        };
        let cells: Vec<_> = columns.iter().map(cell).collect();
        text += &format!("| {name} | {} |\n", cells.join(" | "));
    }
    text
}
