//! Rules for every kind of layer in a stack.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mainstay::stack::{Part, PartConfig, PerKeyLayer, Registry, Stack, StackHandle};
use metrics::Unit;
use metrics_util::debugging::DebuggingRecorder;
use serde::Deserialize as _;
use serde_json::json;
use test_support::Events;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::file_sample::stacks;
use crate::layers::once;

/// Returns the layer handles of the sample's stacks.
fn parts() -> Vec<Part> {
    let stacks = stacks(&Registry::new());
    let parts = stacks.iter().flat_map(StackHandle::parts);
    parts.cloned().collect()
}

fn changes(events: &Events) -> Vec<String> {
    let mut lines = events.fields();
    lines.retain(|line| line.contains("reconfigured"));
    lines
}

#[test]
fn stacks_of_the_sample_have_every_kind_of_layer() {
    let error = PartConfig::deserialize(json!({ "?": {} })).unwrap_err();
    let error = error.to_string();
    let (_, known) = error.split_once("expected").expect("the known kinds");
    let kinds: BTreeSet<_> = known.split('`').skip(1).step_by(2).collect();
    assert_eq!(kinds, parts().iter().map(Part::kind).collect());
}

#[test]
fn every_layer_logs_a_change_once_under_its_name() {
    for part in parts() {
        let events = Events::capture();
        part.reconfigure(part.config()).unwrap();
        let lines = changes(&events);
        assert_eq!(lines.len(), 1, "{}: {lines:?}", part.kind());
        let has = |text: &str| lines[0].contains(text);
        assert!(has(&format!("layer={}", part.kind())), "{lines:?}");
        assert!(has("name=payments") || has("name=orders"), "{lines:?}");
    }
}

#[test]
fn change_is_logged_with_only_the_changed_settings() {
    let retry = mainstay::retry::RetryLayer::new("payments", 3).unwrap();
    let events = Events::capture();
    retry.handle().reconfigure(4).unwrap();
    let expected =
        "message=the layer was reconfigured layer=retry name=payments detail=attempts: 3 -> 4";
    assert_eq!(changes(&events), [expected]);
}

#[test]
fn every_metric_has_a_description_and_a_unit() {
    let recorder = DebuggingRecorder::new();
    let _parts = metrics::with_local_recorder(&recorder, parts);
    let mut units = BTreeMap::new();
    for (key, unit, text, _) in recorder.snapshotter().snapshot().into_vec() {
        let name = key.key().name().to_owned();
        assert!(text.is_some_and(|text| text.ends_with('.')), "{name}");
        units.insert(name, unit.expect("a unit"));
    }
    assert_eq!(units["mainstay_calls_total"], Unit::Count);
    assert_eq!(units["mainstay_bulkhead_wait_seconds"], Unit::Seconds);
    assert_eq!(units["mainstay_idempotency_store_bytes"], Unit::Bytes);
}

#[test]
fn building_a_stack_logs_no_change() -> Result<(), BoxError> {
    let events = Events::capture();
    let stack = Stack::client("stock").timeout(Duration::from_secs(90));
    let stack = stack.retry(5).build()?;
    assert_eq!(changes(&events), [""; 0]);
    stack.handle().reconfigure([PartConfig::Retry(2.into())])?;
    assert_eq!(changes(&events).len(), 1);
    Ok(())
}

#[test]
fn rejected_settings_are_not_logged_as_a_change() {
    let parts = parts();
    let events = Events::capture();
    let wrong = PartConfig::Retry(0.into());
    for part in parts {
        part.reconfigure(wrong.clone()).unwrap_err();
    }
    assert_eq!(changes(&events), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn key_with_an_idempotency_layer_keeps_its_stack() -> Result<(), BoxError> {
    for (has_keys, kept) in [(false, "second"), (true, "first")] {
        let tenants = PerKeyLayer::new("orders", String::clone, 1, move |name| {
            let stack = Stack::plain_client(name).own_error();
            if has_keys {
                stack.part(once().handle())
            } else {
                stack
            }
            .build()
        })?;
        let orders = tenants.layer(service_fn(async |_: String| Ok::<_, BoxError>(())));
        orders.clone().oneshot("first".to_owned()).await?;
        tokio::time::advance(Duration::from_hours(1)).await;
        orders.oneshot("second".to_owned()).await?;
        let keys = tenants.handle().keys();
        assert_eq!((keys.len(), &*keys[0].0), (1, kept));
    }
    Ok(())
}
