//! The lints themselves, on small repositories.

use crate::faults;
use crate::source::Tree;

/// Checks a small repository with the file `path`. Each fault must begin with the text in
/// `expected`.
fn with(path: &str, text: &str, expected: &[&str]) {
    let mut tree = Tree::default();
    for pattern in ["breaker", "retry", "timeout"] {
        let root = format!("src/{pattern}/mod.rs");
        if root != path {
            tree.add(
                &root,
                "//! | `mainstay_known_total` | known |\nmod policy;\n",
            );
        }
    }
    tree.add("src/telemetry/mod.rs", "//! `mainstay_known_total`");
    tree.add(
        "src/telemetry/calls.rs",
        "fn f() { s.counter(\"mainstay_known_total\") }",
    );
    tree.add(path, text);
    let faults = faults(&tree);
    let agree = faults.len() == expected.len()
        && std::iter::zip(&faults, expected).all(|(fault, start)| fault.starts_with(start));
    assert!(
        agree,
        "{path}: {text}\nfound {faults:#?}\nexpected {expected:#?}"
    );
}

#[test]
fn patterns_that_use_each_other_are_found() {
    let file = "src/retry/policy.rs";
    with(
        file,
        "use crate::breaker::State;",
        &["src/retry/policy.rs:1: `retry` uses `crate::breaker`"],
    );
    with(
        file,
        "\nfn f(x: crate::http::X) {}",
        &["src/retry/policy.rs:2: `retry` uses `crate::http`"],
    );
    with(
        file,
        "use crate::{error::{Kind, X},\n time::now, timeout};",
        &["src/retry/policy.rs:2: `retry` uses `crate::timeout`"],
    );
    with(
        file,
        "use super::super::timeout;",
        &["src/retry/policy.rs:1: a path goes through"],
    );
    with(
        "src/retry/mod.rs",
        "use super::timeout;",
        &["src/retry/mod.rs:1: `retry` uses"],
    );
    with(
        file,
        "#[cfg(test)]\nmod tests {\n use crate::timeout::T;\n use super::super::X; }",
        &["src/retry/policy.rs:3: `retry` uses `crate::timeout`"],
    );
    with(file, "use crate::error::Kind; // not crate::timeout", &[]);
}

#[test]
fn only_protocols_and_stack_of_a_pattern_use_higher_levels() {
    with("src/cache/mod.rs", "use crate::error::Kind;", &[]);
    with(
        "src/cache/mod.rs",
        "use crate::http::X;",
        &["src/cache/mod.rs:1: `cache` uses `crate::http`"],
    );
    with(
        "src/retry/protocols.rs",
        "use crate::{grpc::X, http::Y};",
        &[],
    );
    with(
        "src/retry/protocols.rs",
        "use crate::stack::X;",
        &["src/retry/protocols.rs:1: `retry` uses `crate::stack`"],
    );
    with(
        "src/retry/stack.rs",
        "use crate::stack::X;",
        &["src/retry/stack.rs:1: `retry` uses `crate::stack`"],
    );
    with(
        "src/error/stack.rs",
        "use crate::stack::X;",
        &["src/error/stack.rs:1: `error` uses `crate::stack`"],
    );
}

#[test]
fn core_modules_and_the_test_kit_use_no_pattern() {
    with(
        "src/time/mod.rs",
        "use crate::retry::R;",
        &["src/time/mod.rs:1: `time` uses `crate::retry`"],
    );
    with(
        "src/test_util/probe.rs",
        "use crate::retry::R;",
        &["src/test_util/probe.rs:1: `test_util` uses"],
    );
    let uses_the_kit = "use crate::test_util::Probe;";
    with("src/retry/random_tests/world.rs", uses_the_kit, &[]);
    with("src/retry/policy/tests.rs", uses_the_kit, &[]);
    with(
        "src/retry/policy.rs",
        uses_the_kit,
        &["src/retry/policy.rs:1: `retry` uses"],
    );
    with("src/retry/policy.rs", "use crate::Kind;", &[]);
    with(
        "src/retry/policy.rs",
        "use crate::gone;",
        &["src/retry/policy.rs:1: `retry` uses"],
    );
    with(
        "src/stray.rs",
        "",
        &["src/stray.rs:1: `stray` has no level"],
    );
    with(
        "src/lib.rs",
        "pub use error::Kind;\npub use retry::R;",
        &["src/lib.rs:2: the root re-exports"],
    );
    with(
        "src/time/mod.rs",
        "use mainstay::Kind;",
        &["src/time/mod.rs:1: a path goes through `mainstay::`"],
    );
    with("src/http/retry.rs", "use crate::retry::R;", &[]);
}

#[test]
fn modules_that_use_each_other_are_found() {
    let circles = |last: &str| {
        let mut tree = Tree::default();
        tree.add("src/error/mod.rs", "use crate::value::Name;");
        tree.add("src/value/mod.rs", "use crate::time::now;");
        tree.add("src/time/mod.rs", last);
        let faults = faults(&tree).into_iter();
        let circles = faults.filter(|fault| fault.contains("use each other"));
        circles.count()
    };
    assert_eq!(circles("use crate::value::Rng;"), 2);
    assert_eq!(circles("use crate::error::Kind;"), 3);
    assert_eq!(circles("#[serde(with = \"crate::value::form\")] a: u8"), 2);
    assert_eq!(circles("use crate::sync::Number;"), 0);
    let tests = "fn f() {}\n#[cfg(test)]\nmod tests { use crate::error::Kind; }";
    assert_eq!(circles(tests), 0);
}

#[test]
fn file_names_and_module_roots_are_checked() {
    with(
        "src/error/utils.rs",
        "",
        &["src/error/utils.rs:1: a file name without meaning"],
    );
    with("src/retry/policy/tests.rs", "", &[]);
    with(
        "src/cache/layer.rs",
        "",
        &["src/cache/mod.rs:1: a pattern without a `mod.rs`"],
    );
}

#[test]
fn a_feature_gates_whole_items_only() {
    let file = "src/retry/policy.rs";
    let gate = "#[cfg(feature = \"x\")]";
    let items = [
        "fn f() {}",
        "pub const fn f() {}",
        "pub use a::B;",
        "#[derive(Debug)]\npub(crate) struct S;",
        "impl S {}",
        "mod a { fn f() {} }",
        "#[path = \"a\"]\npub(crate) mod a;",
    ];
    for item in items {
        with(file, &format!("{gate}\n{item}"), &[]);
        with(
            file,
            &format!("fn before() {{}}\nimpl T {{ {gate} {item} }}"),
            &[],
        );
    }
    let test = "#[cfg(all(test, feature = \"x\"))]\npub use a::B;";
    with(file, test, &[]);

    let smaller = [
        format!("fn f() {{ {gate} g(); }}"),
        format!("fn f() {{ {gate} use a::B; }}"),
        format!("fn f() {{ match a {{ {gate} 1 => 2, _ => 3 }} }}"),
        format!("fn f({gate} a: u8) {{}}"),
        format!("struct S {{ {gate} a: u8 }}"),
        format!("enum E {{ {gate} A }}"),
        format!("const A: [u8; 1] = [{gate} 1];"),
        "fn f() { if cfg!(feature = \"x\") {} }".to_owned(),
        "#[cfg_attr(feature = \"x\", derive(Debug))] struct S;".to_owned(),
    ];
    for code in smaller {
        let expected = &["src/retry/policy.rs:1: a feature gates something smaller than an item"];
        with(file, &code, expected);
    }
    let serde = "struct S { #[cfg_attr(feature = \"serde\", serde(default))] a: u8 }";
    with(file, serde, &[]);
}

#[test]
fn misplaced_clocks_atomics_and_sleeps_are_found() {
    let file = "src/retry/policy.rs";
    with(
        file,
        "fn f() { Instant::now() }",
        &["src/retry/policy.rs:1: `Instant::now` is not allowed here"],
    );
    with("src/time/mod.rs", "fn f() { Instant::now() }", &[]);
    with(
        file,
        "use std::sync::atomic::X;",
        &["src/retry/policy.rs:1: `std::sync::atomic`"],
    );
    with(
        file,
        "fn f() { a.load(Ordering::Relaxed) }",
        &["src/retry/policy.rs:1: an ordering"],
    );
    with(
        file,
        "// Ordering: alone.\nfn f() { a.load(Ordering::Relaxed) }",
        &[],
    );
    with(file, "fn f() { a.cmp(b) == Ordering::Less }", &[]);
    let sleeper = "async fn f() {\n tokio::time::sleep(x).await }";
    with(
        "tests/a.rs",
        &format!("#[tokio::test]\n{sleeper}"),
        &["tests/a.rs:3: a test sleeps"],
    );
    with(
        "tests/a.rs",
        &format!("#[tokio::test(start_paused = true)]\n{sleeper}"),
        &[],
    );
}

#[test]
fn metrics_that_bypass_the_adapter_are_found() {
    with(
        "stores/redis/src/lib.rs",
        "fn f() { with_metrics_adapter(|| counter!(A)).increment(1);
            metrics::gauge!(B).set(counter != 1);
            describe_histogram!(C, D);
            with_recorder(|_| ()); }",
        &[
            "stores/redis/src/lib.rs:2: `gauge` bypasses",
            "stores/redis/src/lib.rs:3: `describe_histogram` bypasses",
            "stores/redis/src/lib.rs:4: `with_recorder` bypasses",
        ],
    );
}

#[test]
fn metrics_need_a_name_a_page_and_a_description() {
    let file = "src/retry/policy.rs";
    let counter = |name: &str| format!("fn f() {{ s.counter_by(\n\"{name}\", k, v) }}");
    with(file, &counter("mainstay_known_total"), &[]);
    with(
        file,
        &counter("retries_total"),
        &["src/retry/policy.rs:2: a counter_by is called"],
    );
    let unlisted = &["src/retry/policy.rs:2: `mainstay_new_total` is not documented"];
    with(file, &counter("mainstay_new_total"), unlisted);
    with(
        "src/retry/mod.rs",
        "//! `mainstay_known_total`\n//! `mainstay_gone_total`",
        &["src/retry/mod.rs:2: there is no metric `mainstay_gone_total`"],
    );
    with(
        "stores/redis/README.md",
        "`mainstay_redis::connect`, `mainstay_redis_gone_total`",
        &["stores/redis/README.md:1: there is no metric `mainstay_redis_gone_total`"],
    );
    with(
        "stores/redis/src/server.rs",
        "/// `mainstay_redis_seconds`
        fn f() { with_metrics_adapter(|| histogram!(\"mainstay_redis_seconds\")) }",
        &[],
    );
}

#[test]
fn pages_may_only_name_things_that_exist() {
    let page = "docs/page.md";
    with(
        page,
        "see `src/retry/mod.rs`, `src/retry/`... and <src/retry/mod.rs>",
        &[],
    );
    with(
        page,
        "\nsee src/gone.rs.",
        &["docs/page.md:2: there is no `src/gone.rs`"],
    );
    with(
        page,
        "[a](../src/retry/mod.rs) [b](https://x.y/z) [c](#there)\n# There",
        &[],
    );
    with(
        page,
        "[a](gone.md)",
        &["docs/page.md:1: the link to `gone.md` is broken"],
    );
    with(page, "`mainstay::retry::X`, `mainstay::Kind`", &[]);
    with(
        page,
        "`mainstay::gone::X`",
        &["docs/page.md:1: there is no module `mainstay::gone`"],
    );
    with(
        page,
        "`mainstay_gone_total`",
        &["docs/page.md:1: there is no metric"],
    );
}

#[test]
fn long_comments_are_found() {
    let file = "src/retry/policy.rs";
    let long = format!("\n// {}", "x".repeat(98));
    let expected = &["src/retry/policy.rs:2: a comment longer than 100 columns"];
    with(file, &long, expected);
}

#[test]
fn events_without_our_macro_are_found() {
    for file in ["src/retry/x.rs", "stores/x/src/a.rs", "crates/x/src/a.rs"] {
        for name in ["event", "error", "warn", "info", "debug", "trace"] {
            let found = format!("{file}:1: `{name}!` lets a panic");
            with(file, &format!("fn f() {{ {name}!(a) }}"), &[&found]);
            with(
                file,
                &format!("fn f() {{ tracing::{name}!(a) }}"),
                &[&found],
            );
        }
        with(file, "fn f() { crate::__log!(warn, a); error != b }", &[]);
    }
    with("examples/x.rs", "fn f() { tracing::warn!(a) }", &[]);
}

#[test]
fn unsafe_samples_are_found() {
    let page = |code: &str| format!("Text\n```rust\n{code}\n```\n");
    let keys = "IdempotencyLayer::http(name, config, store)";
    for (code, fault) in [
        (keys, "x.md:2: a keyed route"),
        ("endpoint.connect_lazy()", "x.md:2: a channel"),
        ("fn pool() {\nPool::builder()\n}", "x.md:2: a sample has"),
        ("PgPoolOptions::new()", "x.md:2: a sample has"),
    ] {
        with("x.md", &page(code), &[fault]);
    }
    with("x.md", &page(&format!("{keys}.required()")), &[]);
    with("examples/x.rs", keys, &["examples/x.rs:1: a keyed route"]);
}
