//! Tests of the settings: files, conversions and handles.

use std::time::Duration;

use mainstay::idempotency::{Duplicates, IdempotencyConfig, MemoryStoreConfig};
use test_support::SECOND;

use crate::fixtures::{App, LEASE, pay, text};

#[test]
fn durations_are_written_as_text_and_read_in_both_forms() {
    let config = IdempotencyConfig::at_least_once()
        .lease(Duration::from_millis(2500))
        .retention(SECOND * 90 * 60)
        .duplicates(Duplicates::Wait { max: Duration::MAX });
    for file in [
        r#"{"lease": "2s 500ms", "retention": "90m", "on_lapse": "take_over",
            "duplicates": {"wait": {"max": "never"}}}"#,
        r#"{"lease": {"secs": 2, "nanos": 500000000}, "retention": "1h 30m",
            "on_lapse": "take_over", "duplicates": {"wait": {"max": "never"}}}"#,
    ] {
        let read: IdempotencyConfig = serde_json::from_str(file).unwrap();
        assert_eq!(read, config, "{file}");
    }
    let written = serde_json::to_value(config).unwrap();
    assert_eq!(written["lease"], "2s 500ms");
    assert_eq!(written["ceiling"], "5m");
    assert_eq!(written["retention"], "1h 30m");
    assert_eq!(written["store_timeout"], "1s");
    assert_eq!(written["duplicates"]["wait"]["max"], "never");
    let read: IdempotencyConfig = serde_json::from_value(written).unwrap();
    assert_eq!(read, config);
}

#[test]
fn validate_names_the_invalid_setting() {
    let error = IdempotencyConfig::from(SECOND).validate().unwrap_err();
    assert_eq!(error.field(), "retention");
    let error = MemoryStoreConfig::default().records(0).validate();
    assert_eq!(error.unwrap_err().field(), "records");
}

#[tokio::test(start_paused = true)]
async fn duration_sets_the_retention_in_place_of_a_config() {
    let retention = SECOND * 600;
    let app = App::new(IdempotencyConfig::default(), []);
    let handle = app.layer.handle();
    assert_eq!(handle.config(), IdempotencyConfig::default());
    handle.reconfigure(retention).unwrap();
    let expected = IdempotencyConfig::at_most_once().retention(retention);
    assert_eq!(handle.config(), expected);
    handle.reconfigure(LEASE).unwrap_err();
    assert_eq!(handle.config(), expected);

    app.call(pay()).await.unwrap();
    tokio::time::advance(retention).await;
    assert_eq!(text(&app.call(pay()).await), "run 2");
}

#[test]
fn settings_are_parsed_and_unknown_fields_rejected() {
    let read = |text| serde_json::from_str::<MemoryStoreConfig>(text);
    assert_eq!(read("{}").unwrap(), MemoryStoreConfig::default());
    let small = MemoryStoreConfig::default().records(5).evict_oldest(true);
    let text = r#"{"records": 5, "evict_oldest": true}"#;
    assert_eq!(read(text).unwrap(), small);
    assert!(read(r#"{"record": 5}"#).is_err());
    assert!(read(r#"{"records": -1}"#).is_err());
}
