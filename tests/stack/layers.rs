//! Layers that are used beside a stack join its registry.

use std::time::Duration;

use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::coordination::{
    LeaderConfig, LeaderLayer, ManualClock, ManualSeat, Timing, TimingConfig,
};
use mainstay::idempotency::{
    ByMessageId, DoneOnly, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
};
use mainstay::stack::{Part, PartConfig, Registry, Stack, StackHandle};
use mainstay::trace::{NormalizeTraceLayer, TraceClientLayer, TraceConfig, TraceServerLayer};
use tower::{Layer as _, service_fn};

use crate::file::{Folder, settings};

type Id = fn(&u32) -> Option<[u8; 4]>;

pub(crate) fn once() -> IdempotencyLayer<ByMessageId<Id>, DoneOnly, MemoryStore> {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let id: Id = |id| Some(id.to_be_bytes());
    let config = IdempotencyConfig::default();
    IdempotencyLayer::new(
        "orders",
        config,
        ByMessageId::new(id),
        DoneOnly::new(),
        store,
    )
    .unwrap()
}

/// A leader layer over leases of 2 s, with a margin of 200 ms.
pub(crate) fn leader() -> LeaderLayer {
    let timing = Timing::new(TimingConfig::default()).unwrap();
    let seat = ManualSeat::new(timing, ManualClock::default());
    LeaderLayer::new("orders", seat, LeaderConfig::default()).unwrap()
}

/// Returns the kinds of all layers of the listed stacks.
fn kinds(registry: &Registry) -> Vec<&'static str> {
    let stacks = registry.stacks();
    let parts = stacks.iter().flat_map(StackHandle::parts);
    parts.map(Part::kind).collect()
}

#[test]
fn registry_keeps_no_layer_alive() {
    let registry = Registry::new();
    let (once, leader) = (once().single_tenant(), leader());
    let trace = TraceServerLayer::new("orders");
    registry.add("orders", [once.handle().into()]);
    registry.add("orders", [leader.handle().into()]);
    registry.add("orders", [trace.handle().into()]);
    assert_eq!(kinds(&registry), ["idempotency", "leader", "trace"]);

    let handler = service_fn(async |_: u32| Ok::<_, tower::BoxError>(()));
    let services = (
        once.layer(handler),
        leader.layer(handler),
        trace.layer(handler),
    );
    let handle = once.handle();
    drop((once, leader, trace));
    assert_eq!(kinds(&registry).len(), 3, "services are in use");
    drop(services);
    assert_eq!(kinds(&registry), ["idempotency"], "a handle is in use");
    drop(handle);
    assert_eq!(kinds(&registry), [""; 0]);
}

#[test]
fn settings_from_a_file_reach_layers_beside_a_stack() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let stack = Stack::server("orders").registry(&registry).build().unwrap();
    let (once, leader) = (once(), leader());
    let traces = [
        TraceServerLayer::new("orders").handle(),
        TraceClientLayer::new("orders").handle(),
        NormalizeTraceLayer::new("orders").handle(),
    ];
    registry.add("orders", [once.handle().into(), leader.handle().into()]);
    registry.add("orders", traces.clone().map(Part::from));
    let file = "[orders]
        timeout.limit = '1s'
        idempotency = { enabled = false, duplicates = { wait = { max = '5s' } } }
        leader = { enabled = false, min_remaining = '50ms' }
        trace.enabled = false";
    registry.load(folder.write(file)).unwrap();
    assert_eq!(
        once.handle().config().enabled(true),
        IdempotencyConfig::default().duplicates(mainstay::idempotency::Duplicates::Wait {
            max: Duration::from_secs(5)
        })
    );
    let remaining = LeaderConfig::default().min_remaining(Duration::from_millis(50));
    assert_eq!(leader.handle().config(), remaining.enabled(false));
    for trace in &traces {
        assert_eq!(trace.config(), TraceConfig::default().enabled(false));
    }

    registry.load(folder.write("[orders]")).unwrap();
    assert_eq!(once.handle().config(), IdempotencyConfig::default());
    assert_eq!(leader.handle().config(), LeaderConfig::default());
    assert!(
        traces
            .iter()
            .all(|trace| trace.config() == TraceConfig::default())
    );
    drop(stack);
}

#[test]
fn invalid_leader_setting_changes_nothing_and_is_named() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let (once, leader) = (once(), leader());
    registry.add("orders", [once.handle().into(), leader.handle().into()]);
    let file = "[orders]\nidempotency.enabled = false\nleader.min_remaining = '1800ms'";
    let error = registry.load(folder.write(file)).unwrap_err();
    assert_eq!(
        (error.line(), error.field()),
        (Some(3), Some("orders.leader.min_remaining"))
    );
    assert!(
        error
            .to_string()
            .ends_with("below the ttl less the margin; `ttl` is 2s; `margin` is 200ms")
    );
    assert_eq!(once.handle().config(), IdempotencyConfig::default());
}

#[test]
fn settings_of_another_kind_are_rejected_by_both_names() {
    let bulkhead = BulkheadLayer::new("orders", BulkheadConfig::default()).unwrap();
    let parts: [Part; 3] = [
        once().handle().into(),
        leader().handle().into(),
        TraceServerLayer::new("orders").handle().into(),
    ];
    for part in parts {
        let error = part.reconfigure(bulkhead.handle().config().into());
        let error = error.unwrap_err().to_string();
        assert!(
            error.contains("bulkhead") && error.contains(part.kind()),
            "{error}"
        );
        let own = part.config();
        part.reconfigure(own.clone()).unwrap();
        let error = Part::from(bulkhead.handle()).reconfigure(own).unwrap_err();
        let error = error.to_string();
        assert!(
            error.contains("bulkhead") && error.contains(part.kind()),
            "{error}"
        );
    }
}

#[test]
fn trace_layer_of_a_stack_can_be_turned_off() {
    let off = || PartConfig::from(TraceConfig::default().enabled(false));
    let client = Stack::client("payments").trace().build().unwrap();
    client.handle().reconfigure([off()]).unwrap();
    assert_eq!(settings(client.handle(), "trace"), off());

    let server = Stack::server("orders").trace(TraceConfig::default());
    let server = server.build().unwrap();
    assert_eq!(
        settings(server.handle(), "trace"),
        TraceConfig::default().into()
    );
    server.handle().reconfigure([off()]).unwrap();
    assert_eq!(settings(server.handle(), "trace"), off());

    let without = Stack::server("orders")
        .trace(TraceConfig::default())
        .without_trace();
    assert!(
        without
            .build()
            .unwrap()
            .handle()
            .reconfigure([off()])
            .is_err()
    );
}
