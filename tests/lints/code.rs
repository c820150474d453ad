//! Rules for code that clippy does not have: features, the clock, atomics, sleeping tests, metrics
//! and events.

use crate::Fault;
use crate::source::{Kind, Source, Token, Tree, follows, group, item_length};

pub(crate) fn check(tree: &Tree) -> Vec<Fault> {
    let mut faults: Vec<_> = tree.product().flat_map(features).collect();
    faults.extend(tree.product().flat_map(words));
    faults.extend(tree.product().filter_map(orderings));
    faults.extend(tree.sources.iter().flat_map(sleepers));
    faults.extend(tree.sources.iter().flat_map(unadapted_metrics));
    faults.extend(tree.sources.iter().flat_map(unguarded_events));
    faults
}

/// A feature gates only whole items: functions, types, impls, uses and modules. Serde's attributes
/// and crate-wide attributes are exempt.
fn features(file: &Source) -> Vec<Fault> {
    let tokens = &file.tokens;
    let names_feature = |part: &[Token]| part.iter().any(|token| token.word() == Some("feature"));
    let mut faults = Vec::new();
    let mut fault = |line| {
        let what = "a feature gates something smaller than an item".to_owned();
        let remedy = "gate the function or the module; give what differs a function of its own";
        faults.push(Fault::new(&file.path, line, what, remedy));
    };
    let mut function_ends = 0;
    for at in 0..tokens.len() {
        let rest = &tokens[at..];
        if follows(rest, "fn") && rest.get(1).is_some_and(|name| name.word().is_some()) {
            function_ends = function_ends.max(at + item_length(rest));
        }
        if follows(rest, "cfg ! (") && names_feature(&rest[..2 + group(&rest[2..])]) {
            fault(tokens[at].line);
        }
        if follows(rest, "cfg_select !") && at < function_ends {
            fault(tokens[at].line);
        }
        let hash = 1 + usize::from(follows(rest, "# !"));
        if !follows(rest, "#") {
            continue;
        }
        let attribute = &rest[..hash + group(&rest[hash..])];
        let is_cfg = follows(&rest[hash..], "[ cfg (");
        let is_cfg_attr = follows(&rest[hash..], "[ cfg_attr (");
        let is_crate_wide = file.module() == "lib" && hash == 2;
        let is_serde = follows(&rest[hash..], "[ cfg_attr ( feature =")
            && rest.get(hash + 5).map(|token| &token.kind) == Some(&Kind::Text("serde".to_owned()));
        let is_item = is_cfg && at >= function_ends && begins_item(&rest[attribute.len()..]);
        let exempt = is_crate_wide || is_serde || is_item;
        if (is_cfg || is_cfg_attr) && names_feature(attribute) && !exempt {
            fault(tokens[at].line);
        }
    }
    faults
}

/// Returns true if an item follows, after its other attributes.
fn begins_item(tokens: &[Token]) -> bool {
    let items = [
        "async", "const", "enum", "fn", "impl", "mod", "static", "struct", "trait", "type", "use",
    ];
    let mut rest = tokens;
    loop {
        if follows(rest, "#") || follows(rest, "pub (") {
            rest = &rest[1 + group(&rest[1..])..];
        } else if follows(rest, "pub") {
            rest = &rest[1..];
        } else {
            let word = rest.first().and_then(Token::word);
            return word.is_some_and(|word| items.contains(&word));
        }
    }
}

/// Paths that only one module of `src` may use. `clippy.toml` would forbid them in all tests too.
fn words(file: &Source) -> Vec<Fault> {
    let rules = [
        (
            "Instant : : now",
            "src/time/mod.rs",
            "take `now` as an argument; services read `crate::time::now()`",
        ),
        (
            "std : : sync : : atomic",
            "src/sync",
            "use `crate::sync::atomic`, which loom replaces",
        ),
    ];
    let tokens = file.untested();
    let mut faults = Vec::new();
    for (word, module, remedy) in rules {
        let is_home = file.path.starts_with(module);
        for at in (0..tokens.len()).filter(|_| !is_home) {
            if follows(&tokens[at..], word) {
                let what = format!("`{}` is not allowed here", word.replace(' ', ""));
                faults.push(Fault::new(&file.path, tokens[at].line, what, remedy));
            }
        }
    }
    faults
}

/// A file with atomic orderings gives the reason.
fn orderings(file: &Source) -> Option<Fault> {
    let levels = ["Relaxed", "Acquire", "Release", "AcqRel", "SeqCst"];
    let tokens = file.untested();
    let at = (0..tokens.len()).find(|&at| {
        let level = tokens.get(at + 3).and_then(Token::word);
        follows(&tokens[at..], "Ordering : :") && level.is_some_and(|level| levels.contains(&level))
    })?;
    let is_reason = |line: &str| line.trim_start().starts_with("//") && line.contains("Ordering");
    (!file.text.lines().any(is_reason)).then(|| {
        let what = "an ordering without its reason".to_owned();
        let remedy = "add `// Ordering: ...`: the partner it pairs with, or why Relaxed suffices";
        Fault::new(&file.path, tokens[at].line, what, remedy)
    })
}

/// Tests that sleep have a paused clock. The tests of stores use real servers, which have none.
fn sleepers(file: &Source) -> Vec<Fault> {
    if file.path.starts_with("stores/") {
        return Vec::new();
    }
    let tokens = &file.tokens;
    let mut faults = Vec::new();
    for at in 0..tokens.len() {
        let rest = &tokens[at..];
        if !follows(rest, "# [ tokio : : test") {
            continue;
        }
        let attribute = 1 + group(&rest[1..]);
        let is_paused = rest[..attribute]
            .iter()
            .any(|token| token.word() == Some("start_paused"));
        let body = rest.iter().position(|token| token.is('{'));
        let body = body.map_or(&[][..], |body| &rest[body..body + group(&rest[body..])]);
        let sleeps = |token: &&Token| {
            let sleeping = ["sleep", "sleep_until", "interval"];
            token.word().is_some_and(|word| sleeping.contains(&word))
        };
        if let Some(token) = body.iter().find(sleeps).filter(|_| !is_paused) {
            let what = "a test sleeps in real time".to_owned();
            let remedy = "write `#[tokio::test(start_paused = true)]`";
            faults.push(Fault::new(&file.path, token.line, what, remedy));
        }
    }
    faults
}

/// Libraries reach the recorder only through the adapter. Otherwise a recorder of `metrics` 0.25
/// misses the series.
fn unadapted_metrics(file: &Source) -> Vec<Fault> {
    if !is_in_crate(file) || file.path.starts_with("src/telemetry/") {
        return Vec::new();
    }
    let tokens = file.untested();
    let mut faults = Vec::new();
    let mut adapter_ends = 0;
    for (at, token) in tokens.iter().enumerate() {
        let Some(word) = token.word() else { continue };
        let rest = &tokens[at + 1..];
        if word == "with_metrics_adapter" && follows(rest, "(") {
            adapter_ends = at + group(rest);
        }
        let uses_recorder = match word.trim_start_matches("describe_") {
            "counter" | "gauge" | "histogram" => follows(rest, "!") && !follows(rest, "! ="),
            "with_recorder" => follows(rest, "("),
            _ => false,
        };
        if uses_recorder && at >= adapter_ends {
            let what = format!("`{word}` bypasses the adapter for `metrics` 0.25");
            let remedy = "call it inside `with_metrics_adapter(|| ..)`";
            faults.push(Fault::new(&file.path, token.line, what, remedy));
        }
    }
    faults
}

/// Libraries emit events only through `__log!`. Otherwise a panic of the subscriber ends the task.
fn unguarded_events(file: &Source) -> Vec<Fault> {
    // This package has programs, which log as a user's program does.
    if !is_in_crate(file) || file.path.starts_with("stores/examples/") {
        return Vec::new();
    }
    let macros = ["event", "error", "warn", "info", "debug", "trace"];
    let tokens = file.untested();
    let mut faults = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let Some(word) = token.word() else { continue };
        let rest = &tokens[at + 1..];
        if macros.contains(&word) && follows(rest, "!") && !follows(rest, "! =") {
            let what = format!("`{word}!` lets a panic of the subscriber through");
            let remedy = "write `__log!(level, ..)`, the macro of src/log.rs";
            faults.push(Fault::new(&file.path, token.line, what, remedy));
        }
    }
    faults
}

/// Returns true for the sources of the main crate and of the companion crates.
fn is_in_crate(file: &Source) -> bool {
    let folders: Vec<_> = file.path.split('/').collect();
    matches!(
        folders[..],
        ["src", ..] | ["stores" | "crates", _, "src", ..]
    )
}
