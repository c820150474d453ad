//! Measures this crate and others with the same work, in one program.
//!
//! A new process runs each case in each round. The rounds of all cases alternate, so that other
//! load on the machine affects all of them. The results of every batch of calls are checked.
//!
//! ```text
//! cargo run --release -- all            # checks, times, counts, builds, and the page
//! cargo run --release -- check          # checks that each service does its job
//! cargo run --release -- table --rounds 3 --only timeout
//! ```

#![allow(
    clippy::disallowed_methods,
    reason = "a measurement reads the machine's own clock"
)]

mod alloc;
mod builds;
mod cases;
mod check;
mod counts;
mod driver;
mod grow;
mod measure;
mod memory;
mod ours;
mod page;
mod peers;
mod recorder;
mod subject;
mod trace;

use std::process::ExitCode;

const HELP: &str = "\
cargo run --release -- COMMAND

  all [--rounds N]                     runs every command below except `list`
  check                                checks that each service does its job
  table [--rounds N] [--only TEXT]     measures times, and writes the page
  counts [--only TEXT]                 counts instructions, locked operations and clock reads, with valgrind
  builds                               measures clean builds: their crates and seconds
  page                                 writes docs/measurements/calls.md
  list                                 lists the cases
";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let after = |flag: &str| {
        let at = args.iter().position(|arg| arg == flag)?;
        args.get(at + 1).cloned()
    };
    let only = after("--only").unwrap_or_default();
    let rounds = after("--rounds").map_or(5, |text| text.parse().expect("--rounds takes a number"));
    match args.first().map(String::as_str) {
        Some("all") => {
            check::run();
            driver::times(rounds, "");
            counts::run("");
            builds::run();
            page::write();
        }
        Some("check") => check::run(),
        Some("table") => {
            driver::times(rounds, &only);
            page::write();
        }
        Some("counts") => {
            counts::run(&only);
            page::write();
        }
        Some("builds") => {
            builds::run();
            page::write();
        }
        Some("page") => page::write(),
        Some("list") => cases::all()
            .iter()
            .for_each(|case| println!("{}", case.name())),
        // The driver starts processes with these commands.
        Some("one") => println!("{}", measure::one(&args[1])),
        Some("calls") => measure::calls(&args[1], args[2].parse().expect("a number of calls")),
        Some("memory") => memory::print(),
        _ => {
            print!("{HELP}");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}
