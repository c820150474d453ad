//! Counts the instructions of a request, by running this program under valgrind.

use std::process::Command;
use std::{env, fs};

use crate::rounds::{WINDOW, WINDOWS, percentile};
use crate::tables::Table;

/// Makes the C library copy memory in the same way on all processors, as in `.ci/counts.py`.
const TUNABLES: &str = "glibc.cpu.hwcaps=-AVX2,-AVX,-AVX_Fast_Unaligned_Load,-ERMS,-FSRM";

/// The counts of one request.
pub struct Count {
    pub instructions: f64,
    pub locked: f64,
    pub allocations: f64,
}

/// Returns the counts by row, then by load.
pub fn count(table: &Table) -> Vec<Vec<Count>> {
    let loads = 0..table.loads.len();
    let row = |row| loads.clone().map(|load| one(table, row, load)).collect();
    (0..(table.subjects)().len()).map(row).collect()
}

fn one(table: &Table, row: usize, load: usize) -> Count {
    let program = env::current_exe().expect("this program has a path");
    let file = program.with_file_name(format!("callgrind.{}.{row}.{load}", table.name));
    let output = Command::new("valgrind")
        .env("GLIBC_TUNABLES", TUNABLES)
        .args([
            "--tool=callgrind",
            "--collect-bus=yes",
            "--compress-strings=no",
        ])
        .args(["--collect-atstart=no", "--toggle-collect=*::lane::profiled"])
        .args([
            "--dump-after=mainstay_server::rounds::window",
            "--combine-dumps=yes",
        ])
        .arg(format!("--callgrind-out-file={}", file.display()))
        .arg(program)
        .args(["profile", table.name, &row.to_string(), &load.to_string()])
        .output()
        .expect("valgrind is installed");
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{log}");
    let profile = fs::read_to_string(file).expect("valgrind has written it");
    // The median of the windows, because a layer that the machine holds up registers its metrics.
    let windows: Vec<_> = profile
        .split("\ntotals: ")
        .map(sums)
        .take(WINDOWS)
        .collect();
    let median = |event: usize| {
        percentile(windows.iter().map(|sums| sums[event]).collect(), 50) / f64::from(WINDOW)
    };
    let allocations = String::from_utf8_lossy(&output.stdout);
    Count {
        instructions: median(0),
        locked: median(1),
        allocations: allocations.trim().parse().expect("it prints a number"),
    }
}

/// Returns the instructions and the locked operations of a window. The allocator's locked
/// operations are left out, because they depend on the layout of the heap.
fn sums(window: &str) -> [f64; 2] {
    let (mut instructions, mut locked) = (0.0, 0.0);
    let (mut is_allocator, mut previous) = (false, "");
    for line in window.lines().skip_while(|line| !line.starts_with("fn=")) {
        if let Some(function) = line.strip_prefix("fn=") {
            is_allocator = function.contains("malloc") || function.starts_with("_int_");
        }
        // A line of costs has a position and its events. After `calls=`, they are the callee's.
        let is_cost =
            line.starts_with(|first: char| first.is_ascii_digit() || "+-*".contains(first));
        if is_cost && !previous.starts_with("calls=") {
            let mut events = line
                .split(' ')
                .skip(1)
                .map(|count| count.parse().unwrap_or(0.0));
            instructions += events.next().unwrap_or(0.0);
            locked += events.next().filter(|_| !is_allocator).unwrap_or(0.0);
        }
        previous = line;
    }
    [instructions, locked]
}
