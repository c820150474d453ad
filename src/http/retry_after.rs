//! Parses the `Retry-After` header.

use std::time::{Duration, SystemTime};

use http::HeaderMap;
use http::header::{DATE, RETRY_AFTER};
use httpdate::HttpDate;

/// Parses `Retry-After` (RFC 9110, 10.2.3), and further forms that servers send.
///
/// | Value | Wait |
/// |---|---|
/// | `120` | 120 s; [`Duration::MAX`] for a number above `u64::MAX` |
/// | `1.5` | rounded up to whole seconds |
/// | a date | counted from the response's `Date`; without a `Date`, from now and rounded up to whole seconds |
/// | several headers, or a list | the longest wait |
/// | anything else | ignored |
///
/// A date in the past is a wait of zero. If the response has a `Date`, neither side's clock
/// matters.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let sent_at = sent_at(headers);
    let values = headers.get_all(RETRY_AFTER).iter();
    let texts = values.filter_map(|value| value.to_str().ok());
    texts.filter_map(|text| longest_wait(text, sent_at)).max()
}

/// Returns the wait until a time of day in a response, counted as for `Retry-After`.
pub(super) fn wait_until(until: SystemTime, headers: &HeaderMap) -> Duration {
    wait(until, sent_at(headers))
}

fn sent_at(headers: &HeaderMap) -> Option<SystemTime> {
    date(headers.get(DATE)?.to_str().ok()?)
}

/// Returns the longest wait in a list. A date can contain a comma itself, after the name of the
/// day.
fn longest_wait(list: &str, sent_at: Option<SystemTime>) -> Option<Duration> {
    let mut longest = None;
    let mut before = "";
    for part in list.split(',') {
        let part = part.trim_matches([' ', '\t']);
        let has_comma = part.ends_with("GMT");
        let until = date(part).or_else(|| date(&has_comma.then(|| format!("{before}, {part}"))?));
        longest = longest
            .max(seconds(part))
            .max(until.map(|until| wait(until, sent_at)));
        before = part;
    }
    longest
}

/// Parses a number of seconds. Rounds up, so that the client does not retry too early.
fn seconds(text: &str) -> Option<Duration> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number(whole) || !is_number(fraction) {
        return None;
    }
    let more = u64::from(fraction.bytes().any(|byte| byte != b'0'));
    // The text has only digits, so parsing fails only on overflow.
    let whole: Result<u64, _> = whole.parse();
    Some(whole.map_or(Duration::MAX, |whole| {
        Duration::from_secs(whole.saturating_add(more))
    }))
}

/// Parses all three date formats of RFC 9110, 5.6.7.
pub(super) fn date(text: &str) -> Option<SystemTime> {
    Some(text.parse::<HttpDate>().ok()?.into())
}

fn wait(until: SystemTime, sent_at: Option<SystemTime>) -> Duration {
    if let Some(sent_at) = sent_at {
        return until.duration_since(sent_at).unwrap_or_default();
    }
    let wait = until.duration_since(received()).unwrap_or_default();
    let more = u64::from(wait.subsec_nanos() > 0);
    Duration::from_secs(wait.as_secs().saturating_add(more))
}

/// Returns the current wall-clock time, for responses without a `Date`.
#[expect(
    clippy::disallowed_methods,
    reason = "the server sent a time of day, which only a wall clock can turn into a wait"
)]
pub(super) fn received() -> SystemTime {
    SystemTime::now()
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    const SENT: &str = "Sun, 06 Nov 1994 08:49:37 GMT";

    fn read(date: Option<&str>, values: &[&str]) -> Option<Duration> {
        let mut headers = HeaderMap::new();
        if let Some(date) = date {
            headers.insert(DATE, date.parse().unwrap());
        }
        for value in values {
            let value = HeaderValue::from_bytes(value.as_bytes()).unwrap();
            headers.append(RETRY_AFTER, value);
        }
        retry_after(&headers)
    }

    fn seconds(value: &str) -> Option<Duration> {
        read(None, &[value])
    }

    #[test]
    fn number_is_parsed_as_seconds() {
        assert_eq!(seconds("120"), Some(Duration::from_secs(120)), "§10.2.3");
        assert_eq!(seconds("0"), Some(Duration::ZERO));
        assert_eq!(seconds("007"), Some(Duration::from_secs(7)));
        assert_eq!(seconds(" 3\t"), Some(Duration::from_secs(3)));
    }

    #[test]
    fn fraction_is_rounded_up_to_whole_seconds() {
        assert_eq!(seconds("1.5"), Some(Duration::from_secs(2)));
        assert_eq!(seconds("0.001"), Some(Duration::from_secs(1)));
        assert_eq!(seconds("3.000"), Some(Duration::from_secs(3)));
        assert_eq!(seconds("0.0"), Some(Duration::ZERO));
        let largest = format!("{}.5", u64::MAX);
        assert_eq!(seconds(&largest), Some(Duration::from_secs(u64::MAX)));
    }

    #[test]
    fn too_large_number_saturates() {
        let largest = u64::MAX.to_string();
        assert_eq!(seconds(&largest), Some(Duration::from_secs(u64::MAX)));
        assert_eq!(seconds("18446744073709551616"), Some(Duration::MAX));
        assert_eq!(seconds(&"9".repeat(4000)), Some(Duration::MAX));
    }

    #[test]
    fn invalid_values_are_ignored() {
        for value in [
            "",
            " ",
            "-1",
            "+1",
            "1.",
            ".5",
            "1.5.2",
            "1.-5",
            "1 2",
            ",",
            "0x10",
            "1e3",
            "soon",
            "\u{663}",
            "NaN",
            "Sun, 06 Nov 1994",
            "Mon, 06 Nov 1994 08:49:37 GMT", // it was a Sunday
            "Sun, 06 Nov 1994 08:49:60 GMT",
            "Sun, 06 Nov 1994 08:49:37 CET",
            "Sun, 31 Feb 1994 08:49:37 GMT",
            "Sun, 06 Nov 99999 08:49:37 GMT",
        ] {
            assert_eq!(read(Some(SENT), &[value]), None, "{value:?}");
        }
        let mut headers = HeaderMap::new();
        let bytes = HeaderValue::from_bytes(b"1\xff").unwrap();
        headers.insert(RETRY_AFTER, bytes);
        assert_eq!(retry_after(&headers), None);
    }

    #[test]
    fn every_date_format_counts_from_the_date_header() {
        for date in [
            "Sun, 06 Nov 1994 08:51:37 GMT",
            "Sunday, 06-Nov-94 08:51:37 GMT",
            "Sun Nov  6 08:51:37 1994",
        ] {
            let wait = read(Some(SENT), &[date]);
            assert_eq!(wait, Some(Duration::from_secs(120)), "{date}");
        }
    }

    #[test]
    fn past_date_is_zero_and_latest_date_does_not_overflow() {
        assert_eq!(read(Some(SENT), &[SENT]), Some(Duration::ZERO));
        let before = "Thu, 01 Jan 1970 00:00:00 GMT";
        assert_eq!(read(Some(SENT), &[before]), Some(Duration::ZERO));
        let last = "Fri, 31 Dec 9999 23:59:59 GMT";
        assert_eq!(
            read(Some(before), &[last]),
            Some(Duration::from_secs(253_402_300_799))
        );
    }

    #[test]
    fn without_a_date_header_a_date_counts_from_now() {
        for sent_at in [None, Some("yesterday")] {
            let soon = SystemTime::UNIX_EPOCH + now() + Duration::from_secs(90);
            let wait = read(sent_at, &[&HttpDate::from(soon).to_string()]).unwrap();
            assert!((80..=90).contains(&wait.as_secs()), "{wait:?}");
            assert_eq!(wait.subsec_nanos(), 0, "rounded up");
            assert_eq!(
                read(sent_at, &[SENT]),
                Some(Duration::ZERO),
                "the date has passed"
            );
        }
    }

    fn now() -> Duration {
        received().duration_since(SystemTime::UNIX_EPOCH).unwrap()
    }

    #[test]
    fn longest_valid_header_applies() {
        let date = "Sun, 06 Nov 1994 08:51:37 GMT";
        let values = ["5", "-7", "junk", date, "60"];
        assert_eq!(read(Some(SENT), &values), Some(Duration::from_secs(120)));
        assert_eq!(read(None, &values), Some(Duration::from_secs(60)));
    }

    #[test]
    fn longest_valid_list_element_applies() {
        let seconds = |text| Some(Duration::from_secs(text));
        assert_eq!(read(None, &["1,2"]), seconds(2));
        assert_eq!(read(None, &["7 , 2.5,junk,, -9"]), seconds(7));
        let dates = "3, Sun, 06 Nov 1994 08:51:37 GMT, Sun Nov  6 08:50:37 1994, 4";
        assert_eq!(read(Some(SENT), &[dates]), seconds(120));
        assert_eq!(read(Some(SENT), &["60", dates, "130, 1"]), seconds(130));
    }
}
