//! The short examples print the output that their first comment shows.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;
use tokio::process::Command;
use tokio::time::timeout;

#[path = "support/cargo.rs"]
mod cargo;

const SHORT: [&str; 8] = [
    "timeout",
    "retry",
    "breaker",
    "bulkhead",
    "idempotency",
    "trace",
    "six_layers",
    "quorum",
];

/// Returns the program of each short example. A plain `cargo test` has already built them with this
/// profile, but `cargo test --test examples` has not.
fn programs() -> BTreeMap<String, PathBuf> {
    let mut arguments = vec!["build", "--profile=test"];
    arguments.extend(SHORT.into_iter().flat_map(|name| ["--example", name]));
    let program = |message: &Value| {
        let name = message["target"]["name"].as_str()?;
        Some((name.to_owned(), message["executable"].as_str()?.into()))
    };
    cargo::messages(&arguments)
        .iter()
        .filter_map(program)
        .collect()
}

fn documented_output(name: &str) -> Vec<String> {
    let source = fs::read_to_string(format!("examples/{name}.rs")).unwrap();
    let block = source.split("```").nth(1).unwrap();
    let lines = block
        .lines()
        .filter_map(|line| line.trim_end().strip_prefix("//! "));
    lines.map(str::to_owned).collect()
}

/// Replaces each new span id with `<random>`. A repeated id stays, and fails the comparison.
fn without_span_ids(output: &str) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let lines = output.lines().map(|line| match line.split_once(" span ") {
        Some((start, id)) if id.len() == 16 && seen.insert(id) => format!("{start} span <random>"),
        _ => line.to_owned(),
    });
    lines.collect()
}

#[tokio::test]
async fn short_examples_print_their_documented_output() {
    let programs = programs();
    for name in SHORT {
        let run = Command::new(&programs[name]).kill_on_drop(true).output();
        let Ok(output) = timeout(Duration::from_secs(120), run).await else {
            panic!("the example {name} hangs");
        };
        let output = output.unwrap();
        assert!(output.status.success(), "{name}: {output:?}");
        assert!(output.stderr.is_empty(), "{name}: {output:?}");
        let printed = without_span_ids(&String::from_utf8(output.stdout).unwrap());
        assert_eq!(printed, documented_output(name), "{name}");
    }
}

#[test]
fn readme_lists_every_example() {
    let readme = fs::read_to_string("examples/README.md").unwrap();
    for entry in fs::read_dir("examples").unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() || path.extension().is_some_and(|extension| extension == "rs") {
            let name = path.file_stem().unwrap().to_string_lossy();
            let is_listed = readme.contains(&format!("| [`{name}`]("));
            assert!(is_listed, "examples/README.md lacks {name}");
        }
    }
}
