//! What the layers cost in a real server and a real client.
//!
//! `cargo run --release` measures for a few minutes, and writes the tables into
//! `docs/benchmarks.md`. With `--show` it only prints them, without instructions. With `--profile
//! client 1`, a profiler can collect the second row of the client's table.

mod clients;
mod instructions;
mod lane;
mod page;
#[path = "../../instructions/recorder.rs"]
mod recorder;
mod rounds;
mod subjects;

use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    allow_sockets();
    recorder::install(0_u8);
    let (writes, seconds) = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["--profile", side, row] => {
            let (subjects, meters) = match side {
                "server" => (subjects::servers(), [lane::profiled, lane::unmeasured]),
                _ => (subjects::clients(), [lane::unmeasured, lane::profiled]),
            };
            let row: usize = row.parse().expect("the number of a row");
            return rounds::profile(&subjects[row], meters);
        }
        [] => (true, 90.0),
        ["--show"] => (false, 90.0),
        ["--show", seconds] => (false, seconds.parse().expect("a number of seconds")),
        _ => panic!("usage: cargo run --release [-- --show [seconds]]"),
    };
    let each = Duration::from_secs_f64(seconds / 4.0);
    let mut servers = page::measure(&subjects::servers(), each);
    let mut clients = page::measure(&subjects::clients(), each);
    if writes {
        page::add_instructions(&mut servers, "server");
        page::add_instructions(&mut clients, "client");
    }
    let text = page::tables(&servers, &clients);
    println!("{text}");
    if writes {
        page::write(&text);
    }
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
