//! The settings in configuration files.

use std::num::NonZeroU32;

use mainstay::breaker::{Cancelled, OnPushback, Window};
use test_support::{MS, SECOND};

use super::*;

#[test]
fn config_round_trips_through_json() {
    let all = config()
        .window(Window::Count { calls: 50 })
        .slow_ratio(Ratio::percent(80).unwrap())
        .consecutive_failures(NonZeroU32::new(7))
        .ramp(30 * SECOND)
        .pushback(OnPushback::Extend)
        .cancelled(Cancelled::FailureAfter(SECOND));
    let off = config().failure_ratio(None);
    for config in [BreakerConfig::default(), all, off] {
        let text = serde_json::to_string(&config).unwrap();
        let read: BreakerConfig = serde_json::from_str(&text).unwrap();
        assert_eq!(read, config);
    }
}

#[test]
fn missing_fields_use_defaults_and_unknown_fields_fail() {
    let text =
        r#"{ "volume_min": 7, "window": { "count": { "calls": 9 } }, "failure_ratio": 0.25 }"#;
    let read: BreakerConfig = serde_json::from_str(text).unwrap();
    let expected = BreakerConfig::default()
        .min_calls(7)
        .window(Window::Count { calls: 9 })
        .failure_ratio(Ratio::percent(25).unwrap());
    assert_eq!(read, expected);
    let error = serde_json::from_str::<BreakerConfig>(r#"{ "volume": 7 }"#).unwrap_err();
    assert!(error.to_string().contains("volume"), "{error}");
}

#[test]
fn ratio_accepts_number_or_off() {
    let read = |ratio: &str| {
        let text = format!(r#"{{ "failure_ratio": {ratio} }}"#);
        serde_json::from_str::<BreakerConfig>(&text)
    };
    let off = BreakerConfig::default().failure_ratio(None);
    assert_eq!(read("\"off\"").unwrap(), off);
    assert_eq!(read("null").unwrap(), off, "format of older files");
    assert_eq!(read("1").unwrap(), off.clone().failure_ratio(Ratio::ONE));
    for wrong in ["1.5", "-1", "2", "\"of\"", "[]"] {
        let error = read(wrong).unwrap_err().to_string();
        assert!(error.contains("a number from 0 to 1"), "{error}");
    }
}

#[test]
fn durations_are_written_as_text() {
    let config = BreakerConfig::default()
        .open_max(90 * SECOND)
        .probe_lease(Duration::MAX)
        .cancelled(Cancelled::FailureAfter(MS));
    let written = serde_json::to_value(&config).unwrap();
    assert_eq!(written["open_base"], "250ms");
    assert_eq!(written["open_max"], "1m 30s");
    assert_eq!(written["probe_lease"], "never");
    assert_eq!(written["cancelled"]["failure_after"], "1ms");
    assert_eq!(written["window"]["time"]["length"], "10s");
    assert_eq!(written["ramp"], "off");
    assert_eq!(written["consecutive_failures"], "off");
    assert_eq!(
        serde_json::from_value::<BreakerConfig>(written).unwrap(),
        config
    );
}

#[test]
fn open_max_accepts_durations_but_not_off() {
    let read = |max: &str| {
        let text = format!(r#"{{ "open_max": {max} }}"#);
        serde_json::from_str::<BreakerConfig>(&text)
    };
    let second = BreakerConfig::default().open_max(SECOND);
    assert_eq!(read(r#""1s""#).unwrap(), second);
    assert_eq!(read(r#"{ "secs": 1, "nanos": 0 }"#).unwrap(), second);
    assert_eq!(read("null").unwrap(), BreakerConfig::default());
    assert!(read(r#""off""#).is_err());
}

#[test]
fn min_calls_is_also_read_under_its_former_name() {
    let config = BreakerConfig::default().min_calls(7);
    for name in ["min_calls", "volume_min"] {
        let text = format!(r#"{{ "{name}": 7 }}"#);
        assert_eq!(
            serde_json::from_str::<BreakerConfig>(&text).unwrap(),
            config
        );
    }
    assert_eq!(serde_json::to_value(&config).unwrap()["min_calls"], 7);
}
