//! Settings from files.

use std::time::Duration;

use mainstay::Ratio;
use mainstay::retry::{
    ConcurrencyConfig, Jitter, Nested, RetryConfig, RetryLayer, ThrottleBudgetConfig, TokenConfig,
    WindowedConfig,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

fn there_and_back<T: Serialize + DeserializeOwned + Default + PartialEq + std::fmt::Debug>(set: T) {
    let file = serde_json::to_string(&set).unwrap();
    assert_eq!(serde_json::from_str::<T>(&file).unwrap(), set);
    assert_eq!(serde_json::from_str::<T>("{}").unwrap(), T::default());
    assert!(serde_json::from_str::<T>(r#"{"atempts": 3}"#).is_err());
}

#[test]
fn settings_round_trip_and_unknown_fields_are_rejected() {
    let ratio = Ratio::percent(7).unwrap();
    there_and_back(RetryConfig::default().attempts(7).nested(Nested::Retry));
    there_and_back(WindowedConfig::default().floor(7).ratio(ratio));
    there_and_back(TokenConfig::default().cost(7));
    there_and_back(ThrottleBudgetConfig::default().token_ratio(ratio));
    there_and_back(ConcurrencyConfig::default().minimum(7));
    let file = r#"{"jitter": "decorrelated", "nested": "pass_through"}"#;
    let config: RetryConfig = serde_json::from_str(file).unwrap();
    assert_eq!(config, RetryConfig::default().jitter(Jitter::Decorrelated));
}

#[test]
fn layer_rejects_settings_out_of_range() {
    let config: RetryConfig = serde_json::from_str(r#"{"attempts": 0}"#).unwrap();
    let error = RetryLayer::new("test", config).unwrap_err().to_string();
    assert_eq!(error, "attempts is 0, but must be at least 1");
}

#[test]
fn durations_are_text_and_renamed_settings_are_read() {
    let config = RetryConfig::default()
        .base_delay(Duration::from_millis(10))
        .max_delay(Duration::from_secs(90))
        .max_elapsed(Duration::MAX);
    for file in [
        r#"{"base": "10ms", "delay_max": "1m 30s", "elapsed_max": "never"}"#,
        r#"{"base_delay": "10ms", "max_delay": "1m 30s", "max_elapsed": "never"}"#,
        r#"{"base": {"secs": 0, "nanos": 10000000}, "delay_max": "90s"}"#,
    ] {
        let read: RetryConfig = serde_json::from_str(file).unwrap();
        assert_eq!(read, config, "{file}");
    }
    let written = serde_json::to_value(&config).unwrap();
    assert_eq!(written["base_delay"], "10ms");
    assert_eq!(written["max_delay"], "1m 30s");
    assert_eq!(written["max_elapsed"], "never");
    assert_eq!(written["ready_max"], "100ms");
    let window = serde_json::to_value(WindowedConfig::default()).unwrap();
    assert_eq!(window["window"], "10s");
}

#[test]
fn defaults_derive_from_a_long_base_in_a_file_as_in_code() {
    let minute = Duration::from_secs(60);
    let read: RetryConfig = serde_json::from_str(r#"{"base_delay": "1m"}"#).unwrap();
    let in_code = RetryConfig::default().base_delay(minute);
    assert_eq!(read, in_code);
    assert_eq!(read, in_code.base_overload(minute).max_delay(minute));
    let short_again = read.base_delay(Duration::from_millis(50));
    assert_eq!(short_again, RetryConfig::default());
}
