//! The keys of requests: each key has limits of its own.

use std::fmt;
use std::hash::{BuildHasher, Hash, Hasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::LazyLock;

/// The key of a request, such as its tenant. Two requests with equal keys share their limits.
///
/// It is a hash that differs between processes. So keys of any length take the same memory, and
/// none can be read from it. For a [shared](super::RateLayer::shared) limit, it has a second hash
/// that is the same in all processes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RateKey {
    own: u64,
    common: u64,
}

static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

impl RateKey {
    /// Returns the key for a name, a number or a tuple of them.
    ///
    /// ```
    /// use mainstay::rate::RateKey;
    ///
    /// assert_eq!(RateKey::of("acme"), RateKey::of(&String::from("acme")));
    /// assert_ne!(RateKey::of(&("acme", "/search")), RateKey::of(&("acme", "/orders")));
    /// ```
    pub fn of<K: Hash + ?Sized>(key: &K) -> Self {
        Self {
            own: HASHER.hash_one(key),
            common: common_hash(key),
        }
    }

    pub(super) const fn own(self) -> u64 {
        self.own
    }

    pub(super) const fn common(self) -> u64 {
        self.common
    }

    /// Returns the key for the address of a client. An IPv6 client can use all addresses of its
    /// network, so the first 64 bits decide.
    ///
    /// Behind a proxy, the peer of a connection is the proxy, for all clients. Use
    /// `http::ForwardedFor` there.
    pub fn address(address: IpAddr) -> Self {
        let network = match address.to_canonical() {
            IpAddr::V6(address) => {
                let [a, b, c, d, ..] = address.segments();
                IpAddr::V6(Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0))
            }
            v4 @ IpAddr::V4(_) => v4,
        };
        Self::of(&network)
    }
}

/// Returns a hash that is the same in all processes.
#[expect(
    deprecated,
    reason = "the algorithm of `DefaultHasher` may change with Rust"
)]
pub(super) fn common_hash<K: Hash + ?Sized>(key: &K) -> u64 {
    let mut hasher = std::hash::SipHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}

impl Hash for RateKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.own.hash(state);
    }
}

impl fmt::Debug for RateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RateKey({:016x})", self.own)
    }
}

/// The form that the map of keys stores.
impl From<&Self> for RateKey {
    fn from(key: &Self) -> Self {
        *key
    }
}

/// Finds the key of a request. Closures `Fn(&Req) -> Option<RateKey>` implement it.
///
/// All requests without a key share their limits. So a client gains nothing if it leaves out its
/// key.
pub trait FindKey<Req> {
    /// Returns the key of this request, or `None`.
    fn key(&self, request: &Req) -> Option<RateKey>;
}

impl<F, Req> FindKey<Req> for F
where
    F: Fn(&Req) -> Option<RateKey>,
{
    fn key(&self, request: &Req) -> Option<RateKey> {
        self(request)
    }
}

/// The default: no request has a key, so all of them share their limits.
#[derive(Clone, Copy, Debug, Default)]
pub struct Unkeyed;

impl<Req> FindKey<Req> for Unkeyed {
    fn key(&self, _request: &Req) -> Option<RateKey> {
        None
    }
}

/// Computes the cost of a request in units. Closures `Fn(&Req) -> u32` implement it.
pub trait Cost<Req> {
    /// Returns the cost of this request. With zero, it passes whatever the limits are.
    fn cost(&self, request: &Req) -> u32;
}

impl<F, Req> Cost<Req> for F
where
    F: Fn(&Req) -> u32,
{
    fn cost(&self, request: &Req) -> u32 {
        self(request)
    }
}

/// The default: each request costs one unit.
#[derive(Clone, Copy, Debug, Default)]
pub struct OneUnit;

impl<Req> Cost<Req> for OneUnit {
    fn cost(&self, _request: &Req) -> u32 {
        1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> RateKey {
        RateKey::address(text.parse().unwrap())
    }

    #[test]
    fn ipv6_addresses_of_one_network_share_a_key() {
        assert_eq!(address("2001:db8:1:2::1"), address("2001:db8:1:2:ffff::9"));
        assert_ne!(address("2001:db8:1:2::1"), address("2001:db8:1:3::1"));
    }

    #[test]
    fn ipv4_address_has_one_key_in_both_forms() {
        assert_eq!(address("192.0.2.1"), address("::ffff:192.0.2.1"));
        assert_ne!(address("192.0.2.1"), address("192.0.2.2"));
        assert_ne!(address("::ffff:192.0.2.1"), address("::ffff:192.0.2.2"));
    }

    #[test]
    fn debug_shows_no_key() {
        let shown = format!("{:?}", RateKey::of("secret"));
        assert!(!shown.contains("secret") && shown.len() == 25, "{shown}");
    }
}
