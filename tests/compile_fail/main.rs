//! Tests the compiler errors for stacks that are built incorrectly.
//!
//! Each wrong program is one function of a file in `tests/compile_fail/programs`. Two generated
//! files stand beside that file:
//!
//! - `.hints` lists the functions that must fail, and the hints of `src/` that each must show. It
//!   is checked on every compiler.
//! - `.stderr` has the whole errors, which `docs/troubleshooting.md` quotes. It is compared only
//!   with `MAINSTAY_EXACT=1`.
//!
//! To write both, run this test with `MAINSTAY_OVERWRITE=1` on the compiler that CI pins. Then
//! review the difference.
//!
//! The test calls rustc with the libraries that `cargo test` has built. trybuild would build all of
//! them again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs};

use crate::rustc::{CompileError, Libraries};

mod hints;
mod rustc;

/// Correct programs that only a limit of rustc rejects. A later compiler may accept them.
const LIMITS_OF_RUSTC: [&str; 1] = [
    // It compiles once rustc keeps the lifetimes inside of a future.
    "spawned_oneshot",
];

/// Returns the files of `tests/compile_fail/programs` with an extension.
fn files(extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir("tests/compile_fail/programs").unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let paths = paths.filter(|path| path.extension().is_some_and(|its| its == extension));
    paths.collect()
}

/// Returns the functions that compile although they must fail, and the hints that are missing.
fn missing_hints(program: &Path, errors: &[CompileError]) -> Vec<String> {
    let recorded = fs::read_to_string(program.with_extension("hints")).unwrap_or_default();
    if recorded.is_empty() {
        return vec![format!("{} has no recorded errors", program.display())];
    }
    let shown = by_function(errors);
    let mut faults = Vec::new();
    for (function, hints) in hints::parse(&recorded) {
        let place = format!("`{function}` in {}", program.display());
        let Some(text) = shown.get(function) else {
            if !LIMITS_OF_RUSTC.contains(&function) {
                faults.push(format!("{place} compiles"));
            }
            continue;
        };
        let is_missing = |hint: &&str| !hints::is_shown(hint, text);
        let missing: Vec<_> = hints.into_iter().filter(is_missing).collect();
        if !missing.is_empty() {
            let missing = missing.join("\n");
            faults.push(format!("{place} lacks:\n{missing}\n\nIt shows:\n{text}"));
        }
    }
    faults
}

/// Returns the text of all errors in each function.
fn by_function(errors: &[CompileError]) -> BTreeMap<&str, String> {
    let mut texts = BTreeMap::<_, String>::new();
    for error in errors {
        let text = texts.entry(error.function.as_str()).or_default();
        text.push_str(&error.text);
    }
    texts
}

/// Returns the path and the current text of both generated files of a program.
fn generate(program: &Path, errors: &[CompileError], ours: &hints::Ours) -> [(PathBuf, String); 2] {
    assert!(!errors.is_empty(), "{} compiles", program.display());
    // If a function had two mistakes, one of them could begin to compile unnoticed.
    let mut lines = BTreeMap::new();
    for CompileError { function, line, .. } in errors {
        let first = *lines.entry(function).or_insert(line);
        assert_eq!(first, line, "`{function}` has two wrong lines; split it");
    }
    let whole = errors.iter().map(|error| error.text.as_str()).collect();
    let hints = ours.record(&by_function(errors));
    [
        (program.with_extension("stderr"), whole),
        (program.with_extension("hints"), hints),
    ]
}

#[test]
fn incorrect_stack_has_helpful_compiler_error() {
    let overwrites = env::var_os("MAINSTAY_OVERWRITE").is_some();
    let ours = (overwrites || test_support::is_exact()).then(hints::Ours::read);
    let libraries = Libraries::build();
    let programs = files("rs");
    assert_ne!(programs, [] as [PathBuf; 0]);
    let mut faults = Vec::new();
    for program in programs {
        let errors = libraries.compile(&program);
        let generated = ours
            .iter()
            .flat_map(|ours| generate(&program, &errors, ours));
        for (path, text) in generated {
            if overwrites {
                fs::write(&path, &text).unwrap();
            }
            if !fs::read_to_string(&path).is_ok_and(|recorded| recorded == text) {
                faults.push(format!("{} is now:\n{text}", path.display()));
            }
        }
        faults.extend(missing_hints(&program, &errors));
    }
    assert!(
        faults.is_empty(),
        "{}\nIf the change is intended, run `MAINSTAY_OVERWRITE=1 cargo test --test compile_fail` \
         on the compiler that CI pins.",
        faults.join("\n")
    );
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
