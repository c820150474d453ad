//! Sources add up in their order: code, files, an applied value, environment variables.

use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use mainstay::bulkhead::BulkheadConfig;
use mainstay::stack::{Registry, Stack, StackHandle};
use mainstay::timeout::TimeoutLayer;
use serde_json::{Value, json};
use test_support::Events;
use tokio::time::sleep;

use crate::defaults::value;
use crate::file::Folder;

const SECOND: Duration = Duration::from_secs(1);

/// Builds a client with two attempts, and returns the handle that keeps it listed.
pub(crate) fn client(name: &str, registry: &Registry) -> StackHandle {
    let stack = Stack::client(name).retry(2).registry(registry);
    stack.build().unwrap().handle().clone()
}

fn summary(stack: &StackHandle) -> Value {
    let paths = ["retry.attempts", "timeout.limit", "bulkhead.concurrency"];
    paths.iter().map(|path| value(stack, path)).collect()
}

#[test]
fn files_add_up_and_keep_their_order_when_reloaded() {
    let (first, second, registry) = (Folder::new(), Folder::new(), Registry::new());
    let (mail, events) = (client("mail", &registry), Events::capture());
    let load = |folder: &Folder, text| registry.load(folder.write(text)).unwrap();
    load(&first, "mail = { retry = 3, timeout = '1s' }");
    load(&second, "mail = { retry = 4, bulkhead = 5 }");
    assert_eq!(summary(&mail), json!([4, "1s", 5]));
    load(&first, "mail = { retry = 6, timeout = '2s' }");
    assert_eq!(summary(&mail), json!([4, "2s", 5]));
    let [loser, winner] = [&first, &second].map(|folder| folder.path("stacks.toml"));
    let overrides = format!("{} overrides {}", winner.display(), loser.display());
    assert!(events.fields().last().unwrap().contains(&overrides));

    load(&second, "mail.bulkhead = 5");
    assert_eq!(summary(&mail), json!([6, "2s", 5]));
    registry.unload(&loser).unwrap();
    registry.unload(&loser).unwrap_err();
    assert_eq!(summary(&mail), json!([2, "30s", 5]));
}

#[test]
fn two_spellings_of_a_path_are_one_source() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let mail = client("mail", &registry);
    registry.load(folder.write("mail.retry = 3")).unwrap();
    folder.write("# no settings");
    registry.load(folder.path("./stacks.toml")).unwrap();
    assert_eq!(value(&mail, "retry.attempts"), 2);
}

#[test]
fn applied_value_overrides_only_what_it_names() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let (mail, search) = (client("mail", &registry), client("search", &registry));
    registry.apply(json!({ "mail": { "retry": "4" } })).unwrap();
    let file = folder.write("mail = { retry = 3, timeout = '1s' }\nsearch.retry = 7");
    registry.load(file).unwrap();
    assert_eq!(summary(&mail), json!([4, "1s", 10_000]));
    registry.apply(json!({})).unwrap();
    assert_eq!(summary(&mail), json!([3, "1s", 10_000]));
    assert_eq!(value(&search, "retry.attempts"), 7);
}

#[test]
fn contradiction_of_two_files_is_named_at_its_line() {
    let (first, second, registry) = (Folder::new(), Folder::new(), Registry::new());
    let stack = Stack::client("mail").deadline(Duration::MAX);
    let _mail = stack.registry(&registry).build().unwrap();
    let path = first.write("\nmail.timeout = '5s'");
    registry.load(&path).unwrap();
    let error = registry.load(second.write("mail.deadline = '1s'"));
    let error = error.unwrap_err();
    assert_eq!((error.path(), error.line()), (Some(&*path), Some(2)));
}

#[test]
fn load_leaves_the_handle_changes_of_other_stacks_alone() {
    let (first, second, registry) = (Folder::new(), Folder::new(), Registry::new());
    let (mail, _search) = (client("mail", &registry), client("search", &registry));
    registry.load(first.write("mail.bulkhead = 5")).unwrap();
    mail.reconfigure([BulkheadConfig::from(9).into()]).unwrap();
    registry.load(second.write("search.retry = 3")).unwrap();
    assert_eq!(value(&mail, "bulkhead.concurrency"), 9);
}

#[test]
fn layers_of_one_kind_each_get_their_own_settings_back() {
    let registry = Registry::new();
    let layers = [1, 2].map(|seconds| TimeoutLayer::new("mail", seconds * SECOND).unwrap());
    let limits = || {
        layers
            .each_ref()
            .map(|layer| layer.handle().limit().as_secs())
    };
    registry.add("mail", layers.each_ref().map(|layer| layer.handle().into()));
    registry
        .apply(json!({ "mail": { "timeout": "5s" } }))
        .unwrap();
    assert_eq!(limits(), [5, 5]);
    registry.apply(json!({})).unwrap();
    assert_eq!(limits(), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn two_watched_files_do_not_undo_each_other() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let mail = client("mail", &registry);
    let [first, second] = ["z.toml", "a.toml"].map(|name| folder.path(name));
    let _watches = [&first, &second].map(|path| registry.watch(path));
    fs::write(&second, "mail.retry = 4\n").unwrap();
    sleep(6 * SECOND).await;
    fs::write(&first, "mail = { retry = 3, timeout = '1s' }\n").unwrap();
    sleep(6 * SECOND).await;
    for _ in 0..60 {
        assert_eq!(summary(&mail), json!([4, "1s", 10_000]));
        sleep(SECOND / 2).await;
    }
}

/// A test cannot set variables of its own process, so this one runs itself again.
#[test]
fn variables_override_files_and_are_named_in_errors() {
    if env::var_os("GOOD__SEARCH_API__RETRY").is_some() {
        return with_variables();
    }
    let name = "file_sources::variables_override_files_and_are_named_in_errors";
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", name]).envs([
        ("GOOD__SEARCH_API__RETRY", "4"),
        (
            "GOOD__SEARCH_API__BREAKER__WINDOW",
            "{ count = { calls = 50 } }",
        ),
        ("GOOD__LATER__TIMEOUT__LIMIT", " 1m 30s "),
        ("GOOD_SERVICE_HOST", "not a setting"),
        ("GOODS__SEARCH_API__RETRY", "not a setting"),
        ("ZERO__SEARCH_API__RETRY__ATTEMPTS", "0"),
        ("ZERO__LATER__RETRY", "1"),
        ("MANY__SEARCH_API__BREAKER__PROBES", "2"),
        ("MANY__SEARCH_API__BREAKER__PROBE_SUCCESSES", "3"),
        ("SLIP__SERCH_API__RETRY", "4"),
        ("FLAT_SEARCH_API_RETRY_ATTEMPTS", "4"),
        ("TEXT__SEARCH_API__RETRY", "4\nlater.retry = 5"),
    ]);
    let output = child.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("ok. 1 passed"), "{printed}");
}

fn with_variables() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let search = client("Search-API", &registry);
    registry.load_env("GOOD").unwrap();
    let file = folder.write("Search-API = { retry = 3, timeout = '1s' }");
    registry.load(file).unwrap();
    let applied = json!({ "Search-API": { "retry": 5, "bulkhead": 6 } });
    registry.apply(applied).unwrap();
    for (prefix, start) in [
        (
            "ZERO",
            "ZERO__SEARCH_API__RETRY__ATTEMPTS: search_api.retry.attempts is 0, but must",
        ),
        (
            "SLIP_",
            "SLIP__SERCH_API__RETRY: serch_api: there is no stack with this name; did",
        ),
        (
            "FLAT",
            "FLAT_SEARCH_API_RETRY_ATTEMPTS: write two underscores between the names",
        ),
        (
            "TEXT",
            "TEXT__SEARCH_API__RETRY: search_api.retry is \"4 later.retry = 5\", but",
        ),
    ] {
        let error = registry.load_env(prefix).unwrap_err().to_string();
        assert!(error.starts_with(start), "{error}");
    }
    let error = registry.load_env("MANY").unwrap_err().to_string();
    assert!(error.ends_with("; `probes` is 2"), "{error}");
    assert_eq!(summary(&search), json!([4, "1s", 6]));
    assert_eq!(value(&search, "breaker.window")["count"]["calls"], 50);
    let later = client("later", &registry);
    assert_eq!(summary(&later), json!([2, "1m 30s", 10_000]));
}
