//! Each key keeps its own settings, under the changes of the handle and of files.

use std::convert::Infallible;
use std::time::Duration;

use http::{Request, Response};
use mainstay::breaker::BreakerConfig;
use mainstay::quota::{QuotaConfig, QuotaLayer, Rate};
use mainstay::retry::RetryConfig;
use mainstay::stack::{Part, PerKeyLayer, Registry, Stack, StackHandle};
use mainstay::timeout::TimeoutConfig;
use serde_json::{Value, json};
use test_support::short_or;
use tower::{Layer as _, ServiceExt as _};

use crate::defaults::value;
use crate::file::settings;

const SECOND: Duration = Duration::from_secs(1);

/// Returns the handle of all keys, and a function that calls a key and returns its stack. Keys that
/// start with `slow` have settings of their own.
fn partners(registry: &Registry) -> (StackHandle, impl AsyncFn(&str) -> StackHandle + use<>) {
    let partners = PerKeyLayer::per_host("partners", |host| {
        let is_slow = host.starts_with("slow");
        let rate = Rate::per_minute(if is_slow { 600 } else { 6000 });
        let stack = Stack::client(host.clone()).quota(QuotaLayer::http(host, rate)?);
        if is_slow {
            let breaker = BreakerConfig::default().probes(4).probe_successes(4);
            let retry = RetryConfig::default().factor(7);
            stack
                .timeout(60 * SECOND)
                .retry(retry)
                .breaker(breaker)
                .build()
        } else {
            stack.timeout(SECOND).build()
        }
    });
    let partners = partners.unwrap().registry(registry);
    let ok = async |_: Request<String>| Ok::<_, Infallible>(Response::new(String::new()));
    let (client, all) = (partners.layer(tower::service_fn(ok)), partners.handle());
    let stack_of = async move |host: &str| {
        let request = Request::get(format!("http://{host}/")).body(String::new());
        client.clone().oneshot(request.unwrap()).await.unwrap();
        let mut keys = all.keys().into_iter();
        keys.find(|(key, _)| **key == *host).unwrap().1
    };
    (partners.handle(), stack_of)
}

fn summary(stack: &StackHandle) -> Value {
    let paths = ["timeout.limit", "retry.attempts", "retry.factor"];
    paths.iter().map(|path| value(stack, path)).collect()
}

#[tokio::test(start_paused = true)]
async fn each_key_has_the_settings_of_its_closure() {
    let (_, stack_of) = partners(&Registry::new());
    let (slow, quick) = (stack_of("slow").await, stack_of("quick").await);
    assert_eq!(summary(&slow), json!(["1m", 3, 7]));
    assert_eq!(summary(&quick), json!(["1s", 3, 2]));
    let quota = QuotaConfig::from(Rate::per_minute(600));
    assert_eq!(settings(&slow, "quota"), quota.into());
}

#[tokio::test(start_paused = true)]
async fn file_changes_only_what_it_names_and_can_be_undone() {
    let registry = Registry::new();
    let (_, stack_of) = partners(&registry);
    let old = stack_of("slow-old").await;
    let file = json!({ "retry": { "attempts": 5 }, "timeout": { "limit": "1s" } });
    registry.apply(json!({ "partners": file })).unwrap();
    let new = stack_of("slow-new").await;
    for stack in [&old, &new] {
        assert_eq!(summary(stack), json!(["1s", 5, 7]));
    }
    registry.apply(json!({})).unwrap();
    for stack in [&old, &new, &stack_of("slow-later").await] {
        assert_eq!(summary(stack), json!(["1m", 3, 7]));
    }
}

#[tokio::test(start_paused = true)]
async fn new_key_equals_an_old_one_after_any_changes() {
    let files = [
        json!({}),
        json!({ "partners": { "retry": { "attempts": 5 } } }),
        json!({ "partners": { "preset": "batch" } }),
    ];
    let all = |stack: &StackHandle| stack.parts().iter().map(Part::config).collect::<Vec<_>>();
    // All sequences of three of five changes.
    for sequence in (0..125).step_by(short_or(7, 1)) {
        let registry = Registry::new();
        let (handle, stack_of) = partners(&registry);
        let old = stack_of("slow-old").await;
        for (step, change) in [sequence / 25, sequence / 5 % 5, sequence % 5]
            .into_iter()
            .enumerate()
        {
            match change {
                3 => handle.reconfigure([RetryConfig::from(9).into()]).unwrap(),
                4 => handle
                    .reconfigure([TimeoutConfig::from(2 * SECOND).into()])
                    .unwrap(),
                file => registry.apply(&files[file]).unwrap(),
            }
            let new = stack_of(&format!("slow-{step}")).await;
            assert_eq!(all(&new), all(&old), "sequence {sequence}, step {step}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn handle_leaves_the_other_layers_of_a_key_alone() {
    let (handle, stack_of) = partners(&Registry::new());
    handle.reconfigure([RetryConfig::from(9).into()]).unwrap();
    assert_eq!(summary(&stack_of("slow").await), json!(["1m", 9, 2]));
}

#[tokio::test(start_paused = true)]
async fn file_wins_over_a_layer_of_a_key_that_contradicts_it() {
    let registry = Registry::new();
    let (_, stack_of) = partners(&registry);
    let old = stack_of("slow-old").await;
    let file = json!({ "partners": { "breaker": { "probes": 2 } } });
    registry.apply(file).unwrap();
    for stack in [&old, &stack_of("slow-new").await] {
        assert_eq!(value(stack, "breaker.probes"), 2);
        assert_eq!(value(stack, "breaker.probe_successes"), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn table_of_one_key_overrides_that_of_all_keys() {
    let registry = Registry::new();
    let (others, stack_of) = partners(&registry);
    let (old, plain) = (stack_of("slow.old").await, stack_of("plain").await);
    let own = json!({ "retry": 9, "timeout": "20s" });
    let keys = json!({ "slow.old": own, "slow.new": own });
    let file = json!({ "partners": { "retry": 5, "keys": keys } });
    registry.apply(file).unwrap();
    let new = stack_of("slow.new").await;
    for stack in [&old, &new] {
        assert_eq!(summary(stack), json!(["20s", 9, 7]));
    }
    for stack in [&others, &plain] {
        assert_eq!(summary(stack), json!(["1s", 5, 2]));
    }
    registry
        .apply(json!({ "partners": { "retry": 5 } }))
        .unwrap();
    for stack in [&old, &new] {
        assert_eq!(summary(stack), json!(["1m", 5, 7]));
    }
}

#[test]
fn table_of_a_key_is_checked_before_the_key_is_used() {
    let registry = Registry::new();
    let _partners = partners(&registry);
    let error = |keys| {
        let file = json!({ "partners": { "keys": keys } });
        registry.apply(file).unwrap_err().to_string()
    };
    assert_eq!(
        error(json!({ "a": { "breaker": { "probes": 65 } } })),
        "partners.keys.a.breaker.probes is 65, but must be 1 ..= 64"
    );
    let dotted = error(json!({ "a": { "example": { "retry": 3 } } }));
    assert!(dotted.ends_with("needs quotes: \"a.example\")"), "{dotted}");
}
