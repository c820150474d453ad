//! Settings from files.

use std::time::Duration;

use mainstay::Ratio;
use mainstay::bulkhead::{BulkheadConfig, Order};

#[test]
fn missing_fields_use_defaults_and_unknown_ones_fail() {
    let written = r#"{ "concurrency": 7, "order": { "lifo_under_backlog": 0.5 } }"#;
    let read: BulkheadConfig = serde_json::from_str(written).unwrap();
    let half = Order::LifoUnderBacklog(Ratio::percent(50).unwrap());
    assert_eq!(read, BulkheadConfig::default().concurrency(7).order(half));
    let again = serde_json::to_string(&read).unwrap();
    assert_eq!(
        serde_json::from_str::<BulkheadConfig>(&again).unwrap(),
        read
    );
    assert!(serde_json::from_str::<BulkheadConfig>(r#"{ "concurency": 7 }"#).is_err());
}

#[test]
fn durations_are_text_and_max_wait_has_two_names() {
    let config = BulkheadConfig::default().max_wait(Duration::from_millis(250));
    for file in [
        r#"{ "wait_max": "250ms" }"#,
        r#"{ "max_wait": "250ms" }"#,
        r#"{ "wait_max": { "secs": 0, "nanos": 250000000 } }"#,
    ] {
        let read: BulkheadConfig = serde_json::from_str(file).unwrap();
        assert_eq!(read, config, "{file}");
    }
    let written = serde_json::to_value(&config).unwrap();
    assert_eq!(written["max_wait"], "250ms");
    assert_eq!(written["retry_hint"], "1s");
}
