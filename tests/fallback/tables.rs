//! A reload changes a switch or starts faults only if that layer's own table has changed.

use std::future::ready;

use mainstay::chaos::{ChaosConfig, ChaosLayer};
use mainstay::stack::{PerKeyLayer, Registry, Stack, StackHandle};
use mainstay::switch::{Switch, SwitchConfig};
use mainstay::{ConfigError, Ratio};
use serde_json::{Value, json};
use test_support::{Events, SECOND};
use tokio::time::sleep;
use tower::util::BoxCloneService;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

fn stack(name: &'static str, switch: &Switch, registry: &Registry) -> StackHandle {
    let stack = Stack::plain_client(name).switch(switch.layer());
    stack.registry(registry).build().unwrap().handle().clone()
}

fn share(percent: u8) -> SwitchConfig {
    Ratio::percent(percent).unwrap().into()
}

/// A stack for each key. They share one switch, and each has its own faults.
struct Keys {
    client: BoxCloneService<String, (), BoxError>,
    handle: StackHandle,
}

impl Keys {
    fn new(switch: &Switch, registry: &Registry) -> Result<Self, ConfigError> {
        let switch = switch.clone();
        let keys = PerKeyLayer::new("mail", String::clone, 10, move |name| {
            let chaos = ChaosLayer::new(name.clone(), ChaosConfig::default())?;
            let stack = Stack::plain_client(name).switch(switch.layer());
            stack.chaos(chaos).build()
        })?;
        let keys = keys.registry(registry);
        let client = keys.layer(service_fn(|_: String| ready(Ok::<_, BoxError>(()))));
        Ok(Self {
            client: BoxCloneService::new(client.map_err(mainstay::Error::merge)),
            handle: keys.handle(),
        })
    }

    async fn passes(&self, key: &str) -> bool {
        self.client.clone().oneshot(key.into()).await.is_ok()
    }
}

fn faults(lasts: &str, attempts: u32) -> Value {
    let chaos = json!({ "enabled": true, "fail": "100%", "lasts": lasts });
    json!({ "mail": { "chaos": chaos, "retry": attempts } })
}

#[test]
fn short_form_has_the_same_effect_with_any_code() -> Result<(), BoxError> {
    for code in [true.into(), false.into(), share(10), share(10).on(false)] {
        let (switch, registry) = (Switch::new("mail", code.clone()), Registry::new());
        let _stack = stack("mail", &switch, &registry);
        for (form, expected) in [
            ("50%", share(50)),
            ("on", share(100)),
            ("off", false.into()),
        ] {
            registry.apply(json!({ "mail": { "switch": form } }))?;
            assert_eq!(switch.config(), expected, "{form} over {code:?}");
        }
        registry.apply(json!({}))?;
        assert_eq!(switch.config(), code);
    }
    Ok(())
}

#[test]
fn switch_that_outlives_its_stacks_reverts_to_the_code() -> Result<(), BoxError> {
    let (switch, registry) = (Switch::new("mail", share(30)), Registry::new());
    registry.apply(json!({ "mail": { "switch": "off" } }))?;
    for _ in 0..3 {
        stack("mail", &switch, &registry);
        assert!(!switch.is_on());
    }
    registry.apply(json!({}))?;
    assert_eq!(switch.config(), share(30));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn only_a_change_of_its_line_overrules_the_handle() -> Result<(), BoxError> {
    let (switch, registry) = (Switch::new("mail", true), Registry::new());
    let keys = Keys::new(&switch, &registry)?;
    registry.apply(json!({ "mail": { "switch": "on" } }))?;
    keys.handle.reconfigure([share(100).into()])?;
    switch.reconfigure(false)?;
    assert!(!keys.passes("new").await);
    stack("mail", &switch, &registry);
    assert!(!switch.is_on());
    registry.apply(json!({ "mail": { "switch": "on", "retry": 2 } }))?;
    assert!(!keys.passes("new").await && !keys.passes("newer").await);
    registry.apply(json!({ "mail": { "switch": "20%" } }))?;
    keys.passes("newest").await;
    assert_eq!(switch.config(), share(20));
    Ok(())
}

#[test]
fn lowest_share_of_several_tables_applies() -> Result<(), BoxError> {
    let (switch, registry) = (Switch::new("a", share(30)), Registry::new());
    let _stacks = ["alpha", "other"].map(|name| stack(name, &switch, &registry));
    let events = Events::capture();
    for (low, high) in [("alpha", "other"), ("other", "alpha")] {
        registry.apply(json!({ low: { "switch": "off" }, high: { "switch": "on" } }))?;
        assert!(!switch.is_on());
        registry.apply(json!({ low: { "switch": "off" } }))?;
        assert!(!switch.is_on());
        registry.apply(json!({}))?;
        assert_eq!(switch.config(), share(30));
    }
    assert!(events.fields().iter().any(|line| line.contains("differ")));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn later_stack_gets_only_the_rest_of_the_faults() -> Result<(), BoxError> {
    let (switch, registry) = (Switch::new("mail", true), Registry::new());
    for (wait, attempts, passes) in [(0, 1, false), (50, 2, false), (10, 1, true)] {
        sleep(wait * SECOND).await;
        registry.apply(faults("1m", attempts))?;
        let (events, keys) = (Events::capture(), Keys::new(&switch, &registry)?);
        assert_eq!(keys.passes("a").await, passes);
        let is_start = |line: &String| line.contains("faults are injected");
        assert_eq!(events.fields().iter().any(is_start), !passes);
    }
    registry.apply(faults("59s", 1))?;
    assert!(!Keys::new(&switch, &registry)?.passes("a").await);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn faults_that_a_handle_stopped_stay_stopped() -> Result<(), BoxError> {
    let registry = Registry::new();
    let keys = Keys::new(&Switch::new("mail", true), &registry)?;
    registry.apply(faults("1h", 1))?;
    assert!(!keys.passes("old").await);
    keys.handle.reconfigure([ChaosConfig::default().into()])?;
    registry.apply(faults("1h", 2))?;
    assert!(keys.passes("old").await && keys.passes("new").await);
    registry.apply(faults("2h", 2))?;
    assert!(!keys.passes("old").await && !keys.passes("newer").await);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn table_of_one_key_leaves_a_shared_switch_alone() -> Result<(), BoxError> {
    for is_known in [true, false] {
        let (switch, registry) = (Switch::new("mail", true), Registry::new());
        let keys = Keys::new(&switch, &registry)?;
        if is_known {
            assert!(keys.passes("bad").await);
        }
        let chaos = json!({ "enabled": true, "fail": "100%" });
        let tables = json!({ "bad": { "switch": "off", "chaos": chaos } });
        registry.apply(json!({ "mail": { "keys": tables } }))?;
        assert!(!keys.passes("bad").await, "its own layer has changed");
        assert!(keys.passes("good").await && switch.is_on());
        registry.apply(json!({ "mail": { "switch": "off" } }))?;
        assert!(!switch.is_on());
    }
    Ok(())
}
