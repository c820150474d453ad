//! Which module may use which: core modules, then patterns, then adapters, then the stack.

use std::collections::{BTreeMap, BTreeSet};

use crate::Fault;
use crate::source::{Kind, Source, Token, Tree, follows, group};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    Core,
    TestKit,
    Pattern,
    Adapter,
    Stack,
}

/// The modules at the root of the crate. Every other folder is a pattern.
const LEVELS: &[(&str, Level)] = &[
    ("accessors", Level::Core),
    ("budget", Level::Core),
    ("classify", Level::Core),
    ("context", Level::Core),
    ("error", Level::Core),
    ("guess", Level::Core),
    ("guide", Level::Core),
    ("layer", Level::Core),
    ("log", Level::Core),
    ("replay", Level::Core),
    ("settings", Level::Core),
    ("signal", Level::Core),
    ("sync", Level::Core),
    ("telemetry", Level::Core),
    ("thread_local", Level::Core),
    ("time", Level::Core),
    ("transport", Level::Core),
    ("value", Level::Core),
    ("failure_history", Level::Core),
    ("test_util", Level::TestKit),
    ("grpc", Level::Adapter),
    ("http", Level::Adapter),
    ("schedule", Level::Stack),
    ("shutdown", Level::Stack),
    ("stack", Level::Stack),
    ("status", Level::Stack),
];

pub(crate) fn of(tree: &Tree, module: &str) -> Option<Level> {
    let listed = LEVELS.iter().find(|(name, _)| *name == module);
    let folder = format!("src/{module}/");
    let is_folder = || tree.product().any(|file| file.path.starts_with(&folder));
    listed
        .map(|(_, level)| *level)
        .or_else(|| is_folder().then_some(Level::Pattern))
}

/// Returns the level of a file that joins its pattern to the adapters.
fn joined(tree: &Tree, file: &Source) -> Option<Level> {
    let is_in_pattern = of(tree, file.module()) == Some(Level::Pattern);
    (is_in_pattern && file.stem() == "protocols").then_some(Level::Adapter)
}

/// Returns true if a module of one level may use a module of the level `used`.
const fn may_use(level: Level, used: Level) -> bool {
    match level {
        Level::Core | Level::TestKit | Level::Pattern => matches!(used, Level::Core),
        Level::Adapter => matches!(used, Level::Core | Level::Pattern),
        Level::Stack => !matches!(used, Level::TestKit),
    }
}

pub(crate) fn check(tree: &Tree) -> Vec<Fault> {
    let mut faults: Vec<_> = tree
        .product()
        .flat_map(|file| check_file(tree, file))
        .collect();
    faults.extend(circles(tree));
    faults
}

/// For each module, the modules that it uses outside tests, with the first place that does.
type Uses<'a> = BTreeMap<&'a str, BTreeMap<String, (&'a str, usize)>>;

/// No two modules use each other, directly or through other modules.
fn circles(tree: &Tree) -> Vec<Fault> {
    let mut uses = Uses::new();
    for file in tree
        .product()
        .filter(|file| !file.is_test_module() && joined(tree, file).is_none())
    {
        let end = file.untested().last().map_or(0, |token| token.line);
        let all = named(file).into_iter().chain(named_in_strings(file));
        for (line, used) in all.filter(|(line, used)| *line <= end && used != file.module()) {
            let used_by = uses.entry(file.module()).or_default();
            used_by.entry(used).or_insert((&file.path, line));
        }
    }
    let mut faults = Vec::new();
    for (module, used) in &uses {
        for (used, (path, line)) in used {
            if reaches(&uses, used, module, &mut BTreeSet::new()) {
                let what = format!("`{module}` and `{used}` use each other");
                let remedy = "move the shared item into the lower module";
                faults.push(Fault::new(path, *line, what, remedy));
            }
        }
    }
    faults
}

fn reaches<'a>(uses: &'a Uses<'_>, from: &'a str, to: &str, seen: &mut BTreeSet<&'a str>) -> bool {
    let mut next = uses.get(from).into_iter().flat_map(BTreeMap::keys);
    from == to || (seen.insert(from) && next.any(|next| reaches(uses, next, to, seen)))
}

/// The modules that serde's attributes name: `with = "crate::settings::duration"`.
fn named_in_strings(file: &Source) -> impl Iterator<Item = (usize, String)> {
    file.tokens.iter().filter_map(|token| match &token.kind {
        Kind::Text(text) => {
            let module = text.strip_prefix("crate::")?.split("::").next()?;
            Some((token.line, module.to_owned()))
        }
        Kind::Word(_) | Kind::Mark(_) => None,
    })
}

fn check_file(tree: &Tree, file: &Source) -> Vec<Fault> {
    let module = file.module();
    if module == "lib" {
        return check_root(tree, file);
    }
    let fault = |line, what: String, remedy| Fault::new(&file.path, line, what, remedy);
    let Some(level) = joined(tree, file).or_else(|| of(tree, module)) else {
        let remedy = "make it a folder, or add it to tests/lints/levels.rs";
        return vec![fault(1, format!("`{module}` has no level"), remedy)];
    };
    let mut faults = Vec::new();
    for (line, named) in named(file) {
        let what = format!("`{module}` uses `crate::{named}`");
        match of(tree, &named) {
            _ if named == module => {}
            // gRPC builds on HTTP, and `protocols.rs` uses both.
            Some(Level::Adapter) if level == Level::Adapter && module != "http" => {}
            // Modules of tests and the suites for stores may use `test_util`.
            Some(Level::TestKit) if file.is_test_module() || file.path.contains("/conformance") => {
            }
            // The root re-exports items of core modules, and has the macro of `log`.
            None if named.starts_with(char::is_uppercase) || named == "__log" => {}
            Some(used) if may_use(level, used) => {}
            Some(used) => faults.push(fault(
                line,
                format!("{what}: {level:?} may not use {used:?}"),
                "move what both modules need to a core module",
            )),
            None => faults.push(fault(
                line,
                format!("{what}, which is not a module"),
                "name the module that the item lives in",
            )),
        }
    }
    faults.extend(past_the_module(file));
    faults
}

/// The root re-exports only core modules, so that `mainstay::X` never depends on a feature.
fn check_root(tree: &Tree, file: &Source) -> Vec<Fault> {
    let tokens = &file.tokens;
    let exports = (0..tokens.len()).filter(|&at| follows(&tokens[at..], "pub use"));
    let named = exports.filter_map(|at| tokens.get(at + 2));
    named
        .filter(|token| token.word().and_then(|word| of(tree, word)) != Some(Level::Core))
        .map(|token| {
            let what = format!("the root re-exports from {:?}", token.word());
            let remedy = "re-export only core modules; users name the others by module";
            Fault::new(&file.path, token.line, what, remedy)
        })
        .collect()
}

/// The modules that a file names by `crate::`, or by `super::` where that is the root.
pub(crate) fn named(file: &Source) -> Vec<(usize, String)> {
    let depth = file.path.matches('/').count();
    let is_in_root = depth == 1 || (depth == 2 && file.stem() == "mod");
    let untested = file.untested().len();
    let mut named = Vec::new();
    for at in 0..file.tokens.len() {
        let rest = &file.tokens[at..];
        if follows(rest, "crate : :") || (at < untested && is_in_root && follows(rest, "super : :"))
        {
            named.extend(heads(&rest[3..]));
        }
    }
    named
}

/// The first word of a path, or of each path in a group.
fn heads(tokens: &[Token]) -> Vec<(usize, String)> {
    let head = |token: &Token| Some((token.line, token.word()?.to_owned()));
    let Some(first) = tokens.first() else {
        return Vec::new();
    };
    if !first.is('{') {
        return head(first).into_iter().collect();
    }
    let mut heads = Vec::new();
    let mut at = 1;
    while at < group(tokens) {
        heads.extend(head(&tokens[at]));
        while !tokens[at].is(',') && !tokens[at].is('}') {
            at += group(&tokens[at..]);
        }
        at += 1;
    }
    heads
}

/// Paths that hide the module they use.
fn past_the_module(file: &Source) -> impl Iterator<Item = Fault> {
    let tokens = file.untested();
    let supers = (0..tokens.len())
        .filter(|&at| follows(&tokens[at..], "super : : super"))
        .map(|at| (tokens[at].line, "super::super"));
    let itself = (0..file.tokens.len())
        .filter(|&at| follows(&file.tokens[at..], "mainstay : :"))
        .map(|at| (file.tokens[at].line, "mainstay::"));
    supers.chain(itself).map(|(line, path)| {
        let what = format!("a path goes through `{path}`");
        Fault::new(&file.path, line, what, "write it from `crate::`")
    })
}
