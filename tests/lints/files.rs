//! Files: their names have a meaning, and each pattern has a `mod.rs` for its docs and exports.

use std::collections::BTreeSet;

use crate::Fault;
use crate::levels::{self, Level};
use crate::source::{Source, Tree};

const NO_NAMES: &[&str] = &["common", "helper", "helpers", "misc", "util", "utils"];

pub(crate) fn check(tree: &Tree) -> Vec<Fault> {
    let mut faults: Vec<_> = tree.product().filter_map(name).collect();
    faults.extend(missing_roots(tree));
    faults
}

fn name(file: &Source) -> Option<Fault> {
    let mut parts = file.path.trim_end_matches(".rs").split('/');
    parts.any(|part| NO_NAMES.contains(&part)).then(|| {
        let what = "a file name without meaning".to_owned();
        Fault::new(&file.path, 1, what, "name the file for its contents")
    })
}

fn missing_roots(tree: &Tree) -> impl Iterator<Item = Fault> {
    let modules: BTreeSet<_> = tree.product().map(Source::module).collect();
    let patterns = modules
        .into_iter()
        .filter(|module| levels::of(tree, module) == Some(Level::Pattern));
    let roots = patterns.map(|pattern| format!("src/{pattern}/mod.rs"));
    roots.filter(|root| !tree.paths.contains(root)).map(|root| {
        let what = "a pattern without a `mod.rs`".to_owned();
        Fault::new(
            &root,
            1,
            what,
            "a pattern is a folder, and its docs are in mod.rs",
        )
    })
}
