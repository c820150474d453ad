//! Draws the simulated figures and tables of `docs/measurements`, in virtual time and with fixed
//! seeds. `.ci/run figures` fails if a committed one differs.
//!
//! ```text
//! cargo run --release -- jitter            # one figure
//! cargo run --release -- all               # all figures
//! cargo run --release -- all /some/folder  # writes into a copy of docs/measurements
//! ```

mod amplification;
#[allow(dead_code, unused_imports, reason = "the tests use the rest")]
#[path = "../../../tests/balance/lab.rs"]
mod balance_lab;
mod balancing;
mod breakers;
mod cascade;
mod chart;
mod circuit;
mod cluster;
mod duplicates;
#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../../../tests/traffic/generated/mod.rs"]
mod generated;
mod http_peers;
mod isolation;
mod jitter;
#[allow(dead_code, unused_imports, reason = "the tests use the rest")]
#[path = "../../../tests/traffic/lab/mod.rs"]
mod lab;
mod lease;
mod limits;
mod metastable;
mod outage;
mod page;
mod peers;
mod recovery;
#[path = "../../../tests/balance/scenario.rs"]
mod scenario;
mod sim;
mod stat;
mod table;
mod traffic;
mod virtual_clock;

use std::path::{Path, PathBuf};

type Figure = (&'static str, fn(&Path) -> sim::Done);

const FIGURES: [Figure; 15] = [
    ("jitter", jitter::draw),
    ("amplification", amplification::draw),
    ("breaker", circuit::draw),
    ("breakers", breakers::draw),
    ("cascade", cascade::draw),
    ("isolation", isolation::draw),
    ("duplicates", duplicates::draw),
    ("metastable", metastable::draw),
    ("recovery", recovery::draw),
    ("lease", lease::draw),
    ("traffic", traffic::draw),
    ("generated", traffic::draw_generated),
    ("optional", traffic::draw_optional),
    ("limits", limits::draw),
    ("balancing", balancing::draw),
];

fn main() -> sim::Done {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next().unwrap_or_default();
    let pages = arguments.next().map_or_else(
        || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/measurements"),
        PathBuf::from,
    );
    let folder = pages.join("figures");
    std::fs::create_dir_all(&folder)?;
    let chosen: Vec<_> = FIGURES
        .iter()
        .filter(|(figure, _)| name == "all" || name == *figure)
        .collect();
    if chosen.is_empty() {
        let names: Vec<_> = FIGURES.iter().map(|(figure, _)| *figure).collect();
        return Err(format!("unknown figure; choose one of: all, {}", names.join(", ")).into());
    }
    for (figure, draw) in chosen {
        draw(&folder)?;
        println!("{figure}: drawn into {}", pages.display());
    }
    Ok(())
}
