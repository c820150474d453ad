//! A table may be for a stack that is built later, or that has ended.

use std::fmt::Write as _;
use std::time::Duration;

use mainstay::stack::{Registry, Stack};
use mainstay::trace::TraceServerLayer;
use serde_json::json;
use test_support::{Events, Metrics};
use tokio::time::sleep;
use tracing::Level;

use crate::defaults::value;
use crate::file::Folder;
use crate::file_sources::client;

const SECOND: Duration = Duration::from_secs(1);

pub(crate) fn warnings(events: &Events) -> Vec<String> {
    let lines = events.lines().into_iter();
    let warnings = lines.filter(|line| line.level == Level::WARN);
    warnings.map(|line| line.fields).collect()
}

#[test]
fn late_stack_gets_its_table_and_its_end_blocks_no_change() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let (orders, events) = (client("orders", &registry), Events::capture());
    let load = |limit| {
        registry.load(folder.write(format!("orders.bulkhead = {limit}\nexport.bulkhead = 2")))
    };
    load(250).unwrap();
    assert_eq!(value(&orders, "bulkhead.concurrency"), 250);
    assert!(warnings(&events)[0].contains("detail=export.bulkhead; check the names"));
    for _ in 0..2 {
        let export = client("export", &registry);
        assert_eq!(value(&export, "bulkhead.concurrency"), 2);
    }
    let _similar = client("exports", &registry);
    load(50).unwrap();
    assert_eq!(value(&orders, "bulkhead.concurrency"), 50);
    assert_eq!(warnings(&events).len(), 1);
}

#[test]
fn gauge_counts_the_tables_that_no_stack_has_used() {
    let (metrics, registry) = (Metrics::of("registry", "settings"), Registry::new());
    let unused = || metrics.value("mainstay_settings_unused_tables", None);
    let apply = |settings| metrics.record(|| registry.apply(settings).unwrap());
    let settings = json!({
        "orders": { "retry": 3, "trace": "off" },
        "import": { "optional": true, "retry": 3 },
    });
    apply(settings.clone());
    assert!((unused() - 2.0).abs() < 0.1);
    let _orders = client("orders", &registry);
    apply(settings);
    assert!((unused() - 1.0).abs() < 0.1, "the stack has no trace layer");
    let trace = TraceServerLayer::new("orders");
    registry.add("orders", [trace.handle().into()]);
    assert_eq!(json!(trace.handle().config())["enabled"], false);
    assert!(unused().abs() < 0.1);
}

#[test]
fn typo_is_rejected_unless_the_table_is_optional() {
    let registry = Registry::new();
    let _known = [client("orders", &registry), client("shard-1", &registry)];
    let error = registry.apply(json!({ "order": { "retry": 3 } }));
    assert!(
        error
            .unwrap_err()
            .to_string()
            .contains("did you mean `orders`?")
    );
    let optional = json!({ "order": { "retry": 3, "optional": true }, "shard-2": { "retry": 4 } });
    registry.apply(optional).unwrap();
    assert_eq!(value(&client("order", &registry), "retry.attempts"), 3);
    assert_eq!(value(&client("shard-2", &registry), "retry.attempts"), 4);
}

#[test]
fn table_of_a_later_stack_is_checked_at_once() {
    for (table, field) in [
        (json!({ "retyr": 3 }), "export.retyr"),
        (json!({ "retry": { "attemps": 3 } }), "export.retry.attemps"),
        (json!({ "timeout": 5 }), "export.timeout"),
        (json!({ "bulkhead": 0 }), "export.bulkhead"),
        (json!({ "preset": "fast" }), "export.preset"),
        (json!({ "optional": "maybe" }), "export.optional"),
        (
            json!({ "keys": { "a": { "retry": 0 } } }),
            "export.keys.a.retry",
        ),
        (json!(5), "export"),
    ] {
        let error = Registry::new().apply(json!({ "export": table }));
        assert_eq!(error.unwrap_err().field(), Some(field));
    }
}

#[test]
fn later_stack_that_contradicts_its_table_keeps_its_code() {
    let (metrics, registry) = (Metrics::of("registry", "settings"), Registry::new());
    let table = json!({ "export": { "timeout": "5s", "retry": 9 } });
    metrics.record(|| registry.apply(table).unwrap());
    let events = Events::capture();
    let export = Stack::client("export").deadline(SECOND).registry(&registry);
    let export = export.build().unwrap();
    assert_eq!(value(export.handle(), "retry.attempts"), 3);
    assert!(warnings(&events)[0].contains("export.timeout is \"5s\", but must be at most"));
    assert!(metrics.value("mainstay_settings_rejected", None) > 0.5);
}

#[tokio::test(start_paused = true)]
async fn watch_tries_a_rejected_file_again_for_a_new_stack() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let (_orders, events) = (client("orders", &registry), Events::capture());
    let _watch = registry.watch(folder.write("order.retry = 3"));
    sleep(6 * SECOND).await;
    let _other = client("mail", &registry);
    sleep(6 * SECOND).await;
    assert_eq!(warnings(&events).len(), 1, "the same error is logged once");
    let order = client("order", &registry);
    sleep(6 * SECOND).await;
    assert_eq!(value(&order, "retry.attempts"), 3);
}

/// Allocations stand for the time, which depends on the machine.
#[test]
fn work_grows_with_the_number_of_stacks_and_no_faster() {
    let allocations = |stacks: u32| {
        let (folder, registry, mut text) = (Folder::new(), Registry::new(), String::new());
        let build = |name| {
            (0..stacks)
                .map(|at| client(&format!("{name}-{at}"), &registry))
                .collect::<Vec<_>>()
        };
        let _early = build("early");
        for at in 0..stacks {
            writeln!(text, "early-{at}.retry = 3\nlater-{at}.retry = 4").unwrap();
        }
        let counted = allocation_counter::measure(|| {
            registry.load(folder.write(&text)).unwrap();
            assert_eq!(value(&build("later")[0], "retry.attempts"), 4);
        });
        counted.count_total
    };
    let (few, many) = (allocations(50), allocations(500));
    assert!(many < 11 * few, "{few} and {many}");
}
