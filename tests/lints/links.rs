//! Links in Markdown files lead to a file, a heading or an item that exists.
//!
//! A link to our API docs leads to the source file that holds them. That works in a clone, before a
//! release, and for the version that the reader has. A page on docs.rs has none of these. In
//! rustdoc, the same link leads to the item: see `.ci/links.py`.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use crate::Fault;
use crate::source::{Page, Source, Tree};

const PUBLISHED_DOCS: &str = "https://docs.rs/mainstay";

pub(crate) fn check(tree: &Tree) -> Vec<Fault> {
    let mut faults = Vec::new();
    for page in tree.pages.iter().filter(|page| page.is_markdown()) {
        for (line, text) in prose(page) {
            let plain = without_code(text);
            let broken = targets(&plain)
                .filter_map(|target| problem(tree, page, target))
                .chain(missing_items(tree, page, text));
            let fault = |what| Fault::new(&page.path, line, what, "link to what exists");
            faults.extend(broken.map(fault));
        }
    }
    faults
}

/// Returns the lines outside blocks of code.
fn prose(page: &Page) -> impl Iterator<Item = (usize, &str)> {
    let mut open: Option<&str> = None;
    (1..).zip(page.text.lines()).filter(move |(_, text)| {
        let text = text.trim();
        let rest = text.trim_start_matches(if text.starts_with('~') { '~' } else { '`' });
        let fence = &text[..text.len() - rest.len()];
        match open {
            None if fence.len() >= 3 && !rest.contains('`') => open = Some(fence),
            None => return true,
            Some(opening) if rest.is_empty() && fence.starts_with(opening) => open = None,
            Some(_) => {}
        }
        false
    })
}

fn without_code(line: &str) -> String {
    let mut text = String::new();
    let mut rest = line;
    while let Some(start) = rest.find('`') {
        let code = rest[start..].trim_start_matches('`');
        let ticks = &rest[start..rest.len() - code.len()];
        text.push_str(&rest[..start]);
        rest = code.split_once(ticks).map_or(code, |(_, after)| after);
    }
    text + rest
}

/// Returns the targets of `[text](target)`, and of a definition `[label]: target`.
fn targets(line: &str) -> impl Iterator<Item = &str> {
    let inline = line.split("](").skip(1);
    let inline = inline.filter_map(|rest| rest.split(')').next());
    let defined = line.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    let defined = defined.and_then(|(_, rest)| rest.strip_prefix(':'));
    let defined = defined.filter(|rest| rest.split_whitespace().count() == 1);
    let all = inline.chain(defined);
    all.filter_map(|target| target.split_whitespace().next())
}

fn problem(tree: &Tree, page: &Page, target: &str) -> Option<String> {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    if file.starts_with(PUBLISHED_DOCS) {
        return Some(format!(
            "`{file}` should be the source file with these docs"
        ));
    }
    if file.contains(':') {
        return None;
    }
    let path = resolve(page, file);
    if !path.is_empty() && !tree.paths.contains(&path) {
        return Some(format!("the link to `{file}` is broken"));
    }
    if let Some(source) = source_at(tree, &path) {
        let is_line = anchor.starts_with('L');
        let exists = anchor.is_empty() || is_line || has_heading(source, anchor);
        return (!exists).then(|| format!("`{path}` has no heading `#{anchor}`"));
    }
    // GitHub shows the README of a folder.
    let readme = normal(&Path::new(&path).join("README.md"));
    let mut pages = tree.pages.iter().filter(|page| page.is_markdown());
    let linked = pages.find(|page| page.path == path || page.path == readme)?;
    let exists = anchor.is_empty() || anchors(linked).contains(anchor);
    (!exists).then(|| format!("`{}` has no heading `#{anchor}`", linked.path))
}

/// Checks that a link with the name of an item as its text leads to a file that has this item.
fn missing_items(tree: &Tree, page: &Page, line: &str) -> Vec<String> {
    let mut problems = Vec::new();
    for link in line.split("[`").skip(1) {
        let Some((name, rest)) = link.split_once("`](") else {
            continue;
        };
        let is_path = |letter: char| letter.is_alphanumeric() || "_:".contains(letter);
        if !name.starts_with(char::is_uppercase) || !name.chars().all(is_path) {
            continue;
        }
        let file = rest.split([')', '#']).next().unwrap_or_default();
        let Some(source) = source_at(tree, &resolve(page, file)) else {
            continue;
        };
        if !defines(source, name.rsplit("::").next().unwrap_or(name)) {
            problems.push(format!("`{}` does not define `{name}`", source.path));
        }
    }
    problems
}

fn defines(source: &Source, item: &str) -> bool {
    source.tokens.windows(2).any(|pair| {
        let is_definition = matches!(
            pair[0].word(),
            Some("struct" | "enum" | "trait" | "type" | "const" | "fn")
        );
        is_definition && pair[1].word() == Some(item)
    })
}

fn has_heading(source: &Source, anchor: &str) -> bool {
    source
        .doc()
        .filter_map(|(_, text)| text.trim_start().strip_prefix('#'))
        .any(|heading| slug(heading.trim_start_matches('#')) == anchor)
}

fn source_at<'a>(tree: &'a Tree, path: &str) -> Option<&'a Source> {
    tree.sources.iter().find(|source| source.path == path)
}

/// Returns the path from the root for a link of `page`.
fn resolve(page: &Page, file: &str) -> String {
    match file {
        "" => page.path.clone(),
        _ => normal(&Path::new(&page.path).with_file_name(file)),
    }
}

/// Returns the anchors as GitHub makes them. It numbers equal headings, from the second one.
fn anchors(page: &Page) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, text) in prose(page).filter(|(_, text)| text.starts_with('#')) {
        let Some(heading) = text.trim_start_matches('#').strip_prefix(' ') else {
            continue;
        };
        let base = slug(heading);
        let (mut anchor, mut count) = (base.clone(), 0);
        while !anchors.insert(anchor) {
            count += 1;
            anchor = format!("{base}-{count}");
        }
    }
    anchors
}

fn slug(heading: &str) -> String {
    let mut parts = heading.trim().split("](");
    let first = parts.next();
    let after_links = parts.map(|rest| rest.split_once(')').map_or(rest, |(_, after)| after));
    let letters = first.into_iter().chain(after_links).flat_map(str::chars);
    letters
        .filter(|letter| letter.is_alphanumeric() || "_- ".contains(*letter))
        .map(|letter| if letter == ' ' { '-' } else { letter })
        .flat_map(char::to_lowercase)
        .collect()
}

/// Resolves `.` and `..`. A path that leaves the repository keeps its `..`.
fn normal(path: &Path) -> String {
    let mut whole = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir if whole.file_name().is_some() => _ = whole.pop(),
            Component::CurDir => {}
            other => whole.push(other),
        }
    }
    whole.to_string_lossy().replace('\\', "/")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the problems of the links in `text`, a page in `docs`.
    fn problems(text: &str) -> Vec<String> {
        let mut tree = Tree::default();
        tree.add("src/lib.rs", "pub mod retry; mod time;");
        tree.add(
            "src/retry/mod.rs",
            "//! # Long jobs\npub use a::Stop; pub struct Retry; fn new() {}",
        );
        tree.add("README.md", "# Top");
        tree.add("crates/saga/README.md", "## Steps");
        tree.add("docs/page.md", text);
        check(&tree).into_iter().map(|fault| fault.what).collect()
    }

    #[test]
    fn link_needs_its_file_and_its_heading() {
        let good = "# Own\n[a](#own) [b](../README.md#top) [c](../crates/saga#steps) [d](..)";
        assert_eq!(problems(good), [""; 0]);
        assert_eq!(problems("[a](../src/lib.rs#L1 \"title\")"), [""; 0]);
        for (link, problem) in [
            ("[a](#top)", "`docs/page.md` has no heading `#top`"),
            ("[a](../README.md#Top)", "`README.md` has no heading `#Top`"),
            ("[a]: ../README.md#x", "`README.md` has no heading `#x`"),
            ("![a](gone.svg)", "the link to `gone.svg` is broken"),
            ("[`a`](../../src)", "the link to `../../src` is broken"),
        ] {
            assert_eq!(problems(link), [problem]);
        }
    }

    #[test]
    fn anchors_are_those_of_github() {
        let headings = "# A `Stack::run`, & [b](#x)_c?\n## X\n### X\n# Größe-1";
        let links = "[a](#a-stackrun--b_c) [b](#x-1) [c](#größe-1)";
        assert_eq!(problems(&format!("{headings}\n{links}")), [""; 0]);
        assert_eq!(problems(&format!("{headings}\n[a](#x-2)")).len(), 1);
    }

    #[test]
    fn code_has_no_headings_and_no_links() {
        assert_eq!(problems("`a[0](b)` ``c`[0](d)``"), [""; 0]);
        for fence in ["```", "````", "~~~"] {
            let text = format!("{fence}sh\n# Code\n``\n[a](gone.md)\n{fence}\n[b](#code)");
            assert_eq!(problems(&text), ["`docs/page.md` has no heading `#code`"]);
        }
    }

    #[test]
    fn link_to_the_api_needs_its_heading_or_its_item() {
        let count = |text: &str, anchor: &str| {
            problems(&format!("[{text}](../src/retry/mod.rs{anchor})")).len()
        };
        assert_eq!(count("API docs", "#long-jobs"), 0);
        assert_eq!(count("API docs", "#jobs"), 1);
        assert_eq!(count("`Retry`", ""), 0);
        assert_eq!(count("`Retry::new`", ""), 0);
        assert_eq!(count("`Retry::gone`", ""), 1);
        assert_eq!(count("`Stop`", ""), 1);
    }

    #[test]
    fn only_other_crates_are_linked_on_docs_rs() {
        assert_eq!(problems("[a](https://docs.rs/metrics)"), [""; 0]);
        for path in ["", "/latest/mainstay/retry/", "-saga"] {
            assert_eq!(problems(&format!("[a]({PUBLISHED_DOCS}{path})")).len(), 1);
        }
    }
}
