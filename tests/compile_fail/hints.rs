//! Our hints in compiler errors: the texts of `on_unimplemented`, comments that rustc quotes, and
//! the names of types that begin with `call_`.
//!
//! A `.hints` file has the name of each function that fails, and its hints in indented lines below.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

const INDENT: &str = "    ";

/// The hints in `src/`. They are read only to generate the `.hints` files: a test that expected
/// whatever `src/` has would still pass after a hint is removed.
pub(crate) struct Ours {
    sources: String,
    /// The messages, labels and notes of `on_unimplemented`, and the names of those types.
    attributes: BTreeSet<String>,
}

impl Ours {
    pub(crate) fn read() -> Self {
        let sources = read_sources(Path::new("src"));
        let attributes = sources.split("#[diagnostic::on_unimplemented(").skip(1);
        let structs = sources
            .lines()
            .filter_map(|it| it.strip_prefix("pub struct "));
        let types =
            structs.filter_map(|it| it.strip_suffix(';').filter(|_| it.starts_with("call_")));
        let attributes = attributes
            .flat_map(strings)
            .chain(types.map(str::to_owned))
            .collect();
        Self {
            sources,
            attributes,
        }
    }

    /// Returns the text of a `.hints` file, for the errors of each function.
    pub(crate) fn record(&self, errors: &BTreeMap<&str, String>) -> String {
        let mut lines = Vec::new();
        for (&function, text) in errors {
            let attributes = self.attributes.iter().map(String::as_str);
            let attributes = attributes.filter(|hint| is_shown(hint, text));
            let comments = text.lines().filter_map(comment);
            let comments = comments.filter(|comment| self.sources.contains(comment));
            let hints: BTreeSet<_> = attributes.chain(comments).collect();
            lines.push(format!("{function}\n"));
            lines.extend(hints.iter().map(|hint| format!("{INDENT}{hint}\n")));
        }
        lines.concat()
    }
}

/// Returns the functions of a `.hints` file, each with its hints.
pub(crate) fn parse(file: &str) -> Vec<(&str, Vec<&str>)> {
    let mut functions: Vec<(_, Vec<_>)> = Vec::new();
    for line in file.lines() {
        match line.strip_prefix(INDENT) {
            Some(hint) => functions.last_mut().unwrap().1.push(hint),
            None => functions.push((line, Vec::new())),
        }
    }
    functions
}

/// Returns true if a line of `errors` has the hint. A placeholder, as `{Self}`, matches any text.
pub(crate) fn is_shown(hint: &str, errors: &str) -> bool {
    errors.lines().any(|line| {
        let mut pieces = hint.split(['{', '}']).step_by(2);
        let rest = pieces.try_fold(line, |rest, piece| Some(rest.split_once(piece)?.1));
        rest.is_some()
    })
}

fn read_sources(path: &Path) -> String {
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap();
        let read = |entry: std::io::Result<fs::DirEntry>| read_sources(&entry.unwrap().path());
        entries.map(read).collect()
    } else if path.extension().is_some_and(|its| its == "rs") {
        fs::read_to_string(path).unwrap()
    } else {
        String::new()
    }
}

/// Returns the strings of an attribute. `text` begins after its opening parenthesis.
fn strings(mut text: &str) -> Vec<String> {
    let mut strings = Vec::new();
    loop {
        text = &text[text.find(['"', ')']).unwrap()..];
        if text.starts_with(')') {
            return strings;
        }
        let mut literals = serde_json::Deserializer::from_str(text).into_iter();
        let string = literals.next().unwrap();
        strings.push(string.expect("a hint is one line, with the escapes of JSON"));
        text = &text[literals.byte_offset()..];
    }
}

/// Returns the comments in a line that rustc quotes.
fn comment(line: &str) -> Option<&str> {
    let code = line.trim_start().strip_prefix('|')?;
    let comment = &code[code.find("/* ").or_else(|| code.find("// "))?..];
    Some(comment.rfind("*/").map_or(comment, |at| &comment[..at + 2]))
}
