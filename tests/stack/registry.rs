//! The registry lists and controls stacks, and keeps none alive.

use std::time::Duration;

use mainstay::stack::{Part, PartConfig, Registry, Stack};
use mainstay::timeout::TimeoutConfig;

#[test]
fn registry_lists_stacks_and_keeps_none_alive() {
    let registry = Registry::new();
    let payments = Stack::client("payments")
        .registry(&registry)
        .build()
        .unwrap();
    let orders = Stack::server("orders").registry(&registry).build().unwrap();
    let names = || {
        registry
            .stacks()
            .iter()
            .map(|stack| stack.name().to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(names(), ["payments", "orders"]);
    drop(payments);
    assert_eq!(names(), ["orders"]);
    drop(orders);
    assert_eq!(names(), [""; 0]);
}

#[test]
fn rejected_change_leaves_every_layer_as_it_was() {
    let registry = Registry::new();
    let stack = Stack::client("payments")
        .registry(&registry)
        .build()
        .unwrap();
    let limit = |limit| PartConfig::Timeout(TimeoutConfig::default().limit(limit));
    let second = Duration::from_secs(1);
    let handle = &registry.get("payments")[0];
    let retry = |attempts| {
        mainstay::retry::RetryConfig::default()
            .attempts(attempts)
            .into()
    };
    assert!(handle.reconfigure([limit(second), retry(0)]).is_err());
    let timeout = || {
        let mut parts = stack.handle().parts().iter();
        parts.find_map(|part| match part {
            Part::Timeout(timeout) => Some(timeout.limit()),
            _ => None,
        })
    };
    assert_eq!(timeout(), Some(30 * second));
    handle.reconfigure([limit(second), retry(2)]).unwrap();
    assert_eq!(timeout(), Some(second));
}
