//! Reads how long a server asks its clients to wait before a retry.

use std::time::Duration;

use http::HeaderMap;
use http::header::HeaderName;

use crate::classify::Pushback;
use crate::http::is_replay;

use super::details;

pub(super) const GRPC_RETRY_PUSHBACK_MS: HeaderName =
    HeaderName::from_static("grpc-retry-pushback-ms");

/// Reads the requested wait before a retry, from the trailers of a call or from the headers of a
/// Trailers-Only response.
///
/// | Metadata | Result |
/// |---|---|
/// | `idempotency-replayed: true`, or `idempotent-replayed: true` | [`Never`](Pushback::Never), whatever else it has: each retry gets the same status |
/// | `grpc-retry-pushback-ms`: 0 to 2³¹ − 1, digits only | [`After`](Pushback::After) that many milliseconds; 0 allows an immediate retry |
/// | `grpc-retry-pushback-ms`: negative, malformed, or more than one value | [`Never`](Pushback::Never) |
/// | otherwise, a `google.rpc.RetryInfo` in `grpc-status-details-bin` with a delay above zero | [`After`](Pushback::After) the delay; the longest if there are several |
/// | otherwise | [`None`](Pushback::None) |
///
/// `grpc-retry-pushback-ms` takes precedence because it concerns the retry of this call (gRFC A6,
/// *Pushback*). `RetryInfo` is only advice. Invalid details are ignored:
///
/// - values that are not base64, or longer than 16 KiB
/// - messages that are not a valid `google.rpc.Status`
/// - delays that are negative or out of the range of `google.protobuf.Duration`
pub fn pushback(metadata: &HeaderMap) -> Pushback {
    if is_replay(metadata) {
        return Pushback::Never;
    }
    let mut values = metadata.get_all(GRPC_RETRY_PUSHBACK_MS).iter();
    match (values.next(), values.next()) {
        (None, _) => match details::retry_delay(metadata) {
            Some(delay) if !delay.is_zero() => Pushback::After(delay),
            Some(_) | None => Pushback::None,
        },
        (Some(value), None) => millis(value.as_bytes()).map_or(Pushback::Never, Pushback::After),
        (Some(_), Some(_)) => Pushback::Never,
    }
}

/// Returns the wait after which this same call may be retried. Ignores `RetryInfo`, which
/// [`pushback()`] also reads: it may concern more than this call.
pub(super) fn retry_same_call_after(metadata: &HeaderMap) -> Option<Duration> {
    match pushback(metadata) {
        Pushback::After(wait) if metadata.contains_key(GRPC_RETRY_PUSHBACK_MS) => Some(wait),
        Pushback::After(_) | Pushback::Never | Pushback::None => None,
    }
}

/// Parses a signed 32-bit integer without leading zeros. Returns `None` if it is negative.
fn millis(digits: &[u8]) -> Option<Duration> {
    if !matches!(digits, [b'0'] | [b'1'..=b'9', ..]) {
        return None;
    }
    let millis: i32 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some(Duration::from_millis(u64::try_from(millis).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    fn pushback_from_values(values: &[&[u8]]) -> Pushback {
        let mut metadata = HeaderMap::new();
        for value in values {
            let value = HeaderValue::from_bytes(value).unwrap();
            metadata.append(GRPC_RETRY_PUSHBACK_MS, value);
        }
        pushback(&metadata)
    }

    fn after(millis: u64) -> Pushback {
        Pushback::After(Duration::from_millis(millis))
    }

    #[test]
    fn number_is_a_wait_in_milliseconds() {
        assert_eq!(pushback_from_values(&[b"0"]), after(0));
        assert_eq!(pushback_from_values(&[b"1"]), after(1));
        assert_eq!(pushback_from_values(&[b"1500"]), after(1500));
        assert_eq!(pushback_from_values(&[b"2147483647"]), after(2_147_483_647));
    }

    #[test]
    fn negative_or_malformed_value_forbids_retry() {
        let never: [&[u8]; 15] = [
            b"-1",
            b"-0",
            b"-2147483648",
            b"2147483648",
            b"99999999999999999999",
            b"",
            b" ",
            b" 1",
            b"1 ",
            b"+1",
            b"01",
            b"00",
            b"1.5",
            b"1s",
            b"\xff\xfe",
        ];
        for value in never {
            assert_eq!(pushback_from_values(&[value]), Pushback::Never, "{value:?}");
        }
    }

    #[test]
    fn duplicate_values_forbid_retry() {
        assert_eq!(pushback_from_values(&[]), Pushback::None);
        assert_eq!(pushback_from_values(&[b"5", b"5"]), Pushback::Never);
    }

    #[test]
    fn retry_info_without_delay_is_ignored() {
        let mut metadata = HeaderMap::new();
        let details = HeaderValue::from_static(details::tests::NO_DELAY);
        metadata.insert(details::GRPC_STATUS_DETAILS_BIN, details);
        assert_eq!(pushback(&metadata), Pushback::None);
    }

    #[test]
    fn pushback_header_takes_precedence_over_details() {
        let mut metadata = HeaderMap::new();
        let details = HeaderValue::from_str(details::tests::ONE_SECOND).unwrap();
        metadata.insert(details::GRPC_STATUS_DETAILS_BIN, details);
        assert_eq!(pushback(&metadata), after(1000));
        for (value, expected) in [("7", after(7)), ("0", after(0)), ("-1", Pushback::Never)] {
            metadata.insert(GRPC_RETRY_PUSHBACK_MS, HeaderValue::from_static(value));
            assert_eq!(pushback(&metadata), expected);
        }
    }
}
