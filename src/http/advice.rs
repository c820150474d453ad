//! Reads why a service did not serve a request, and when to send it again.
//!
//! The classifier and the quota both read responses here, so that retry, throttle and quota agree.

use std::time::{Duration, UNIX_EPOCH};

use http::{HeaderMap, Response};

use crate::classify::{Declined, Failure};

use super::key_status;
use super::retry_after::{retry_after, wait_until};

/// The headers that mark a replay: ours, and Stripe's.
const REPLAY_MARKERS: [&str; 2] = ["idempotency-replayed", "idempotent-replayed"];

const GITHUB_PREFIX: &str = "x-ratelimit";
const OKTA_PREFIX: &str = "x-rate-limit";
const EARLY_IETF_PREFIX: &str = "ratelimit";

/// The prefixes of the headers of a rate limit.
pub(super) const RATE_LIMIT_PREFIXES: [&str; 3] = [GITHUB_PREFIX, OKTA_PREFIX, EARLY_IETF_PREFIX];

/// The default `max_delay` of a retry. A longer wait ends the retries.
const LONGEST_AMBIGUOUS_RESET: Duration = Duration::from_secs(20);

/// The retry advice in the headers of a response with a status of 400 or above.
#[derive(Clone, Copy, Debug)]
pub(super) struct Advice {
    pub(super) declined: Option<Declined>,
    /// The wait that the service asks for, which may be zero.
    pub(super) wait: Option<Duration>,
    pub(super) should_retry: Option<bool>,
    pub(super) is_replay: bool,
    /// The failure that `Idempotency-Status` reports, if a duplicate request got no stored result.
    pub(super) without_result: Option<Failure>,
}

impl Advice {
    /// Returns `None` for a status below 400, without reading the headers.
    #[inline]
    pub(super) fn of<B>(response: &Response<B>) -> Option<Self> {
        let status = response.status().as_u16();
        (status >= 400).then(|| Self::read(status, response.headers()))
    }

    pub(super) fn read(status: u16, headers: &HeaderMap) -> Self {
        let wait = wait_from_millis_headers(headers).or_else(|| retry_after(headers));
        let wait = wait.or_else(|| implied_wait(status, headers));
        let is_replay = is_replay(headers);
        // A replay has the headers of the first response, so its advice is out of date.
        let (wait, should_retry) = if is_replay {
            (None, Some(false))
        } else {
            (wait, should_retry(headers))
        };
        let declined = match status {
            403 if wait.is_some() => Some(Declined::RateLimit),
            429 => Some(Declined::RateLimit),
            529 => Some(Declined::Overload),
            _ => None,
        };
        Self {
            declined,
            wait,
            should_retry,
            is_replay,
            without_result: key_status::failure(headers),
        }
    }
}

/// Returns true for a response that a server has stored under an idempotency key. Each retry would
/// get the same response.
pub(crate) fn is_replay(headers: &HeaderMap) -> bool {
    let is_set = |name| text(headers, name) == Some("true");
    REPLAY_MARKERS.into_iter().any(is_set)
}

/// Reads the headers that give a wait in milliseconds. Such a wait is more exact than
/// `Retry-After`, if a response has both.
fn wait_from_millis_headers(headers: &HeaderMap) -> Option<Duration> {
    let names = ["retry-after-ms", "x-ms-retry-after-ms"].into_iter();
    let values = names.flat_map(|name| headers.get_all(name));
    let numbers = values.filter_map(|value| seconds(value.to_str().ok()?));
    numbers.max()?.checked_div(1000)
}

/// Returns the time until a rate limit resets. Some services send that instead of a wait.
fn implied_wait(status: u16, headers: &HeaderMap) -> Option<Duration> {
    match status {
        // Only GitHub's spelling, because a real 403 can also use the last request of a limit.
        403 => reset_of_requests(GITHUB_PREFIX, headers),
        429 => reset_of_requests(GITHUB_PREFIX, headers)
            .or_else(|| ambiguous_reset(OKTA_PREFIX, headers))
            .or_else(|| ambiguous_reset(EARLY_IETF_PREFIX, headers))
            .or_else(|| reset_of_tokens(headers)),
        _ => None,
    }
}

/// Returns the time until the limit with this prefix resets, if no request is left.
fn reset_of_requests(prefix: &str, headers: &HeaderMap) -> Option<Duration> {
    let field = |name| text(headers, &format!("{prefix}-{name}"));
    if field("remaining") != Some("0") {
        return None;
    }
    let reset = |name| numeric_reset(field(name)?, headers);
    reset("reset-after").or_else(|| reset("reset"))
}

/// Like [`reset_of_requests`], for a prefix whose reset is not always a wait.
fn ambiguous_reset(prefix: &str, headers: &HeaderMap) -> Option<Duration> {
    // Okta sends a limit of 0 for too many concurrent requests. Its reset is then up to two minutes
    // ahead, although a retry can succeed at once.
    if text(headers, &format!("{prefix}-limit")) == Some("0") {
        return None;
    }
    // Twitch and Yii send the time until a token bucket is full. The next token comes much earlier.
    reset_of_requests(prefix, headers).filter(|reset| *reset <= LONGEST_AMBIGUOUS_RESET)
}

fn reset_of_tokens(headers: &HeaderMap) -> Option<Duration> {
    // If the remaining tokens are sent too, the reset is the time until a full refill, and not a
    // wait.
    if headers.contains_key("x-ratelimit-remaining-tokens") {
        return None;
    }
    let reset = |name| numeric_reset(text(headers, name)?, headers);
    reset("x-ratelimit-reset-tokens").or_else(|| reset("x-rate-limit-reset-tokens"))
}

/// Reads whether the service asks for a retry. If the headers disagree, `false` wins.
fn should_retry(headers: &HeaderMap) -> Option<bool> {
    let names = ["x-should-retry", "stripe-should-retry"].into_iter();
    let values = names.flat_map(|name| headers.get_all(name));
    let flags = values.filter_map(|value| match value.as_bytes().trim_ascii() {
        word if word.eq_ignore_ascii_case(b"true") => Some(true),
        word if word.eq_ignore_ascii_case(b"false") => Some(false),
        _ => None,
    });
    flags.min()
}

/// Returns the value of a header, without the space around it.
pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    Some(headers.get(name)?.to_str().ok()?.trim())
}

/// Parses a number of seconds, which may have a fraction.
pub(super) fn seconds(text: &str) -> Option<Duration> {
    Duration::try_from_secs_f64(text.trim().parse().ok()?).ok()
}

/// Parses a numeric reset time: a wait in seconds, or a Unix time in seconds or milliseconds.
pub(super) fn numeric_reset(text: &str, headers: &HeaderMap) -> Option<Duration> {
    let number = seconds(text)?;
    let since_epoch = match number.as_secs() {
        0..1_000_000_000 => return Some(number),
        1_000_000_000..1_000_000_000_000 => number,
        1_000_000_000_000..10_000_000_000_000 => number.checked_div(1000)?,
        _ => return None,
    };
    Some(wait_until(UNIX_EPOCH.checked_add(since_epoch)?, headers))
}
