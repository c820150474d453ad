//! Learns which named limit counts the requests to a path.
//!
//! Only a response names its limit, but the layer must know it before it sends a request. Paths
//! contain identifiers, so most paths are new. A new path has the limit of its longest known
//! prefix. That is certain if two different paths below the prefix have had this limit.

use std::collections::BTreeMap;

/// The number of prefixes of a route: the host, the first six path segments, and the method.
const PREFIXES_PER_ROUTE: usize = 8;
/// The table is cleared when one more route could exceed this number of prefixes.
const MAX_PREFIXES: usize = 1024;

/// The hashes of the prefixes of a request, from its host alone to the whole route.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Route([u32; PREFIXES_PER_ROUTE]);

/// The named limit of each prefix, as learned from responses.
#[derive(Debug, Default)]
pub(super) struct Routes(BTreeMap<u32, Prefix>);

#[derive(Clone, Copy, Debug)]
struct Prefix {
    name: u64,
    /// The only longer prefix for which this limit was seen, or `None` if the limit is certain.
    only_below: Option<u32>,
}

impl Route {
    pub(super) fn new([host, path, method]: [&str; 3]) -> Self {
        let mut segments = path.split('/').skip(1);
        let mut hash = 0x811c_9dc5_u32;
        Self(std::array::from_fn(|level| {
            let component = match level {
                0 => host,
                _ if level == PREFIXES_PER_ROUTE - 1 => method,
                _ => segments.next().unwrap_or_default(),
            };
            // FNV-1a. A collision only puts a call under the wrong limit until its response.
            for byte in component.bytes().chain(*b"/") {
                hash = (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
            }
            hash
        }))
    }
}

impl Routes {
    /// Returns the name of the likely limit of a route, and whether that is certain.
    pub(super) fn find(&self, route: &Route) -> Option<(u64, bool)> {
        let prefix = route.0.iter().rev().find_map(|hash| self.0.get(hash))?;
        Some((prefix.name, prefix.only_below.is_none()))
    }

    pub(super) fn learn(&mut self, route: &Route, name: u64) {
        if self.find(route) == Some((name, true)) {
            return;
        }
        if self.0.len() > MAX_PREFIXES - PREFIXES_PER_ROUTE {
            self.0.clear();
        }
        let mut below = None;
        for &hash in route.0.iter().rev() {
            let old = self.0.get(&hash).filter(|old| old.name == name);
            let only_below = below.filter(|_| old.is_none_or(|old| old.only_below == below));
            self.0.insert(hash, Prefix { name, only_below });
            below = Some(hash);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(path: &str) -> Route {
        Route::new(["api", path, "GET"])
    }

    #[test]
    fn two_paths_with_one_limit_confirm_it_for_their_prefix() {
        let mut routes = Routes::default();
        assert_eq!(routes.find(&get("/v3/search/code")), None);
        routes.learn(&get("/v3/search/issues"), 1);
        assert_eq!(routes.find(&get("/v3/search/issues")), Some((1, true)));
        assert_eq!(routes.find(&get("/v3/search/code")), Some((1, false)));
        routes.learn(&get("/v3/search/users"), 1);
        assert_eq!(routes.find(&get("/v3/search/code")), Some((1, true)));
        assert_eq!(routes.find(&get("/v3/repos/7")), Some((1, false)));
        routes.learn(&get("/v3/search/code"), 2);
        assert_eq!(routes.find(&get("/v3/search/code")), Some((2, true)));
        assert_eq!(routes.find(&get("/v3/search/users")), Some((1, true)));
    }

    #[test]
    fn table_is_bounded_if_each_path_has_its_own_limit() {
        let mut routes = Routes::default();
        for name in 0..1000 {
            let route = get(&format!("/items/{name}"));
            routes.learn(&route, name);
            assert_eq!(routes.find(&route), Some((name, true)));
            assert!(routes.0.len() <= MAX_PREFIXES);
        }
    }
}
