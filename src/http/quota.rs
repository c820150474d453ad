//! Reads the state of a quota from the headers of a response.

use std::mem;
use std::time::Duration;

use http::HeaderMap;

use crate::classify::Declined;
use crate::quota::{Allowance, Dimension, QuotaReport, ReadQuota};

use super::advice::{Advice, numeric_reset, seconds};
use super::retry_after::{date, wait_until};

/// Reads the rate limit headers of common services, for a
/// [`QuotaLayer`](crate::quota::QuotaLayer).
///
/// | Headers | Units return |
/// |---|---|
/// | `x-ratelimit-{limit,remaining,reset}-{requests,tokens}` | continuously |
/// | `anthropic-ratelimit-{requests,tokens,input-tokens,output-tokens}-{limit,remaining,reset}` | continuously |
/// | `x-ratelimit-{remaining,reset,reset-after}`, also as `x-rate-limit-` and `ratelimit-` | at the reset |
/// | `RateLimit` of the IETF's drafts: `"name";r=50;t=30`, `"name";a=50;w=30` or `remaining=50, reset=30` | at the reset |
/// | `retry-after-ms` or [`Retry-After`](super::retry_after()), with the status 429 | after that time; it replaces a later reset |
///
/// A reset can have these forms:
///
/// - a duration, such as `12ms` or `6m0s`;
/// - a number: of seconds; from 10⁹ a Unix time in seconds; from 10¹² a Unix time in milliseconds;
/// - a date of HTTP, or of RFC 3339 in UTC.
///
/// Times of day count from the response's `Date`, so a wrong local clock has no effect. A limit
/// without a readable number of remaining units, or without a readable reset, is ignored.
#[derive(Clone, Copy, Debug, Default)]
pub struct QuotaFields;

impl<B> ReadQuota<http::Response<B>> for QuotaFields {
    fn read(&self, response: &http::Response<B>) -> QuotaReport {
        let headers = response.headers();
        let mut report = QuotaReport::default();
        let mut asked = None;
        let advice = Advice::of(response);
        if let Some(advice) = advice.filter(|it| it.declined == Some(Declined::RateLimit)) {
            asked = advice.wait;
            report = report.exceeded(asked.unwrap_or_default());
        }
        if headers.keys().any(|name| suffix(name.as_str()).is_some()) {
            read_limits(headers, |dimension, fields| {
                if let Some(allowance) = fields.allowance(asked) {
                    report = mem::take(&mut report).with(dimension, allowance);
                }
            });
        }
        report
    }
}

/// The values of one limit.
#[derive(Clone, Copy, Default)]
struct Fields {
    /// Set only for limits that fill continuously.
    limit: Option<u32>,
    remaining: Option<u32>,
    reset: Option<Duration>,
}

impl Fields {
    fn set(&mut self, key: &str, value: &str, headers: &HeaderMap) {
        match key {
            "remaining" | "r" | "a" => self.remaining = units(value),
            "reset" | "t" | "w" => self.reset = self.reset.or_else(|| reset(value, headers)),
            "reset-after" => self.reset = seconds(value).or(self.reset),
            _ => {}
        }
    }

    /// `asked` is the wait that a 429 has asked for.
    fn allowance(self, asked: Option<Duration>) -> Option<Allowance> {
        let (remaining, reset) = (self.remaining?, self.reset?);
        Some(match self.limit {
            Some(limit) => Allowance::refilling(remaining, limit, reset),
            None => Allowance::until(remaining, asked.unwrap_or(reset).min(reset)),
        })
    }
}

/// Calls `add` for each limit that the headers may describe.
fn read_limits(headers: &HeaderMap, mut add: impl FnMut(Dimension, Fields)) {
    let mut general = Fields::default();
    let mut named = [
        ("requests", Dimension::Requests),
        ("tokens", Dimension::Tokens),
        ("input-tokens", Dimension::InputTokens),
        ("output-tokens", Dimension::OutputTokens),
    ]
    .map(|(name, dimension)| (name, dimension, Fields::default()));
    for (name, value) in headers {
        let (Some(suffix), Ok(value)) = (suffix(name.as_str()), value.to_str()) else {
            continue;
        };
        if suffix.is_empty() {
            for member in split_unquoted(value, ',') {
                add(
                    Dimension::Requests,
                    read_member(member, &mut general, headers),
                );
            }
        }
        general.set(suffix, value, headers);
        for (name, _, fields) in &mut named {
            let key = suffix.strip_prefix(*name).or(suffix.strip_suffix(*name));
            match key.map(|key| key.trim_matches('-')) {
                Some("limit") => fields.limit = units(value),
                Some(key) => fields.set(key, value, headers),
                None => {}
            }
        }
    }
    add(Dimension::Requests, general);
    for (_, dimension, fields) in named {
        add(dimension, fields);
    }
}

/// Returns the parameters of one member of a `RateLimit` header. In early drafts the members are
/// the values of one limit, and these go to `general`.
fn read_member(member: &str, general: &mut Fields, headers: &HeaderMap) -> Fields {
    let mut parts = split_unquoted(member, ';').map(|part| part.trim().split_once('='));
    if let Some((key, value)) = parts.next().flatten() {
        general.set(key, value, headers);
    }
    let mut fields = Fields::default();
    for (key, value) in parts.flatten() {
        fields.set(key, value, headers);
    }
    fields
}

fn split_unquoted(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    text.split(move |letter| {
        is_quoted ^= letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        letter == separator && !is_quoted
    })
}

/// Returns the rest of the name of a rate limit header, or `None` for another header.
fn suffix(name: &str) -> Option<&str> {
    let prefixes = [
        "x-ratelimit",
        "x-rate-limit",
        "ratelimit",
        "anthropic-ratelimit",
    ];
    let rest = prefixes.iter().find_map(|prefix| name.strip_prefix(prefix));
    Some(rest?.trim_start_matches('-'))
}

/// Parses a number, which may have a fraction. Some services send -1 for no limit.
fn units(text: &str) -> Option<u32> {
    let whole: u64 = text.trim().split('.').next()?.parse().ok()?;
    Some(u32::try_from(whole).unwrap_or(u32::MAX))
}

fn reset(text: &str, headers: &HeaderMap) -> Option<Duration> {
    let text = text.trim();
    if seconds(text).is_some() {
        return numeric_reset(text, headers);
    }
    // Dates are longer. The limit also excludes sums near `Duration::MAX`, at which `humantime`
    // panics.
    if text.len() < 20 {
        return humantime::parse_duration(text).ok();
    }
    let until = humantime::parse_rfc3339(text).ok().or_else(|| date(text))?;
    Some(wait_until(until, headers))
}
