//! Metrics, modules and files that the pages name exist.

use std::collections::BTreeMap;

use crate::Fault;
use crate::levels;
use crate::source::{Kind, Page, Source, Tree, follows};

const INSTRUMENTS: &[(&str, &str)] = &[
    ("counter", "_total"),
    ("counter_by", "_total"),
    ("gauge", ""),
    ("gauge_by", ""),
    ("histogram", "_seconds"),
];

/// Words with our prefix that are not metrics.
const NO_METRICS: &[&str] = &["mainstay_loom", "mainstay_opentelemetry"];

/// Only the changelog may name these.
const DELETED_METRICS: &[&str] = &["mainstay_bodies_open", "mainstay_timeout_pending"];

pub(crate) fn check(tree: &Tree) -> Vec<Fault> {
    let mut faults: Vec<_> = tree.product().flat_map(instruments).collect();
    faults.extend(undocumented(tree));
    faults.extend(unknown_metrics(tree));
    faults.extend(tree.pages.iter().flat_map(|page| paths(tree, page)));
    faults.extend(tree.pages.iter().flat_map(|page| modules(tree, page)));
    faults
}

/// A metric is named `mainstay_<thing>_<unit|total>`.
fn instruments(file: &Source) -> Vec<Fault> {
    let tokens = file.untested();
    let mut faults = Vec::new();
    for at in 0..tokens.len() {
        for (instrument, unit) in INSTRUMENTS {
            let Some(Kind::Text(metric)) = tokens.get(at + 3).map(|token| &token.kind) else {
                continue;
            };
            let is_ours = metric.starts_with("mainstay_") && metric.ends_with(unit);
            if follows(&tokens[at..], &format!(". {instrument} (")) && !is_ours {
                let what = format!("a {instrument} is called `{metric}`");
                let remedy =
                    "name it `mainstay_<thing>`, a counter `.._total`, a histogram `.._seconds`";
                faults.push(Fault::new(&file.path, tokens[at + 3].line, what, remedy));
            }
        }
    }
    faults
}

/// Every metric, with the file and line that records it.
fn metrics(tree: &Tree) -> BTreeMap<&str, (&Source, usize)> {
    named(tree.product())
}

fn named<'a>(files: impl Iterator<Item = &'a Source>) -> BTreeMap<&'a str, (&'a Source, usize)> {
    let mut metrics = BTreeMap::new();
    for file in files {
        for token in file.untested() {
            let Kind::Text(text) = &token.kind else {
                continue;
            };
            if text.starts_with("mainstay_") && !NO_METRICS.contains(&text.as_str()) {
                metrics.insert(text.as_str(), (file, token.line));
            }
        }
    }
    metrics
}

fn undocumented(tree: &Tree) -> Vec<Fault> {
    let metrics = metrics(tree).into_iter();
    let missing = metrics.filter(|(metric, (file, _))| {
        let own = format!("src/{}/mod.rs", file.module());
        let mut roots = tree
            .product()
            .filter(|root| root.path == own || root.path == "src/telemetry/mod.rs");
        !roots.any(|root| {
            root.doc()
                .any(|(_, text)| words(text).any(|word| word == *metric))
        })
    });
    missing
        .map(|(metric, (file, line))| {
            let what = format!("`{metric}` is not documented");
            let remedy = "list it under Telemetry in the docs of the module's mod.rs";
            Fault::new(&file.path, line, what, remedy)
        })
        .collect()
}

fn unknown_metrics(tree: &Tree) -> Vec<Fault> {
    let mut metrics = metrics(tree);
    let folders = ["stores/", "crates/"];
    let is_member = |file: &&Source| folders.iter().any(|folder| file.path.starts_with(folder));
    metrics.extend(named(tree.sources.iter().filter(is_member)));
    // The name of another crate of the workspace, in an example.
    let is_crate = |word: &str| {
        let name = word.trim_start_matches("mainstay_");
        let paths = folders.map(|folder| format!("{folder}{name}"));
        paths.iter().any(|path| tree.paths.contains(path))
    };
    let mut claims: Vec<(&str, usize, &str)> = Vec::new();
    for file in tree.product() {
        claims.extend(
            file.doc()
                .map(|(line, text)| (file.path.as_str(), line, text)),
        );
    }
    for page in &tree.pages {
        claims.extend(lines(page).map(|(line, text)| (page.path.as_str(), line, text)));
    }
    let mut faults = Vec::new();
    for (path, line, text) in claims {
        let named =
            words(text).filter(|word| word.starts_with("mainstay_") && !word.ends_with('_'));
        // Prometheus adds this suffix for the buckets of a histogram.
        let named = named.map(|word| word.strip_suffix("_bucket").unwrap_or(word));
        let named = named.filter(|word| !NO_METRICS.contains(word) && !is_crate(word));
        let named = named.filter(|word| path != "CHANGELOG.md" || !DELETED_METRICS.contains(word));
        for word in named.filter(|word| !metrics.contains_key(word)) {
            let what = format!("there is no metric `{word}`");
            let remedy = "correct the page, or the metric";
            faults.push(Fault::new(path, line, what, remedy));
        }
    }
    faults
}

fn paths(tree: &Tree, page: &Page) -> Vec<Fault> {
    let roots = [
        "src/",
        "tests/",
        "e2e/",
        "examples/",
        "benches/",
        "docs/",
        ".ci/",
    ];
    let is_path = |letter: char| letter.is_alphanumeric() || "_-./".contains(letter);
    let mut faults = Vec::new();
    for (line, text) in lines(page) {
        let named = text.split(|letter| !is_path(letter));
        let named = named.filter(|path| roots.iter().any(|root| path.starts_with(root)));
        let named = named.map(|path| path.trim_end_matches(['.', '/']));
        for path in named.filter(|path| !tree.paths.contains(*path)) {
            let what = format!("there is no `{path}`");
            faults.push(Fault::new(
                &page.path,
                line,
                what,
                "name the file as it is now",
            ));
        }
    }
    faults
}

fn modules(tree: &Tree, page: &Page) -> Vec<Fault> {
    let mut faults = Vec::new();
    for (line, text) in lines(page) {
        let named = text
            .split("mainstay::")
            .skip(1)
            .filter_map(|rest| words(rest).next());
        let named = named.filter(|word| word.starts_with(char::is_lowercase));
        for module in named.filter(|module| levels::of(tree, module).is_none()) {
            let what = format!("there is no module `mainstay::{module}`");
            faults.push(Fault::new(
                &page.path,
                line,
                what,
                "name the module as it is now",
            ));
        }
    }
    faults
}

fn lines(page: &Page) -> impl Iterator<Item = (usize, &str)> {
    page.text.lines().zip(1..).map(|(text, line)| (line, text))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .filter(|word| !word.is_empty())
}
