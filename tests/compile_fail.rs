//! Tests the compiler errors for stacks that are built incorrectly.
//!
//! `docs/troubleshooting.md` quotes these messages. After a change of their text, run this test
//! with `MAINSTAY_OVERWRITE=1` and review the difference.
//!
//! The test calls rustc with the libraries that `cargo test` has built. trybuild would build all of
//! them again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use serde_json::Value;

#[path = "support/cargo.rs"]
mod cargo;

/// The crates that the programs may use.
const CRATES: [&str; 10] = [
    "anyhow",
    "axum",
    "mainstay",
    "reqwest",
    "reqwest_middleware",
    "tokio",
    "tonic",
    "tonic_health",
    "tower",
    "tower_http",
];

/// Returns the files of `tests/compile_fail` with an extension.
fn files(extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir("tests/compile_fail").unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let paths = paths.filter(|path| path.extension().is_some_and(|its| its == extension));
    paths.collect()
}

/// Returns the library of each crate. Only cargo knows which of the files in `deps` is current.
fn libraries() -> BTreeMap<String, PathBuf> {
    let library = |message: &Value| {
        let name = message["target"]["name"].as_str()?;
        let file = message["filenames"][0].as_str()?;
        let features = message["features"].as_array()?;
        // reqwest has a tower-http of its own, without this feature.
        let is_of_reqwest = name == "tower_http" && !features.contains(&"trace".into());
        let is_wanted = CRATES.contains(&name) && !is_of_reqwest;
        is_wanted.then(|| (name.to_owned(), file.into()))
    };
    let messages = cargo::messages(&["test", "--no-run", "--test=compile_fail"]);
    messages.iter().filter_map(library).collect()
}

fn errors(program: &Path, libraries: &BTreeMap<String, PathBuf>) -> String {
    let mut rustc = Command::new(env::var_os("RUSTC").unwrap_or("rustc".into()));
    // With `--verbose`, long types are not shortened.
    rustc.args(["--edition=2024", "--emit=metadata", "--verbose"]);
    rustc.args(["--out-dir", env!("CARGO_TARGET_TMPDIR")]);
    rustc.args(["--diagnostic-width=1000", "-Awarnings"]);
    rustc.arg("-L").arg(libraries["tokio"].parent().unwrap());
    for (name, file) in libraries {
        rustc.arg(format!("--extern={name}={}", file.display()));
    }
    // The names of closures contain this path.
    rustc.arg(program.to_str().unwrap().replace('\\', "/"));
    let compiled = rustc.output().unwrap();
    assert!(!compiled.status.success(), "{} compiles", program.display());
    let errors = String::from_utf8(compiled.stderr).unwrap();
    let lines = errors.lines();
    let lines = lines.take_while(|line| !line.starts_with("error: aborting"));
    lines.map(|line| portable(line) + "\n").collect()
}

/// Removes line numbers and folders, which change for other reasons than the message.
fn portable(line: &str) -> String {
    let text = line.trim_start_matches(|letter: char| letter == ' ' || letter.is_ascii_digit());
    if text.starts_with("--> ") || text.starts_with("::: ") {
        let place = text.rsplit(['/', '\\']).next().unwrap();
        format!("  --> {}", place.split(':').next().unwrap())
    } else if text.starts_with(['|', '=']) {
        format!("   {text}")
    } else {
        line.trim_start().to_owned()
    }
}

#[test]
fn incorrect_stack_has_helpful_compiler_error() {
    let libraries = libraries();
    let programs = files("rs");
    assert!(!programs.is_empty());
    for program in programs {
        let errors = errors(&program, &libraries);
        let path = program.with_extension("stderr");
        if env::var_os("MAINSTAY_OVERWRITE").is_some() {
            fs::write(&path, &errors).unwrap();
        }
        let is_same = fs::read_to_string(&path).is_ok_and(|expected| expected == errors);
        assert!(is_same, "{} is now:\n{errors}", path.display());
    }
}

#[test]
fn troubleshooting_page_quotes_current_errors() {
    let page = fs::read_to_string("docs/troubleshooting.md").unwrap();
    let read = |path| fs::read_to_string(path).unwrap();
    let messages: String = files("stderr").into_iter().map(read).collect();

    let blocks = page
        .split("```text\n")
        .skip(1)
        .map(|block| block.split("```").next().unwrap());
    let quoted = blocks.flat_map(str::lines).map(str::trim);
    // The page shortens long types to `<..>`. Only the text around them must match.
    for piece in quoted
        .flat_map(|line| line.split(".."))
        .filter(|piece| piece.len() > 2)
    {
        assert!(
            messages.contains(piece),
            "no compiler error contains: {piece}"
        );
    }
}
