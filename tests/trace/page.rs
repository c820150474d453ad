//! Runs `first_page.rs`, a copy of the first program of `docs/tracing.md`.

use std::env;
use std::process::Command;

include!("first_page.rs");

/// Set in the child process that runs the program, which installs a global subscriber.
const IS_CHILD: &str = "MAINSTAY_TRACING_PAGE";

#[test]
fn page_has_the_tested_code() {
    assert!(include_str!("../../docs/tracing.md").contains(include_str!("first_page.rs")));
}

#[test]
fn two_services_log_one_trace_id() {
    if env::var_os(IS_CHILD).is_some() {
        return main().unwrap();
    }
    let output = Command::new(env::current_exe().unwrap())
        .args(["two_services_log_one_trace_id", "--nocapture"])
        .envs([(IS_CHILD, "1"), ("NO_COLOR", "1")])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");

    let log = String::from_utf8(output.stdout).unwrap();
    let (_, rest) = log.split_once(" id=\"").expect(&log);
    let field = format!(" id=\"{}\"", &rest[..32]);
    let lines = log.lines().filter(|line| line.contains(" INFO "));
    let has_id: Vec<_> = lines.map(|line| line.ends_with(&field)).collect();
    assert_eq!(has_id, [true; 2], "{log}");
}
