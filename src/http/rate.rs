//! The client's address behind proxies, and the fields that show how much of a rate limit remains.

use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroUsize;
use std::str;
use std::time::Duration;

use http::header::{HeaderMap, HeaderName, HeaderValue};
use http::{Request, Response};

use crate::error::{ConfigError, Rejection};
use crate::rate::{FindKey, IPV6_PREFIX, RateExceeded, RateKey, Remaining, Report};

const RATELIMIT: HeaderName = HeaderName::from_static("ratelimit");
const RATELIMIT_POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");
const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// Uses the address of the client as the key of a rate limit, if your own proxies write it to
/// `X-Forwarded-For`.
///
/// Each proxy appends the address that it received the request from. The client can forge all
/// earlier addresses. So behind one proxy, the last address is the client's; behind two, it is the
/// last but one.
///
/// - **The number must be exact, for every way into the server.** If it is too high, clients choose
///   their key. If it is too low, all clients have the address of a proxy.
/// - **Check that your proxy appends.** Some leave the field as the client sent it.
///
/// A request with fewer addresses, or with something other than an address in that position, has no
/// key. Addresses may have a port. An IPv6 address counts by its [network](Self::ipv6_prefix).
///
/// ```
/// use http::Request;
/// use mainstay::http::ForwardedFor;
/// use mainstay::rate::{FindKey, RateKey};
///
/// let request = Request::get("/").header("x-forwarded-for", "10.9.8.7, 192.0.2.1").body(())?;
/// let key = ForwardedFor::default().key(&request);
/// assert_eq!(key, Some(RateKey::address("192.0.2.1".parse()?)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct ForwardedFor {
    proxies: NonZeroUsize,
    ipv6_prefix: u8,
}

impl Default for ForwardedFor {
    /// Expects one proxy.
    fn default() -> Self {
        Self::behind(NonZeroUsize::MIN)
    }
}

impl ForwardedFor {
    /// Expects that each request passes this number of your own proxies.
    #[must_use]
    pub const fn behind(proxies: NonZeroUsize) -> Self {
        Self {
            proxies,
            ipv6_prefix: IPV6_PREFIX,
        }
    }

    /// The leading bits of an IPv6 address that name one client; see [`RateKey::network`].
    /// Default: 56.
    ///
    /// # Errors
    /// If `bits` is not from 1 to 128.
    pub fn ipv6_prefix(mut self, bits: u8) -> Result<Self, ConfigError> {
        if !(1..=128).contains(&bits) {
            return Err(ConfigError::new("ipv6_prefix", bits, "from 1 to 128"));
        }
        self.ipv6_prefix = bits;
        Ok(self)
    }

    /// Returns the address of the client, for example for a key that also has the route.
    pub fn address<B>(&self, request: &Request<B>) -> Option<IpAddr> {
        let lines = request.headers().get_all(X_FORWARDED_FOR).into_iter();
        // Several fields are one list (RFC 9110 §5.3).
        let entries = lines
            .rev()
            .flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        let mut entries = entries
            .map(<[u8]>::trim_ascii)
            .filter(|entry| !entry.is_empty());
        let entry = entries.nth(self.proxies.get().saturating_sub(1))?;
        address(str::from_utf8(entry).ok()?)
    }
}

impl<B> FindKey<Request<B>> for ForwardedFor {
    fn key(&self, request: &Request<B>) -> Option<RateKey> {
        Some(RateKey::network(self.address(request)?, self.ipv6_prefix))
    }
}

/// Reads an address with or without a port. An IPv6 address may be in brackets.
fn address(text: &str) -> Option<IpAddr> {
    let with_port = || text.parse().ok().map(|address: SocketAddr| address.ip());
    let in_brackets = || text.strip_prefix('[')?.strip_suffix(']')?.parse().ok();
    text.parse().ok().or_else(with_port).or_else(in_brackets)
}

/// Adds `RateLimit` and `RateLimit-Policy` to responses
/// (draft-ietf-httpapi-ratelimit-headers-12).
///
/// ```text
/// RateLimit-Policy: "10 per 1s";q=10;w=1, "1000 per 3600s";q=1000;w=3600
/// RateLimit: "10 per 1s";a=9;w=1, "1000 per 3600s";a=412;w=1484
/// ```
///
/// | Parameter | Meaning |
/// |---|---|
/// | `q` with `w` | `q` units are refilled in `w` seconds |
/// | `a` with `w` | use at most `a` units in the next `w` seconds; `w` is absent if the limit is full |
///
/// A client that spreads `a` calls over `w` seconds is not rejected, and stays at or below the
/// rate. `a` is the number of units that are left. With none left, and in a rejection, `w` is the
/// time until there is one more.
///
/// **A burst below the units of one second** does not fit these fields, which have whole seconds.
/// `a` is then the units of a second, and a client must spread them. The further parameter
/// `mainstay-now` has the units that can pass at once. The quota of this crate reads it.
///
/// Redirects have no fields: a client with nothing left would wait before it follows them. A
/// rejection has only the exceeded limits, if [`RespondLayer`](super::RespondLayer) converts it.
///
/// The fields show clients the limits of your service. Each response costs a few allocations.
#[derive(Clone, Copy, Debug, Default)]
pub struct RateLimitFields;

impl<B> Report<Response<B>> for RateLimitFields {
    fn is_on(&self) -> bool {
        true
    }

    fn report(&self, remaining: &[Remaining], response: &mut Response<B>) {
        if !response.status().is_redirection() {
            write(remaining, response.headers_mut(), available_per_window);
        }
    }
}

/// Writes the exceeded limits of a rejection, if its layer reports them.
pub(super) fn write_exceeded(rejection: &Rejection, headers: &mut HeaderMap) {
    use std::error::Error as _;

    let source = rejection.source();
    if let Some(exceeded) = source.and_then(|source| source.downcast_ref::<RateExceeded>()) {
        write(exceeded.limits(), headers, available_until_refill);
    }
}

/// Appends to existing headers, because the inner service may have reported its own limits.
fn write(limits: &[Remaining], headers: &mut HeaderMap, state: fn(&Remaining) -> String) {
    let (mut policy, mut available) = (String::new(), String::new());
    for limit in limits {
        let rate = limit.rate();
        // Names are ASCII.
        let name = rate.to_string().replace('µ', "u");
        let comma = if policy.is_empty() { "" } else { ", " };
        let window = rate.window();
        let units = rate.units_in(window);
        // Writing to a `String` cannot fail.
        let _ = write!(policy, "{comma}\"{name}\";q={units};w={window}");
        let _ = write!(available, "{comma}\"{name}\";{}", state(limit));
    }
    for (name, value) in [(RATELIMIT_POLICY, policy), (RATELIMIT, available)] {
        if let (false, Ok(value)) = (value.is_empty(), HeaderValue::try_from(value)) {
            // Fails only if the map is full.
            let _ = headers.try_append(name, value);
        }
    }
}

/// Formats the available units, and the time needed to refill that many.
fn available_per_window(limit: &Remaining) -> String {
    let (rate, units) = (limit.rate(), limit.units());
    let (interval, per_second) = (Duration::from_nanos(rate.interval()), rate.units_in(1));
    if per_second > rate.units().into() && limit.more_after() <= interval {
        // The header's shortest window is one second, and this rate allows more than one burst in
        // that time.
        format!("a={per_second};w=1;mainstay-now={units}")
    } else if units == 0 || limit.more_after().is_zero() {
        available_until_refill(limit)
    } else {
        format!("a={units};w={}", rate.seconds_for(units))
    }
}

/// Formats the available units, and the time until the next unit is refilled.
fn available_until_refill(limit: &Remaining) -> String {
    match limit.more_after().as_nanos().div_ceil(1_000_000_000) {
        0 => format!("a={}", limit.units()),
        seconds => format!("a={};w={seconds}", limit.units()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(proxies: usize, lines: &[&[u8]]) -> Option<RateKey> {
        let mut request = Request::new(());
        for line in lines {
            let value = HeaderValue::from_bytes(line).unwrap();
            request.headers_mut().append(X_FORWARDED_FOR, value);
        }
        ForwardedFor::behind(NonZeroUsize::new(proxies).unwrap()).key(&request)
    }

    fn address_key(address: &str) -> Option<RateKey> {
        address.parse().ok().map(RateKey::address)
    }

    #[test]
    fn addresses_sent_by_the_client_do_not_change_its_key() {
        for forged in [
            &b"10.0.0.1"[..],
            b"10.0.0.2, 10.0.0.3",
            b"\xff",
            b",,",
            b"x\"",
        ] {
            assert_eq!(key(1, &[forged, b"192.0.2.1"]), address_key("192.0.2.1"));
            let line = [forged, b", 192.0.2.1"].concat();
            assert_eq!(key(1, &[&line]), address_key("192.0.2.1"));
            assert_eq!(key(2, &[&line, b"192.0.2.9"]), address_key("192.0.2.1"));
        }
    }

    #[test]
    fn address_is_counted_from_the_right_over_all_fields() {
        let lines: [&[u8]; 2] = [b"192.0.2.1, 192.0.2.2", b"192.0.2.3 ,192.0.2.4"];
        for (proxies, address) in [(1, "192.0.2.4"), (2, "192.0.2.3"), (3, "192.0.2.2")] {
            assert_eq!(key(proxies, &lines), address_key(address));
        }
        assert_eq!(key(5, &lines), None);
        assert_eq!(key(usize::MAX, &lines), None);
    }

    #[test]
    fn ipv6_prefix_decides_which_addresses_share_a_key() {
        let key = |bits, address| {
            let request = Request::get("/").header(X_FORWARDED_FOR, address);
            let forwarded = ForwardedFor::default().ipv6_prefix(bits);
            forwarded.map(|forwarded| forwarded.key(&request.body(()).unwrap()))
        };
        for (bits, is_same) in [(1, true), (48, true), (56, false), (128, false)] {
            let keys = ["2001:db8:1:100::1", "2001:db8:1:200::1"].map(|address| key(bits, address));
            assert_eq!(keys[0] == keys[1], is_same, "/{bits}");
        }
        for bits in [0, 129] {
            assert_eq!(key(bits, "::1").unwrap_err().field(), "ipv6_prefix");
        }
    }

    #[test]
    fn address_may_have_a_port_and_brackets() {
        for text in ["192.0.2.1", "192.0.2.1:443", "::ffff:192.0.2.1"] {
            assert_eq!(
                key(1, &[text.as_bytes()]),
                address_key("192.0.2.1"),
                "{text}"
            );
        }
        for text in [
            "2001:db8::1",
            "[2001:db8::1]",
            "[2001:db8::1]:443",
            "2001:db8::2",
        ] {
            assert_eq!(
                key(1, &[text.as_bytes()]),
                address_key("2001:db8::1"),
                "{text}"
            );
        }
        for text in [
            "unknown",
            "192.0.2",
            "[192.0.2.1",
            "_hidden",
            "\"192.0.2.1\"",
        ] {
            assert_eq!(key(1, &[text.as_bytes()]), None, "{text}");
        }
        assert_eq!(key(1, &[]), None);
    }
}
