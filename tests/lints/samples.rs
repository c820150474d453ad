//! The programs that readers copy have the safe form of a pool, a channel and a keyed route.

use crate::Fault;
use crate::source::Tree;

/// The page that has the pool of each driver.
const POOLS: &str = "stores/postgres/README.md";

/// It compares clients with and without keys.
const OPTIONAL_KEYS: &[&str] = &["examples/payments/lost.rs"];

/// A code block of a page or of the API docs, or the file of an example.
struct Sample<'a> {
    path: &'a str,
    line: usize,
    code: &'a str,
}

pub(crate) fn check(tree: &Tree) -> Vec<Fault> {
    let samples = samples(tree);
    let safe_pools = samples.iter().filter(|sample| sample.path == POOLS);
    let safe_pools: Vec<_> = safe_pools.filter_map(|it| pool(it.code)).collect();
    let mut faults = Vec::new();
    for Sample { path, line, code } in samples {
        let mut reject = |what: &str, remedy| {
            faults.push(Fault::new(path, line, what.to_owned(), remedy));
        };
        let pools = code.matches("Pool::builder(").count() + code.matches("PoolOptions::").count();
        let is_safe = pool(code).is_some_and(|pool| safe_pools.contains(&pool));
        if pools > usize::from(is_safe) {
            let remedy = "copy the function `pool` from the README of mainstay-postgres";
            reject("a sample has a pool of its own", remedy);
        }
        let has_keys = code.contains("IdempotencyLayer::http(");
        if has_keys && !code.contains(".required()") && !OPTIONAL_KEYS.contains(&path) {
            reject("a keyed route runs without a key", "add `.required()`");
        }
        if code.contains(".connect_lazy()") && !code.contains("keep_alive") {
            let remedy = "add `http2_keep_alive_interval`";
            reject("a channel keeps a silent connection", remedy);
        }
    }
    faults
}

/// Returns the function `pool`, without its name.
fn pool(code: &str) -> Option<&str> {
    let (_, rest) = code.split_once("fn pool(")?;
    Some(rest.split_once("\n}\n")?.0)
}

fn samples(tree: &Tree) -> Vec<Sample<'_>> {
    let pages = tree.pages.iter().map(|page| (&page.path, &page.text));
    let libraries = tree.libraries().map(|file| (&file.path, &file.text));
    let mut samples = Vec::new();
    for (path, text) in pages.chain(libraries) {
        let mut line = 1;
        for (index, code) in text.split("```").enumerate() {
            if index % 2 == 1 {
                samples.push(Sample { path, line, code });
            }
            line += code.matches('\n').count();
        }
    }
    let examples = tree.sources.iter().filter(|file| {
        let is_example = file.path.split('/').any(|folder| folder == "examples");
        is_example && !file.is_test_module()
    });
    samples.extend(examples.map(|file| Sample {
        path: &file.path,
        line: 1,
        code: &file.text,
    }));
    samples
}
