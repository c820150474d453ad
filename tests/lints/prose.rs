//! Comments have short lines, because rustfmt does not wrap them.

use crate::Fault;
use crate::source::{Source, Tree};

const COLUMNS: usize = 100;

pub(crate) fn check(tree: &Tree) -> Vec<Fault> {
    tree.sources.iter().flat_map(long_lines).collect()
}

fn comments(file: &Source) -> impl Iterator<Item = (usize, &str)> {
    let lines = file.text.lines().zip(1..);
    let lines = lines.filter(|(text, _)| text.trim_start().starts_with("//"));
    lines.map(|(text, line)| (line, text))
}

/// Tables and links cannot be wrapped.
fn long_lines(file: &Source) -> Vec<Fault> {
    let is_long = |text: &str| text.chars().count() > COLUMNS;
    let is_whole =
        |text: &str| text.contains("//! |") || text.contains("/// |") || text.contains("](");
    comments(file)
        .filter(|(_, text)| is_long(text) && !is_whole(text))
        .map(|(line, _)| {
            let what = format!("a comment longer than {COLUMNS} columns");
            Fault::new(&file.path, line, what, "wrap the paragraph again")
        })
        .collect()
}
