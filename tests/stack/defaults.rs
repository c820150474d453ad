//! Defaults are derived from the settings that the user has set.

use std::time::Duration;

use mainstay::breaker::{BreakerConfig, Window};
use mainstay::bulkhead::BulkheadConfig;
use mainstay::deadline::DeadlineConfig;
use mainstay::http::BodyTimeoutConfig;
use mainstay::quota::{QuotaConfig, QuotaLayer};
use mainstay::retry::RetryConfig;
use mainstay::stack::{HttpClient, PartConfig, Preset, Registry, Stack, StackBuilder, StackHandle};
use mainstay::timeout::TimeoutConfig;
use serde_json::{Value, json};

use crate::file::settings;

const SECOND: Duration = Duration::from_secs(1);

/// Returns a setting as a file has it. `path` is like `timeout.limit`.
pub(crate) fn value(stack: &StackHandle, path: &str) -> Value {
    let (kind, name) = path.split_once('.').unwrap();
    serde_json::to_value(settings(stack, kind)).unwrap()[kind][name].clone()
}

fn times(stack: &StackHandle) -> Value {
    let paths = ["deadline.total", "timeout.limit", "breaker.probe_lease"];
    let paths = paths
        .into_iter()
        .chain(["body_timeout.first", "body_timeout.idle"]);
    paths.map(|path| value(stack, path)).collect()
}

fn client(preset: Option<Preset>) -> StackBuilder<HttpClient> {
    match preset {
        Some(preset) => Stack::preset(preset, "a"),
        None => Stack::client("a").deadline(DeadlineConfig::default()),
    }
}

#[test]
fn code_handle_and_file_derive_the_same_defaults() {
    use Preset::{Batch, Interactive, LanguageModel};
    for (preset, part, seconds, expected) in [
        (None, "timeout", 120, ["never", "2m", "2m", "2m", "2m"]),
        (None, "timeout", 1, ["never", "1s", "30s", "30s", "30s"]),
        (None, "deadline", 5, ["5s", "5s", "30s", "30s", "30s"]),
        (None, "deadline", 120, ["2m", "30s", "30s", "30s", "30s"]),
        (
            Some(Batch),
            "timeout",
            300,
            ["never", "5m", "5m", "5m", "5m"],
        ),
        (
            Some(Batch),
            "timeout",
            30,
            ["never", "30s", "30s", "30s", "30s"],
        ),
        (
            Some(Interactive),
            "timeout",
            20,
            ["20s", "20s", "30s", "30s", "30s"],
        ),
        (
            Some(Interactive),
            "deadline",
            2,
            ["2s", "2s", "30s", "30s", "30s"],
        ),
        (
            Some(LanguageModel),
            "deadline",
            120,
            ["2m", "2m", "2m", "2m", "2m"],
        ),
    ] {
        let (time, expected) = (seconds * SECOND, json!(expected));
        let (code, config, name): (_, PartConfig, _) = match part {
            "timeout" => (
                client(preset).timeout(time),
                TimeoutConfig::from(time).into(),
                "limit",
            ),
            _ => (
                client(preset).deadline(time),
                DeadlineConfig::from(time).into(),
                "total",
            ),
        };
        assert_eq!(times(code.build().unwrap().handle()), expected);

        let stack = client(preset).build().unwrap();
        stack.handle().reconfigure([config]).unwrap();
        assert_eq!(times(stack.handle()), expected);

        let registry = Registry::new();
        let stack = client(preset).registry(&registry).build().unwrap();
        let before = times(stack.handle());
        // The other keys check that a layer's defaults are still derived if the file mentions it.
        let on = json!({ "enabled": true });
        let mut file = json!({ "timeout": on, "deadline": on, "breaker": on, "body_timeout": on });
        file[part][name] = json!(format!("{seconds}s"));
        registry.apply(json!({ "a": file })).unwrap();
        assert_eq!(times(stack.handle()), expected);
        registry.apply(json!({})).unwrap();
        assert_eq!(times(stack.handle()), before);
    }
}

#[test]
fn explicit_setting_is_not_derived() {
    let body = BodyTimeoutConfig::default().idle(30 * SECOND);
    let stack = client(None).body_timeout(body).timeout(60 * SECOND);
    let stack = stack.build().unwrap();
    assert_eq!(
        times(stack.handle()),
        json!(["never", "1m", "1m", "1m", "30s"])
    );
}

#[test]
fn timeout_is_derived_from_a_shorter_lease() {
    let lease = BreakerConfig::default().probe_lease(5 * SECOND);
    let stack = client(None).breaker(lease).build().unwrap();
    assert_eq!(
        times(stack.handle()),
        json!(["never", "5s", "5s", "30s", "30s"])
    );
}

#[test]
fn one_setting_of_a_breaker_builds() {
    let default = BreakerConfig::default;
    for (config, path, expected) in [
        (default().probe_successes(3), "breaker.probes", json!(3)),
        (
            default().window(Window::Count { calls: 10 }),
            "breaker.min_calls",
            json!(10),
        ),
        (
            default().open_max(SECOND / 10),
            "breaker.open_base",
            json!("100ms"),
        ),
    ] {
        let stack = client(None).breaker(config).build().unwrap();
        assert_eq!(value(stack.handle(), path), expected);
    }
    let both = client(None).breaker(default().probes(1).probe_successes(3));
    assert_eq!(both.build().unwrap_err().field(), "probe_successes");
}

#[test]
fn only_a_fixed_limit_of_a_client_allows_for_bursts() {
    let limit = |stack: &StackHandle| value(stack, "bulkhead.concurrency");
    let client = |config| Stack::plain_client("a").bulkhead(config).build().unwrap();
    let default = BulkheadConfig::default;
    assert_eq!(limit(client(default().queue(5)).handle()), 10_000);
    assert_eq!(limit(client(default().concurrency(1000)).handle()), 1000);
    assert_eq!(limit(client(default().adaptive(true)).handle()), 1000);
    assert_eq!(limit(Stack::server("a").build().unwrap().handle()), 1000);
}

#[test]
fn setting_on_a_preset_changes_only_itself() {
    let plain = client(Some(Preset::Batch)).build().unwrap();
    let PartConfig::Retry(retry) = settings(plain.handle(), "retry") else {
        unreachable!()
    };
    // 3 and 0 are also the defaults of the layers.
    let stack = client(Some(Preset::Batch))
        .retry(RetryConfig::default().attempts(3))
        .breaker(BreakerConfig::default().min_calls(50))
        .bulkhead(BulkheadConfig::default().queue(0));
    let stack = stack.build().unwrap();
    let stack = stack.handle();
    assert_eq!(settings(stack, "retry"), retry.clone().attempts(3).into());
    assert_eq!(value(stack, "bulkhead.queue"), 0);
    assert_eq!(times(stack), times(plain.handle()));

    stack
        .reconfigure([RetryConfig::default().factor(3).into()])
        .unwrap();
    assert_eq!(settings(stack, "retry"), retry.factor(3).into());
}

#[test]
fn settings_that_were_read_and_written_back_stay_derived() {
    let stack = client(None).timeout(60 * SECOND).build().unwrap();
    let stack = stack.handle();
    stack.reconfigure([settings(stack, "breaker")]).unwrap();
    stack
        .reconfigure([TimeoutConfig::from(120 * SECOND).into()])
        .unwrap();
    assert_eq!(value(stack, "breaker.probe_lease"), "2m");
}

#[test]
fn defaults_derive_from_a_timeout_over_the_preset_of_a_file() {
    let registry = Registry::new();
    let stack = client(None).registry(&registry).build().unwrap();
    let file = json!({ "a": { "preset": "interactive", "timeout": { "limit": "1m" } } });
    registry.apply(file).unwrap();
    assert_eq!(times(stack.handle()), json!(["1m", "1m", "1m", "1m", "1m"]));
}

#[test]
fn quota_waits_as_long_as_its_stack() {
    let seconds = Duration::from_secs;
    let derived = |preset, config| {
        let quota = QuotaLayer::http("model", config).unwrap();
        let stack = Stack::preset(preset, "model").quota(quota.clone());
        drop(stack.build().unwrap());
        quota.handle().config()
    };
    let waits = |wait| QuotaConfig::default().max_wait(wait);
    let unset = QuotaConfig::default;
    assert_eq!(derived(Preset::LanguageModel, unset()), waits(seconds(60)));
    assert_eq!(derived(Preset::Batch, unset()), unset());
    let short = waits(seconds(1));
    assert_eq!(derived(Preset::LanguageModel, short.clone()), short);
    assert_eq!(
        derived(Preset::Critical, waits(Duration::MAX)),
        waits(Duration::MAX).max_report_age(seconds(3600))
    );
}
