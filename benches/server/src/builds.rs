//! The cost of compiling: the number of crates, and the time of a call site.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The builds, with their lines under `[dependencies]`.
const BUILDS: &[(&str, &str)] = &[
    (
        "mainstay, no default features",
        "mainstay = { path = ROOT, default-features = false }",
    ),
    (
        "mainstay, one layer (timeout)",
        "mainstay = { path = ROOT, default-features = false, features = [\"timeout\"] }",
    ),
    ("mainstay, default", "mainstay = { path = ROOT }"),
    (
        "mainstay, full",
        "mainstay = { path = ROOT, features = [\"full\"] }",
    ),
    (
        "tower-resilience, default (no layer)",
        "tower-resilience = \"0.13\"",
    ),
    (
        "tower-resilience, one layer (timelimiter)",
        "tower-resilience = { version = \"0.13\", features = [\"timelimiter\"] }",
    ),
    (
        "tower-resilience, timelimiter, retry, breaker, bulkhead, cache, metrics",
        "tower-resilience = { version = \"0.13\", features = [\"timelimiter\", \"retry\", \
         \"circuitbreaker\", \"bulkhead\", \"cache\", \"metrics\"] }",
    ),
    (
        "tower-resilience, full",
        "tower-resilience = { version = \"0.13\", features = [\"full\"] }",
    ),
    (
        "tower, timeout, retry, limit, load-shed",
        "tower = { version = \"0.5\", features = [\"timeout\", \"retry\", \"limit\", \"load-shed\"] }",
    ),
    (
        "seatbelt, timeout, retry, breaker, with tick",
        "seatbelt = { version = \"0.11\", features = [\"timeout\", \"retry\", \"breaker\", \
         \"tower-service\"] }\ntick = { version = \"0.8\", features = [\"tokio\"] }",
    ),
];

/// The places that a crate gets in addition to its first one.
const PLACES: u32 = 6;

/// Returns the table of the crates that each build compiles.
pub fn table() -> String {
    let folder = std::env::temp_dir().join(format!("mainstay-builds-{}", std::process::id()));
    let mut text = "| Build | crates |\n|---|--:|\n".to_owned();
    for (name, dependency) in BUILDS {
        let crates = count_crates(&folder, dependency);
        text += &format!("| {name} | {crates} |\n");
    }
    text
}

/// Returns the table of the processor time that each further place adds that calls `run`.
pub fn places() -> String {
    let folder = std::env::temp_dir().join(format!("mainstay-places-{}", std::process::id()));
    create(&folder, "mainstay = { path = ROOT }");
    cargo(&folder, &["build", "--release"]);
    let mut text =
        "| Build time for each further call site of | processor seconds |\n|---|--:|\n".to_owned();
    for (name, stack) in [
        ("FunctionStack", "FunctionStack"),
        ("StackLayer", "StackLayer<PlainClient>"),
    ] {
        let [few, many] = [1, 1 + PLACES].map(|count| {
            fs::write(folder.join("src/lib.rs"), callers(stack, count)).expect("it can be written");
            let before = seconds_of_children();
            cargo(&folder, &["build", "--release"]);
            seconds_of_children() - before
        });
        text += &format!(
            "| `{name}::run` | {:.2} |\n",
            (many - few) / f64::from(PLACES)
        );
    }
    let _ = fs::remove_dir_all(folder);
    text
}

/// Returns functions that each call `run` with a closure and a result type of their own.
fn callers(stack: &str, count: u32) -> String {
    let caller = |number| {
        format!(
            "pub fn call{number}(stack: &{stack}) -> Pin<Box<dyn Future<Output = bool> + Send + '_>> {{
                let query = async || black_box(io::Result::Ok([0_u8; {number}]));
                Box::pin(async move {{ stack.run(query).await.is_ok() }})
            }}\n"
        )
    };
    let uses = "use std::{hint::black_box, io, pin::Pin};\nuse mainstay::stack::*;\n".to_owned();
    (1..=count)
        .map(caller)
        .fold(uses, |text, caller| text + &caller)
}

/// Returns the processor time of all child processes that have ended. Linux counts it in 10 ms.
fn seconds_of_children() -> f64 {
    let stat = fs::read_to_string("/proc/self/stat").expect("this is Linux");
    let (_, fields) = stat.rsplit_once(") ").expect("the name has an end");
    let ticks = fields.split(' ').skip(13).take(2);
    ticks
        .map(|ticks| ticks.parse::<f64>().expect("a number") / 100.0)
        .sum()
}

/// Creates an empty crate with one dependency.
fn create(folder: &Path, dependency: &str) {
    let here = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let root = here
        .join("../..")
        .canonicalize()
        .expect("the crate is there");
    let dependency = dependency.replace("ROOT", &format!("{root:?}"));
    let _ = fs::remove_dir_all(folder);
    fs::create_dir_all(folder.join("src")).expect("a folder");
    let manifest = format!(
        "[package]\nname = \"nothing\"\nversion = \"0.0.0\"\nedition = \"2024\"\n\n[workspace]\n\n\
         [dependencies]\n{dependency}\n"
    );
    fs::write(folder.join("Cargo.toml"), manifest).expect("it can be written");
    fs::write(folder.join("src/lib.rs"), "").expect("it can be written");
    // Use the same versions as the measured program.
    fs::copy(here.join("../Cargo.lock"), folder.join("Cargo.lock"))
        .expect("the lock file is there");
    cargo(folder, &["fetch"]);
}

fn count_crates(folder: &Path, dependency: &str) -> usize {
    create(folder, dependency);
    let tree = [
        "tree",
        "--edges",
        "normal,build",
        "--prefix",
        "none",
        "--no-dedupe",
    ];
    let tree = cargo(folder, &tree);
    let crates: BTreeSet<_> = tree
        .lines()
        .map(|line| {
            line.split_whitespace()
                .take(2)
                .collect::<Vec<_>>()
                .join(" ")
        })
        .filter(|name| !name.is_empty())
        .collect();
    let _ = fs::remove_dir_all(folder);
    // Do not count the empty crate that has the dependency.
    crates.len() - 1
}

fn cargo(folder: &Path, arguments: &[&str]) -> String {
    let output = Command::new("cargo")
        .args(arguments)
        .current_dir(folder)
        .env("CARGO_TARGET_DIR", folder.join("target"))
        .output()
        .expect("cargo starts");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "cargo {arguments:?}: {error}");
    String::from_utf8(output.stdout).expect("a text")
}
