//! All keys share one layer.

use std::convert::Infallible;

use http::{Request, Response};
use mainstay::quota::{QuotaConfig, QuotaHandle, QuotaLayer, Rate};
use mainstay::stack::{ByHost, PerKeyLayer, Registry, Stack, StackHandle};
use serde_json::json;
use test_support::{Events, SECOND};
use tokio::time::sleep;
use tower::{Layer as _, ServiceExt as _};

/// Stacks for at most two hosts, with one quota.
struct Hooks<F> {
    all: StackHandle,
    quota: QuotaHandle,
    call: F,
}

fn hooks(registry: &Registry, rate: Rate) -> Hooks<impl AsyncFn(&str) + use<>> {
    let quota = QuotaLayer::http("all", rate).unwrap();
    let handle = quota.handle();
    let make = move |host| Stack::client(host).quota(quota.clone()).build();
    let hooks = PerKeyLayer::new("hooks", ByHost, 2, make).unwrap();
    let hooks = hooks.registry(registry);
    let ok = async |_: Request<String>| Ok::<_, Infallible>(Response::new(String::new()));
    let client = hooks.layer(tower::service_fn(ok));
    let call = async move |host: &str| {
        let request = Request::get(format!("http://{host}/")).body(String::new());
        client.clone().oneshot(request.unwrap()).await.unwrap();
    };
    Hooks {
        all: hooks.handle(),
        quota: handle,
        call,
    }
}

#[tokio::test(start_paused = true)]
async fn busy_shared_quota_does_not_keep_an_idle_key() {
    let hooks = hooks(&Registry::new(), Rate::per_minute(6));
    (hooks.call)("idle").await;
    for _ in 0..12 {
        sleep(10 * SECOND).await;
        (hooks.call)("busy").await;
    }
    (hooks.call)("new").await;
    let mut keys: Vec<_> = hooks.all.keys().iter().map(|it| it.0.to_string()).collect();
    keys.sort();
    assert_eq!(keys, ["busy", "new"]);
}

#[tokio::test(start_paused = true)]
async fn removed_line_restores_the_shared_quota_of_the_code() {
    let rate = Rate::per_second(100);
    for hosts in [&[][..], &["first"], &["first", "second"]] {
        let registry = Registry::new();
        let hooks = hooks(&registry, rate);
        for (host, per_second) in hosts.iter().zip(1..) {
            let file = json!({ "hooks": { "quota": format!("{per_second}/s") } });
            registry.apply(file).unwrap();
            (hooks.call)(host).await;
            let lowered = QuotaConfig::from(Rate::per_second(per_second));
            assert_eq!(hooks.quota.config(), lowered);
        }
        registry.apply(json!({})).unwrap();
        assert_eq!(hooks.quota.config(), QuotaConfig::from(rate), "{hosts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn key_table_that_names_a_shared_layer_warns() {
    for is_known in [true, false] {
        let (registry, events) = (Registry::new(), Events::capture());
        let hooks = hooks(&registry, Rate::per_second(100));
        if is_known {
            (hooks.call)("slow").await;
        }
        let keys = json!({ "slow": { "quota": "5/s" }, "other": { "timeout": "5s" } });
        let file = json!({ "hooks": { "quota": "50/s", "keys": keys } });
        registry.apply(file).unwrap();
        for host in ["slow", "other", "slow"] {
            (hooks.call)(host).await;
        }
        let warnings = events.warnings_with("a layer that other keys share");
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(
            warnings[0].contains("hooks.keys.slow.quota"),
            "{warnings:?}"
        );
        assert_eq!(hooks.quota.config(), Rate::per_second(50).into());
    }
}
