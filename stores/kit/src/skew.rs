//! Processes with a wrong wall clock.

use std::process::Command;

use crate::program;

/// Runs the ignored test `test` of this binary twice in a process of its own: with a wall clock
/// that is an hour fast, and with one that is an hour slow. The process gets the server's address
/// as `ADDRESS`.
pub fn with_wrong_clocks(test: &str, address: std::net::SocketAddr) {
    let faketime = program("faketime", &[]);
    let binary = std::env::current_exe().expect("the path of this test");
    for offset in ["+1h", "-1h"] {
        let output = Command::new(&faketime)
            .args(["-f", offset])
            .arg(&binary)
            .args([test, "--exact", "--ignored", "--nocapture"])
            .env("ADDRESS", address.to_string())
            // Only the wall clock can be set.
            .env("DONT_FAKE_MONOTONIC", "1")
            .output()
            .expect("this test can be started again");
        let printed = String::from_utf8_lossy(&output.stdout);
        let has_passed = output.status.success() && printed.contains("1 passed");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(has_passed, "clock off by {offset}: {printed}\n{errors}");
    }
}
