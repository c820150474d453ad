//! The cost of the layers in a real server and a real client, beside that of other crates.

mod alloc;
mod builds;
mod clients;
mod counter;
mod instructions;
mod lane;
mod memory;
mod page;
mod peers;
mod programs;
mod publish;
mod recorders;
mod rounds;
mod servers;
mod tables;
mod ways;

use std::process::ExitCode;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::recorders::Recorders;
use crate::tables::{TABLES, Table};

const HELP: &str = "\
cargo run --release -- COMMAND

  times [TABLE]...         measures processor time, for 40 s each table
  counts [TABLE]...        counts instructions, locked operations and allocations, with valgrind
  memory                   counts the bytes of the layers, of a call in flight and of a key
  builds                   counts the crates of a build, with several sets of features
  places                   measures the build time of each further place that calls `run`
  profile TABLE ROW LOAD   sends requests for a profiler; rows and loads are numbered from 0

The tables are client, server, client-layers, server-layers, reqwest, local, balance, function,
keyed, route, tonic-server and tonic-client. Default: all.
A table that docs/measurements/server.md has is replaced there. With `--show` it is only printed.
";

/// Whether all crates are built with metrics.
const HAS_METRICS: bool = cfg!(feature = "metrics");

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let writes = !arguments.iter().any(|argument| argument == "--show");
    let words = arguments.iter().map(String::as_str);
    let words: Vec<_> = words.filter(|word| *word != "--show").collect();
    allow_sockets();
    if run(&words, writes).is_none() {
        eprint!("{HELP}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// Returns `None` if the arguments are wrong.
fn run(words: &[&str], writes: bool) -> Option<()> {
    match words {
        ["times", names @ ..] => {
            let recorders = Recorders::install();
            for table in tables(names)? {
                let each = Duration::from_secs(20);
                let times =
                    |threads| rounds::times(table, threads, each, &|| recorders.run_upkeep());
                let text = page::times(table, &[times(1), times(2)]);
                page::publish(&format!("times {}", table.name), &text, writes);
            }
        }
        ["counts", names @ ..] => {
            for table in tables(names)? {
                let text = page::counts(table, &instructions::count(table));
                page::publish(&format!("counts {}", table.name), &text, writes);
            }
        }
        ["memory"] => page::publish("memory", &memory::tables(), writes),
        ["builds"] => page::publish("builds", &builds::table(), writes),
        ["places"] => page::publish("places", &builds::places(), writes),
        ["profile", name, row, load] => {
            Recorders::install();
            let table = Table::named(name)?;
            let subjects = (table.subjects)();
            let subject = subjects.get(row.parse::<usize>().ok()?)?;
            let load = table.loads.get(load.parse::<usize>().ok()?)?;
            println!("{}", rounds::profile(table, subject, load));
        }
        _ => return None,
    }
    Some(())
}

fn tables(names: &[&str]) -> Option<Vec<&'static Table>> {
    if names.is_empty() {
        return Some(TABLES.iter().collect());
    }
    names.iter().map(|name| Table::named(name)).collect()
}

/// Allows as many open files as this user may have, for some thousand sockets.
fn allow_sockets() {
    let limit = getrlimit(Resource::Nofile);
    let most = Rlimit {
        current: limit.maximum,
        ..limit
    };
    setrlimit(Resource::Nofile, most).expect("a user may raise the soft limit");
}
