//! A change of all keys is logged once. A key logs it too only if its settings differ.

use std::convert::Infallible;

use http::{Request, Response};
use mainstay::quota::{QuotaConfig, QuotaLayer, Rate};
use mainstay::stack::{PerKeyLayer, Registry, Stack, StackHandle};
use mainstay::timeout::TimeoutConfig;
use serde_json::json;
use tower::{Layer as _, ServiceExt as _};
use tracing::Level;

use crate::support::{Events, SECOND};

const HOSTS: [&str; 3] = ["alpha", "beta", "reports"];

/// Returns the handle of all keys, and a function that calls hosts. All hosts share one quota, and
/// only `reports` has a timeout of its own.
fn hooks(registry: &Registry) -> (StackHandle, impl AsyncFn(&[&str]) + use<>) {
    let quota = QuotaLayer::http("all", Rate::per_second(100)).unwrap();
    let hooks = PerKeyLayer::per_host("hooks", move |host| {
        let limit = SECOND * if &*host == "reports" { 60 } else { 5 };
        let stack = Stack::client(host).quota(quota.clone());
        stack.timeout(limit).build()
    });
    let hooks = hooks.unwrap().registry(registry);
    let ok = async |_: Request<String>| Ok::<_, Infallible>(Response::new(String::new()));
    let client = hooks.layer(tower::service_fn(ok));
    let call = async move |hosts: &[&str]| {
        for host in hosts {
            let request = Request::get(format!("http://{host}/")).body(String::new());
            client.clone().oneshot(request.unwrap()).await.unwrap();
        }
    };
    (hooks.handle(), call)
}

/// Returns the lines at level info and above.
fn log(events: &Events) -> String {
    let lines = events.lines().into_iter();
    let shown = lines.filter(|line| line.level <= Level::INFO);
    shown.map(|line| line.fields + "\n").collect()
}

/// Returns the hosts that the log of a change names.
fn named_by(change: impl FnOnce()) -> Vec<&'static str> {
    let events = Events::capture();
    change();
    let log = log(&events);
    assert!(log.contains("limit: "), "the change is not logged: {log}");
    let hosts = HOSTS.into_iter();
    hosts.filter(|host| log.contains(host)).collect()
}

#[tokio::test(start_paused = true)]
async fn new_key_does_not_log_the_earlier_changes() {
    let registry = Registry::new();
    let (all, call) = hooks(&registry);
    let timeout = |seconds| [TimeoutConfig::from(SECOND * seconds).into()];
    all.reconfigure(timeout(7)).unwrap();
    registry.apply(json!({ "hooks": { "retry": 4 } })).unwrap();
    all.reconfigure(timeout(8)).unwrap();

    let events = Events::capture();
    call(&HOSTS).await;
    assert_eq!(log(&events), "");
}

#[tokio::test(start_paused = true)]
async fn new_key_logs_the_settings_of_its_own_table() {
    let registry = Registry::new();
    let (_, call) = hooks(&registry);
    let keys = json!({ "beta": { "timeout": "1s" } });
    let file = json!({ "hooks": { "retry": 4, "keys": keys } });
    registry.apply(file).unwrap();

    let events = Events::capture();
    call(&HOSTS).await;
    let log = log(&events);
    assert!(log.contains("limit: 5s -> 1s"), "{log}");
    assert!(log.lines().all(|line| line.contains("beta")), "{log}");
}

#[tokio::test(start_paused = true)]
async fn file_logs_only_the_keys_with_other_settings() {
    let registry = Registry::new();
    let (_, call) = hooks(&registry);
    call(&HOSTS).await;
    let load = |file| named_by(|| registry.apply(json!({ "hooks": file })).unwrap());

    let shared = json!({ "timeout": "6s", "quota": { "clients": 2 } });
    assert_eq!(load(shared), ["reports"], "it differed before");
    assert_eq!(load(json!({ "timeout": "7s" })), [""; 0]);
    let table = json!({ "timeout": "7s", "keys": { "alpha": { "timeout": "1s" } } });
    assert_eq!(load(table), ["alpha"], "it gets a table");
    assert_eq!(load(json!({ "timeout": "7s" })), ["alpha"], "it loses it");
    assert_eq!(load(json!({})), ["reports"], "it differs afterwards");
}

#[tokio::test(start_paused = true)]
async fn handle_logs_only_the_keys_with_other_settings() {
    let (all, call) = hooks(&Registry::new());
    call(&HOSTS).await;
    let change = |limit, rate| {
        let timeout = TimeoutConfig::from(SECOND * limit);
        let quota = QuotaConfig::from(Rate::per_second(rate));
        named_by(|| all.reconfigure([timeout.into(), quota.into()]).unwrap())
    };
    assert_eq!(change(6, 50), ["reports"]);
    assert_eq!(change(7, 40), [""; 0]);
}
