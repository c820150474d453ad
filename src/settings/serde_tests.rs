use std::num::NonZeroU32;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::value::Ratio;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Wait(#[serde(with = "super::duration")] Duration);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Optional {
    #[serde(with = "super::off")]
    wait: Option<Duration>,
    #[serde(with = "super::off")]
    share: Option<Ratio>,
    #[serde(with = "super::off")]
    count: Option<NonZeroU32>,
}

fn deserialize_wait(form: Value) -> Result<Duration, String> {
    let read = serde_json::from_value::<Wait>(form);
    read.map(|wait| wait.0).map_err(|error| error.to_string())
}

#[test]
fn durations_are_read_in_all_supported_forms() {
    for (form, milliseconds) in [
        (json!("250ms"), 250),
        (json!("1m30s"), 90_000),
        (json!(" 1m 30s "), 90_000),
        (json!("2h"), 7_200_000),
        (json!("0s"), 0),
        (json!("250 MS"), 250),
        (json!("30S"), 30_000),
        (json!("5 Min"), 300_000),
        (json!("1 Month"), 2_630_016_000),
        (json!({ "secs": 1, "nanos": 500_000_000 }), 1500),
        (json!([2, 0]), 2000),
    ] {
        let read = deserialize_wait(form.clone());
        assert_eq!(read, Ok(Duration::from_millis(milliseconds)), "{form}");
    }
    assert_eq!(deserialize_wait(json!("never")), Ok(Duration::MAX));
    assert_eq!(deserialize_wait(json!("Never ")), Ok(Duration::MAX));
}

#[test]
fn sum_beyond_the_longest_duration_is_an_error() {
    for more in [" 1000ms", "500ms500ms", " 0.5s 500000µs", " 1s"] {
        assert!(deserialize_wait(json!(format!("{}s{more}", u64::MAX))).is_err());
    }
}

#[test]
fn ambiguous_unit_capital_m_is_rejected() {
    for form in ["5M", "5 M", "1H30M"] {
        let error = deserialize_wait(json!(form)).unwrap_err();
        assert!(error.contains("`M` can mean both"), "{form}: {error}");
    }
    assert_eq!(deserialize_wait(json!("5m")), Ok(Duration::from_secs(300)));
}

#[test]
fn invalid_duration_error_shows_the_expected_form() {
    for form in [
        json!("5 parsecs"),
        json!(""),
        json!(5),
        json!("5"),
        json!("-1s"),
        json!(null),
    ] {
        let error = deserialize_wait(form.clone()).unwrap_err();
        assert!(
            error.contains("expected a duration such as \"250ms\""),
            "{form}: {error}"
        );
    }
}

#[test]
fn durations_round_trip() {
    let odd = Duration::new(31_557_600 + 86_400 + 3_661, 1_002_003);
    for duration in [Duration::ZERO, Duration::from_nanos(1), odd, Duration::MAX] {
        let written = serde_json::to_value(Wait(duration)).unwrap();
        assert!(written.is_string(), "{written}");
        assert_eq!(deserialize_wait(written), Ok(duration));
    }
}

#[test]
fn ratios_are_numbers_or_percentages() {
    let half = Ratio::percent(50).unwrap();
    for (form, ratio) in [
        (json!(0.5), half),
        (json!("50%"), half),
        (json!("50 %"), half),
        (json!("0.5%"), Ratio::new(0.005).unwrap()),
        (json!(1), Ratio::ONE),
        (json!(0), Ratio::ZERO),
    ] {
        let read = serde_json::from_value::<Ratio>(form.clone()).unwrap();
        assert_eq!(read, ratio, "{form}");
    }
    for form in [
        json!(1.5),
        json!("150%"),
        json!("50"),
        json!(-1),
        json!(2),
        json!("NaN%"),
    ] {
        let error = serde_json::from_value::<Ratio>(form.clone())
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("expected a number from 0 to 1"),
            "{form}: {error}"
        );
    }
}

#[test]
fn optional_values_and_off_round_trip() {
    for optional in [
        Optional {
            wait: None,
            share: None,
            count: None,
        },
        Optional {
            wait: Some(Duration::from_secs(1)),
            share: Some(Ratio::ONE),
            count: NonZeroU32::new(3),
        },
    ] {
        let written = serde_json::to_value(&optional).unwrap();
        assert!(!written.to_string().contains("null"), "{written}");
        assert_eq!(
            serde_json::from_value::<Optional>(written).unwrap(),
            optional
        );
    }
    let read = json!({ "wait": null, "share": "off", "count": "of" });
    let error = serde_json::from_value::<Optional>(read)
        .unwrap_err()
        .to_string();
    assert!(error.contains("\"of\""), "{error}");
}
