//! Links in Markdown files lead to a file, a heading or a public module that exists.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use crate::Fault;
use crate::source::{Page, Tree, follows};

const API: &str = "https://docs.rs/mainstay/latest/mainstay/";

pub(crate) fn check(tree: &Tree) -> Vec<Fault> {
    let mut faults = Vec::new();
    for page in tree.pages.iter().filter(|page| page.is_markdown()) {
        for (line, text) in prose(page) {
            let text = without_code(text);
            let broken = targets(&text).filter_map(|target| problem(tree, page, target));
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
    if let Some(path) = file.strip_prefix(API) {
        return (!is_in_api(tree, path)).then(|| format!("the API has no `{path}`"));
    }
    if file.contains(':') {
        return None;
    }
    let path = match file {
        "" => page.path.clone(),
        _ => normal(&Path::new(&page.path).with_file_name(file)),
    };
    if !path.is_empty() && !tree.paths.contains(&path) {
        return Some(format!("the link to `{file}` is broken"));
    }
    // GitHub shows the README of a folder.
    let readme = normal(&Path::new(&path).join("README.md"));
    let mut pages = tree.pages.iter().filter(|page| page.is_markdown());
    let linked = pages.find(|page| page.path == path || page.path == readme)?;
    let exists = anchor.is_empty() || anchors(linked).contains(anchor);
    (!exists).then(|| format!("`{}` has no heading `#{anchor}`", linked.path))
}

/// Returns true if each module of `path` is public, and if the sources name the item at its end.
fn is_in_api(tree: &Tree, path: &str) -> bool {
    let (modules, file) = match path.rsplit_once('/').unwrap_or(("", path)) {
        (modules, file) if file.contains('.') => (modules, file),
        _ => (path, ""),
    };
    let mut parent = "lib";
    for module in modules.split('/').filter(|module| !module.is_empty()) {
        let declaration = format!("pub mod {module}");
        let mut files = tree.product().filter(|file| file.module() == parent);
        let is_public = files
            .any(|file| (0..file.tokens.len()).any(|at| follows(&file.tokens[at..], &declaration)));
        if !is_public {
            return false;
        }
        parent = modules.split('/').next().unwrap_or(module);
    }
    let mut tokens = tree.product().flat_map(|file| &file.tokens);
    match file.split('.').collect::<Vec<_>>()[..] {
        [_kind, item, "html"] => tokens.any(|token| token.word() == Some(item)),
        _ => true,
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
        tree.add("src/retry/mod.rs", "pub mod budget; pub struct RetryLayer;");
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
    fn link_to_the_api_needs_a_public_module() {
        let count = |path: &str| problems(&format!("[a]({API}{path})")).len();
        for path in ["", "retry", "retry/#a", "retry/budget/index.html"] {
            assert_eq!(count(path), 0, "{path}");
        }
        for path in ["gone/", "gone", "time/", "retry/gone/", "struct.Gone.html"] {
            assert_eq!(count(path), 1, "{path}");
        }
        assert_eq!(count("retry/struct.RetryLayer.html#method.new"), 0);
    }
}
