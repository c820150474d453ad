//! A key's table never changes a layer that another key has too.

use mainstay::Rate;
use mainstay::quota::QuotaLayer;
use mainstay::stack::{PerKeyLayer, Registry, Stack};
use test_support::{Events, SECOND};
use tokio::time::sleep;
use tower::Layer as _;

use crate::backend::Step::Succeeds;
use crate::backend::{Backend, READ};
use crate::clients::{Client, boxed, status_of, transport};
use crate::history::orders;

const FIRST: &str = "first.pair.invalid";
const SECOND_KEY: &str = "second.pair.invalid";
const OTHER: &str = "other.invalid";

const SLOW_KEY: &str = "hooks.keys.'first.pair.invalid'.quota = '1 per hour'";
const SLOW_STACK: &str = "hooks.quota = '1 per hour'";
const WARNING: &str = "a key's table names a layer that other keys share";

/// The keys that have the same quota.
#[derive(Clone, Copy, Debug)]
enum Sharing {
    AllKeys,
    /// Only the first and the second key. The overflow stack has another quota.
    Pair,
    NoKeys,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Load(&'static str),
    Call(&'static str),
}

/// A stack for each host. The code gives each quota 100 calls a second.
struct Hooks {
    registry: Registry,
    client: Client,
}

impl Hooks {
    async fn after(sharing: Sharing, events: &[Event]) -> Self {
        let new_quota = || QuotaLayer::http("hooks", Rate::per_second(100));
        let shared = new_quota().unwrap();
        let layer = PerKeyLayer::per_host("hooks", move |host| {
            let quota = match sharing {
                Sharing::AllKeys => shared.clone(),
                Sharing::Pair if host.to_string().contains("pair") => shared.clone(),
                Sharing::Pair | Sharing::NoKeys => new_quota()?,
            };
            Stack::client(host).quota(quota).build()
        });
        let registry = Registry::new();
        let layer = layer.unwrap().registry(&registry);
        let client = boxed(layer.layer(transport(&Backend::new(&[Succeeds]))));
        let hooks = Self { registry, client };
        for event in events {
            match event {
                Event::Load(file) => hooks.load(file),
                Event::Call(host) => drop(hooks.call(host).await),
            }
        }
        hooks
    }

    fn load(&self, file: &str) {
        self.registry.load_text("file", Ok(file.as_bytes()));
    }

    async fn call(&self, host: &str) -> Option<u16> {
        let mut request = READ.http();
        *request.uri_mut() = format!("http://{host}/").parse().unwrap();
        status_of(&self.client, request).await
    }

    /// Returns true if the quota of `host` rejects one of a few calls.
    async fn is_slow(&self, host: &str) -> bool {
        sleep(SECOND).await;
        for _ in 0..5 {
            if self.call(host).await.is_none() {
                return true;
            }
        }
        false
    }
}

/// Returns each order of the file and the first calls of two keys.
fn orders_with(file: &'static str) -> Vec<Vec<Event>> {
    orders(&[
        Event::Load(file),
        Event::Call(FIRST),
        Event::Call(SECOND_KEY),
    ])
}

#[tokio::test(start_paused = true)]
async fn keys_table_leaves_a_shared_quota_alone_and_warns() {
    for sharing in [Sharing::AllKeys, Sharing::Pair] {
        for order in orders_with(SLOW_KEY) {
            let events = Events::capture();
            let hooks = Hooks::after(sharing, &order).await;
            for host in [SECOND_KEY, FIRST, OTHER] {
                assert!(!hooks.is_slow(host).await, "{host}, {sharing:?}, {order:?}");
            }
            assert_ne!(events.warnings_with(WARNING), [""; 0], "{order:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn stacks_table_changes_a_shared_quota_despite_a_keys_table() {
    let both = "hooks.quota = '1 per hour'
        hooks.keys.'first.pair.invalid'.quota = '500 per second'";
    for sharing in [Sharing::AllKeys, Sharing::Pair] {
        for order in [orders_with(SLOW_STACK), orders_with(both)].concat() {
            let hooks = Hooks::after(sharing, &order).await;
            for host in [SECOND_KEY, FIRST, OTHER] {
                assert!(hooks.is_slow(host).await, "{host}, {sharing:?}, {order:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn keys_table_changes_the_keys_own_quota_silently() {
    let events = Events::capture();
    for order in orders_with(SLOW_KEY) {
        let hooks = Hooks::after(Sharing::NoKeys, &order).await;
        assert!(hooks.is_slow(FIRST).await, "{order:?}");
        assert!(!hooks.is_slow(SECOND_KEY).await, "{order:?}");
    }
    assert_eq!(events.warnings_with(WARNING), [""; 0]);
}

/// Asserts that each quota has the code's settings again once `file` has lost its table.
async fn assert_removal_restores(file: &'static str) {
    for sharing in [Sharing::AllKeys, Sharing::NoKeys, Sharing::Pair] {
        for order in orders_with(file) {
            // The removal comes after one, two or all three events.
            for place in 1..=order.len() {
                let events = &order[..place];
                let hooks = Hooks::after(sharing, events).await;
                hooks.load("# no settings");
                for host in [SECOND_KEY, FIRST, OTHER] {
                    assert!(
                        !hooks.is_slow(host).await,
                        "{host}, {sharing:?}, {events:?}"
                    );
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn removed_table_of_a_key_restores_each_quota() {
    assert_removal_restores(SLOW_KEY).await;
}

#[tokio::test(start_paused = true)]
async fn removed_table_of_the_stack_restores_each_quota() {
    assert_removal_restores(SLOW_STACK).await;
}
