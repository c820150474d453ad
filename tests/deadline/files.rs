//! Settings from files.

use mainstay::Ratio;
use mainstay::deadline::{
    DeadlineClientConfig, DeadlineServerConfig, DeadlineServerLayer, Expired,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use test_support::{MS, SECOND};

fn round_trip<T: Serialize + DeserializeOwned + Default + PartialEq + std::fmt::Debug>(set: T) {
    let file = serde_json::to_string(&set).unwrap();
    assert_eq!(serde_json::from_str::<T>(&file).unwrap(), set);
    assert_eq!(serde_json::from_str::<T>("{}").unwrap(), T::default());
    assert!(serde_json::from_str::<T>(r#"{"maximum": 3}"#).is_err());
}

#[test]
fn settings_round_trip_and_unknown_names_are_rejected() {
    let ratio = Ratio::percent(20).unwrap();
    let server = DeadlineServerConfig::default().max(SECOND).default_time(MS);
    round_trip(server.expired(Expired::Observe).refusals_max(ratio));
    round_trip(DeadlineServerConfig::default());
    round_trip(
        DeadlineClientConfig::default()
            .margin(MS)
            .max(SECOND)
            .min(MS),
    );
    let file = r#"{"expired": "observe", "refusals_max": 0.2}"#;
    let config: DeadlineServerConfig = serde_json::from_str(file).unwrap();
    let expected = DeadlineServerConfig::default().expired(Expired::Observe);
    assert_eq!(config, expected.refusals_max(ratio));
}

#[test]
fn durations_are_text_in_a_file() {
    let server = DeadlineServerConfig::default().default_time(250 * MS);
    let file = serde_json::to_value(&server).unwrap();
    assert_eq!(
        (&file["default_time"], &file["max"]),
        (&json!("250ms"), &json!("never"))
    );
    let client = DeadlineClientConfig::default().max(90 * SECOND).min(MS);
    let file = serde_json::to_value(&client).unwrap();
    assert_eq!(
        file,
        json!({ "margin": "5ms", "max": "1m 30s", "min": "1ms", "enabled": true })
    );
}

#[test]
fn old_form_of_durations_is_still_read() {
    let file =
        json!({ "max": { "secs": 1, "nanos": 0 }, "min": { "secs": 0, "nanos": 1_000_000 } });
    let client: DeadlineClientConfig = serde_json::from_value(file).unwrap();
    assert_eq!(client, DeadlineClientConfig::default().max(SECOND).min(MS));
}

#[test]
fn layer_rejects_out_of_range_settings_from_a_file() {
    let file = r#"{"max": {"secs": 0, "nanos": 0}}"#;
    let config: DeadlineServerConfig = serde_json::from_str(file).unwrap();
    let sent = DeadlineServerLayer::new("api", config)
        .unwrap_err()
        .to_string();
    assert_eq!(sent, "max is 0ns, but must be above zero");
}
