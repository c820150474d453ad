//! A layer that `map_retry` or one of its siblings has replaced is not a part of the stack.

use std::future::pending;

use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::bulkhead::BulkheadLayer;
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::{PerKeyLayer, Preset, Registry, Stack, StackHandle};
use mainstay::timeout::TimeoutLayer;
use mainstay::trace::TraceConfig;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};
use tower::layer::util::Identity;
use tower::{BoxError, ServiceExt as _, service_fn};

use crate::defaults::value;
use crate::support::{Events, SECOND};

fn breaker() -> BreakerLayer {
    BreakerLayer::new("a", BreakerConfig::default()).unwrap()
}

/// Returns true if a source with this table for `stack` is applied.
fn accepts(stack: &StackHandle, registry: &Registry, table: &Value) -> bool {
    let result = registry.apply(json!({ &**stack.name(): table }));
    result
        .inspect_err(|error| assert!(error.to_string().contains("no such part"), "{error}"))
        .is_ok()
}

#[test]
fn table_for_a_replaced_layer_is_rejected() -> Result<(), BoxError> {
    let registry = Registry::new();
    let client = |name: &'static str| Stack::client(name).registry(&registry);
    let server = |name: &'static str| Stack::server(name).registry(&registry);
    macro_rules! check {
        ($($kind:literal: $builder:expr, $map:ident;)*) => {$(
            let off = json!({ $kind: "off" });
            let wrapped = $builder.$map(|layer| (layer, Identity::new())).build()?;
            assert!(accepts(wrapped.handle(), &registry, &off), $kind);
            drop(wrapped);
            registry.apply(json!({}))?;
            let replaced = $builder.$map(|_| Identity::new()).build()?;
            assert!(!accepts(replaced.handle(), &registry, &off), $kind);
        )*};
    }
    check! {
        "retry": client("a"), map_retry;
        "bulkhead": client("b"), map_bulkhead;
        "breaker": client("c"), map_breaker;
        "timeout": client("d"), map_timeout;
        "trace": server("e").trace(TraceConfig::default()), map_trace;
        "deadline_server": server("f"), map_deadline;
        "bulkhead": server("g"), map_bulkhead;
        "timeout": server("h"), map_timeout;
    }
    Ok(())
}

#[test]
fn stack_with_only_replaced_layers_rejects_its_tables() -> Result<(), BoxError> {
    let registry = Registry::new();
    let stack = Stack::plain_client("a")
        .map_retry(|_| RetryLayer::new("a", 3).unwrap())
        .map_bulkhead(|_| BulkheadLayer::new("a", 5).unwrap())
        .map_breaker(|_| breaker())
        .map_timeout(|_| TimeoutLayer::new("a", SECOND).unwrap())
        .registry(&registry)
        .build()?;
    assert!(!accepts(stack.handle(), &registry, &json!({ "retry": 1 })));
    drop(stack);
    assert!(registry.stacks().is_empty());
    Ok(())
}

#[test]
fn table_for_a_replaced_layer_of_each_key_is_rejected() -> Result<(), BoxError> {
    let registry = Registry::new();
    let make = |host| Stack::client(host).map_breaker(|_| breaker()).build();
    let hosts = PerKeyLayer::per_host("a", make)?.registry(&registry);
    let off = json!({ "breaker": "off" });
    assert!(!accepts(&hosts.handle(), &registry, &off));
    Ok(())
}

#[test]
fn table_reaches_a_replacement_that_is_listed() -> Result<(), BoxError> {
    let (registry, own) = (Registry::new(), breaker());
    let stack = Stack::plain_client("a").part(own.handle());
    let stack = stack.map_breaker(|_| own.clone());
    let stack = stack.registry(&registry).build()?;
    let off = json!({ "breaker": "off" });
    assert!(accepts(stack.handle(), &registry, &off));
    assert_eq!(own.handle().state(), State::Disabled);
    Ok(())
}

#[test]
fn setting_for_a_replaced_layer_is_logged() -> Result<(), BoxError> {
    let events = Events::capture();
    let replaced = || Stack::plain_client("a").map_bulkhead(|_| Identity::new());
    replaced().timeout(SECOND).build()?;
    assert_eq!(events.fields(), [""; 0]);
    replaced().bulkhead(5).build()?;
    let lines = events.fields();
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].contains("a setting has no effect layer=bulkhead"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn deadline_ends_a_call_without_the_replaced_timeout() -> Result<(), BoxError> {
    let registry = Registry::new();
    let stack = Stack::plain_client("a").map_timeout(|_| Identity::new());
    let stack = stack.registry(&registry).build()?;
    let table = json!({ "deadline": "2s" });
    assert!(accepts(stack.handle(), &registry, &table));
    let hangs = service_fn(|()| pending::<Result<(), BoxError>>());
    let began = Instant::now();
    let result = timeout(60 * SECOND, stack.service(hangs).oneshot(())).await?;
    assert_eq!((result.is_err(), began.elapsed()), (true, 2 * SECOND));
    Ok(())
}

#[test]
fn file_still_sets_a_deadline_below_a_replaced_retry() -> Result<(), BoxError> {
    let registry = Registry::new();
    let stack = Stack::plain_client("a").map_retry(|_| RetryLayer::new("a", 3).unwrap());
    let stack = stack.registry(&registry).build()?;
    let table = json!({ "deadline": "2s" });
    assert!(accepts(stack.handle(), &registry, &table));
    Ok(())
}

#[test]
fn defaults_derive_from_a_replaced_layer_or_its_successor() -> Result<(), BoxError> {
    let own = TimeoutLayer::new("a", 60 * SECOND)?;
    let replaced = || {
        let stack = Stack::plain_client("a").timeout(120 * SECOND);
        stack.map_timeout(|_| own.clone())
    };
    let lease = |stack: &StackHandle| value(stack, "breaker.probe_lease");
    assert_eq!(lease(replaced().build()?.handle()), "2m");
    assert_eq!(lease(replaced().part(own.handle()).build()?.handle()), "1m");

    let batch = Stack::preset(Preset::Batch, "a").map_retry(|_| Identity::new());
    assert_eq!(value(batch.build()?.handle(), "bulkhead.queue"), 100_000);
    Ok(())
}

#[test]
fn handle_skips_the_settings_of_a_replaced_layer() -> Result<(), BoxError> {
    let stack = Stack::plain_client("a").map_breaker(|_| breaker());
    let stack = stack.build()?;
    let events = Events::capture();
    let configs = [BreakerConfig::default().into(), RetryConfig::from(7).into()];
    stack.handle().reconfigure(configs)?;
    assert_eq!(value(stack.handle(), "retry.attempts"), 7);
    assert!(events.fields()[0].contains("a setting has no effect layer=breaker"));
    Ok(())
}
