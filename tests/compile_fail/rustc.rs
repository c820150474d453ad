//! Compiles a program, and returns its errors in a form that is the same on every machine.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use serde_json::Value;
use test_support::cargo;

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

pub(crate) struct CompileError {
    /// The function of the program that has the error.
    pub(crate) function: String,
    pub(crate) line: usize,
    pub(crate) text: String,
}

/// The libraries that `cargo test` has built.
#[derive(Default)]
pub(crate) struct Libraries {
    /// The file of each of [`CRATES`].
    files: BTreeMap<String, PathBuf>,
    /// The folders of all libraries. Cargo does not promise that they share one.
    folders: BTreeSet<PathBuf>,
}

impl Libraries {
    /// Asks cargo, because its folders also hold the files of earlier builds.
    pub(crate) fn build() -> Self {
        let mut libraries = Self::default();
        for message in cargo::messages(&["test", "--no-run", "--test=compile_fail"]) {
            let Some(file) = metadata_file(&message) else {
                continue;
            };
            libraries.folders.extend(file.parent().map(Path::to_owned));
            let name = message["target"]["name"].as_str().unwrap();
            let features = message["features"].as_array().unwrap();
            // reqwest has a tower-http of its own, without this feature.
            let is_of_reqwest = name == "tower_http" && !features.contains(&"trace".into());
            if CRATES.contains(&name) && !is_of_reqwest {
                libraries.files.insert(name.to_owned(), file.to_owned());
            }
        }
        libraries
    }

    /// Returns the errors of `program`, in the compiler's order.
    pub(crate) fn compile(&self, program: &Path) -> Vec<CompileError> {
        let mut rustc = rustc();
        // With `--verbose`, long types are not shortened.
        rustc.args(["--edition=2024", "--emit=metadata", "--verbose"]);
        rustc.args(["--out-dir", env!("CARGO_TARGET_TMPDIR")]);
        rustc.args([
            "--error-format=json",
            "--diagnostic-width=1000",
            "-Awarnings",
        ]);
        for folder in &self.folders {
            rustc.arg("-L").arg(folder);
        }
        for (name, file) in &self.files {
            rustc.arg(format!("--extern={name}={}", file.display()));
        }
        // The names of closures contain this path.
        rustc.arg(program.to_str().unwrap().replace('\\', "/"));
        let compiled = rustc.output().unwrap();
        let output = String::from_utf8(compiled.stderr).unwrap();

        let source = fs::read_to_string(program).unwrap();
        let parse = |line| serde_json::from_str(line).expect(&output);
        let messages = output.lines().map(parse);
        let errors = messages.filter_map(|message: Value| error_in(&source, &message));
        let errors: Vec<_> = errors.collect();
        assert_eq!(errors.is_empty(), compiled.status.success(), "{output}");
        errors
    }
}

fn rustc() -> Command {
    Command::new(env::var_os("RUSTC").unwrap_or("rustc".into()))
}

/// Returns the file from which rustc can read the types of a crate that cargo has built.
fn metadata_file(message: &Value) -> Option<&Path> {
    let files = message["filenames"].as_array()?.iter();
    let mut files = files.filter_map(Value::as_str).map(Path::new);
    let is_metadata = |file: &&Path| file.extension().is_some_and(|its| its == "rmeta");
    files.clone().find(is_metadata).or_else(|| files.next())
}

/// Returns the error that a message of rustc describes. A summary has no place, and is left out.
fn error_in(source: &str, message: &Value) -> Option<CompileError> {
    let mut spans = message["spans"].as_array()?.iter();
    let span = spans.find(|span| span["is_primary"] == true && message["level"] == "error")?;
    let line = usize::try_from(span["line_start"].as_u64()?).unwrap();
    let rendered = message["rendered"].as_str()?;
    let function = source.lines().take(line).filter_map(function_name).last();
    Some(CompileError {
        function: function.expect(rendered).to_owned(),
        line,
        text: without_std(rendered)
            .map(|it| portable(it) + "\n")
            .collect(),
    })
}

fn function_name(line: &str) -> Option<&str> {
    let rest = line.trim_start_matches("async ").strip_prefix("fn ")?;
    rest.split(['(', '<']).next()
}

/// Removes the places in the standard library and their quotes, which depend on `rust-src`.
fn without_std(error: &str) -> impl Iterator<Item = &str> {
    let mut is_in_std = false;
    error.lines().filter(move |line| {
        let text = without_number(line);
        if is_place(text) {
            let path = text.replace('\\', "/");
            let is_in = |name| path.contains(&format!("/library/{name}/src/"));
            is_in_std = ["core", "alloc", "std"].into_iter().any(is_in);
        } else if !text.starts_with('|') && !text.starts_with("...") {
            is_in_std = false;
        }
        !is_in_std
    })
}

/// Removes line numbers and folders, which change for other reasons than the message.
fn portable(line: &str) -> String {
    let text = without_number(line);
    if is_place(text) {
        let place = text.rsplit(['/', '\\']).next().unwrap();
        format!("  --> {}", place.split(':').next().unwrap())
    } else if text.starts_with(['|', '=']) {
        format!("   {text}")
    } else if let Some(rest) = text.strip_prefix("... ") {
        // The spaces depend on the longest line number, which can be one of the standard library.
        format!("... {}", rest.trim_start())
    } else {
        line.trim_start().to_owned()
    }
}

fn without_number(line: &str) -> &str {
    line.trim_start_matches(|letter: char| letter == ' ' || letter.is_ascii_digit())
}

fn is_place(text: &str) -> bool {
    text.starts_with("--> ") || text.starts_with("::: ")
}
