//! A change of all keys is logged once. A key logs only the changes that differ from it.

use std::assert_matches;
use std::convert::Infallible;

use http::{Request, Response};
use mainstay::balance::{BalanceConfig, BalanceLayer, Endpoint};
use mainstay::quota::{QuotaConfig, QuotaLayer, Rate};
use mainstay::stack::{Part, PerKeyLayer, Registry, Stack, StackHandle};
use mainstay::timeout::TimeoutConfig;
use serde_json::json;
use test_support::{Events, SECOND};
use tower::{Layer as _, ServiceExt as _};
use tracing::Level;

use crate::file::Folder;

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
    call(&["alpha", "beta"]).await;
    assert_eq!(log(&events), "");

    call(&["reports"]).await;
    let log = log(&events);
    assert!(log.contains("limit: 60s -> 8s"), "{log}");
    assert!(!log.contains("attempts"), "{log}");
}

#[tokio::test(start_paused = true)]
async fn new_key_logs_the_settings_of_its_own_table() {
    let registry = Registry::new();
    let (_, call) = hooks(&registry);
    let text = "[hooks]\nretry = 4\n[hooks.keys.beta]\ntimeout = \"1s\"\n";
    registry.load_quietly(Folder::new().write(text)).unwrap();

    let events = Events::capture();
    call(&HOSTS).await;
    let log = log(&events);
    assert!(log.contains("name=beta detail=limit: 5s -> 1s"), "{log}");
    assert_eq!(log.lines().count(), 1, "{log}");
}

/// The new key applies the file again, which undoes a change through the layer's own handle.
#[tokio::test(start_paused = true)]
async fn new_key_logs_its_change_of_a_shared_layer() {
    let registry = Registry::new();
    let (all, call) = hooks(&registry);
    let file = json!({ "hooks": { "quota": { "clients": 2 } } });
    registry.apply(file).unwrap();
    let quota = all.parts().iter().find(|it| matches!(it, Part::Quota(_)));
    let config = QuotaConfig::from(Rate::per_second(100)).clients(5);
    quota.unwrap().reconfigure(config.into()).unwrap();

    let events = Events::capture();
    call(&["alpha", "beta"]).await;
    let log = log(&events);
    assert!(log.contains("clients: 5 -> 2"), "{log}");
    assert_eq!(log.lines().count(), 1, "{log}");
}

#[tokio::test(start_paused = true)]
async fn table_of_a_key_logs_no_change_of_a_shared_layer() {
    for is_new in [false, true] {
        let registry = Registry::new();
        let (_, call) = hooks(&registry);
        if !is_new {
            call(&["beta"]).await;
        }
        let events = Events::capture();
        let keys = json!({ "beta": { "quota": { "clients": 2 } } });
        let file = json!({ "hooks": { "keys": keys } });
        registry.apply(file).unwrap();
        call(&["beta"]).await;
        let log = log(&events);
        assert!(log.contains("hooks.keys.beta.quota has no effect"), "{log}");
        assert!(!log.contains("clients: 1 -> 2"), "{log}");
    }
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

#[tokio::test(start_paused = true)]
async fn weight_of_an_endpoint_that_a_key_lacks_is_logged() {
    let (registry, events) = (Registry::new(), Events::capture());
    let regions = PerKeyLayer::per_host("api", |host| {
        let region = if host.starts_with("us") { "us" } else { "eu" };
        let endpoints = [1, 2].map(|it| Endpoint::url(format!("http://{region}-{it}")).unwrap());
        let balance = BalanceLayer::http(host.clone(), endpoints, BalanceConfig::default())?;
        Stack::client(host).balance(balance).build()
    });
    let ok = async |_: Request<String>| Ok::<_, Infallible>(Response::new(String::new()));
    let regions = regions.unwrap().registry(&registry);
    let client = regions.layer(tower::service_fn(ok));
    let call = async |host: &str| {
        let request = Request::get(format!("http://{host}/")).body(String::new());
        client.clone().oneshot(request.unwrap()).await.unwrap();
    };
    let file = json!({ "api": { "balance": { "weights": { "eu-1": 0 } } } });
    registry.apply(file).unwrap();
    call("eu").await;
    assert_eq!(events.warnings_with("a setting has no effect"), [""; 0]);
    call("us").await;
    let warnings = events.warnings_with("a setting has no effect");
    assert_matches!(&warnings[..], [line] if line.contains("name=us") && line.contains("eu-1"), "{warnings:?}");
}
