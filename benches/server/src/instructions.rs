//! Counts the instructions of a request, by running this program under valgrind.

use std::env;
use std::process::Command;

use crate::rounds::PROFILED;

/// Makes the C library copy memory in the same way on all processors, as in `.ci/counts.py`.
const TUNABLES: &str = "glibc.cpu.hwcaps=-AVX2,-AVX,-AVX_Fast_Unaligned_Load,-ERMS,-FSRM";

/// Returns `None` if valgrind is not installed.
pub fn count(side: &str, row: usize) -> Option<f64> {
    let output = Command::new("valgrind")
        .env("GLIBC_TUNABLES", TUNABLES)
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .args(["--collect-atstart=no", "--toggle-collect=*::profiled"])
        .arg(env::current_exe().expect("this program has a path"))
        .args(["--profile", side, &row.to_string()])
        .output()
        .ok()?;
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{log}");
    let line = log.lines().find_map(|line| line.split_once("Collected : "));
    let total: Option<f64> = line.and_then(|(_, total)| total.parse().ok());
    Some(total.expect("valgrind prints its count") / f64::from(PROFILED))
}
