//! Lists the gRPC methods that may run twice.

use std::collections::HashSet;
use std::sync::Arc;

use crate::error::ConfigError;
use crate::http::SafeMethods;
use crate::replay::Replay;

/// Retries the listed methods. Calls to all other methods are retried only if they did not run.
///
/// Every gRPC call is a POST, and no call is idempotent unless the application declares it (gRPC
/// over HTTP/2, *Idempotency and Retries*). List the methods that are safe to run twice. A `.proto`
/// file marks them with `idempotency_level`.
///
/// Write a method as in the request's path, which is case-sensitive: `/package.Service/Method`, or
/// `/package.Service/*` for all methods of a service. If the channel adds a prefix to the path,
/// include the prefix.
///
/// Do not list a write here because it has an idempotency key. A stack's `keyed_writes` gives a
/// write both its key and its retries.
///
/// A request is copied by cloning it, as [`SafeMethods`] does.
/// [`ReplayBodyLayer`](crate::http::ReplayBodyLayer) records streamed bodies. A request whose body
/// could not be recorded is not retried.
///
/// ```
/// use mainstay::grpc::IdempotentMethods;
///
/// # fn main() -> Result<(), mainstay::ConfigError> {
/// let methods = IdempotentMethods::new(["/shop.Stock/Count", "/shop.Catalog/*"])?;
/// assert!(methods.contains("/shop.Catalog/Search"));
/// assert!(!methods.contains("/shop.Stock/Take"));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct IdempotentMethods {
    list: Arc<MethodList>,
}

#[derive(Debug, Default)]
struct MethodList {
    methods: HashSet<String>,
    /// The services that are listed with a wildcard, as `/package.Service/`.
    services: HashSet<String>,
}

impl IdempotentMethods {
    /// Creates a list of methods that may run twice. Names are case-sensitive, and a method with a
    /// wrong name silently gets no retries.
    ///
    /// `*` is a wildcard only as the whole name of a method, so `/shop.Stock/Get*` and `/*/*` are
    /// accepted but never match.
    ///
    /// # Errors
    /// If a method does not have the form `/package.Service/Method` or `/package.Service/*`.
    pub fn new<I>(methods: I) -> Result<Self, ConfigError>
    where
        I: IntoIterator<Item: Into<String>>,
    {
        let mut list = MethodList::default();
        for method in methods {
            let method = method.into();
            match method.rsplit_once('/') {
                Some((service, method_name)) if is_service(service) && !method_name.is_empty() => {
                    if method_name == "*" {
                        list.services.insert(format!("{service}/"));
                    } else {
                        list.methods.insert(method);
                    }
                }
                _ => {
                    let forms = "`/package.Service/Method` or `/package.Service/*`";
                    return Err(ConfigError::new("methods", method, forms));
                }
            }
        }
        Ok(Self {
            list: Arc::new(list),
        })
    }

    /// Returns true if the list has all methods of a service.
    pub(crate) fn has_wildcard(&self) -> bool {
        !self.list.services.is_empty()
    }

    /// Returns true if the method with this path may run twice.
    pub fn contains(&self, path: &str) -> bool {
        if self.list.methods.contains(path) {
            return true;
        }
        let service = path.rfind('/').and_then(|slash| path.get(..=slash));
        service.is_some_and(|service| self.list.services.contains(service))
    }
}

/// A request extension that marks a call to a method in `keyed_writes`. The server runs it once for
/// each idempotency key, so it may be retried.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyedWrite;

impl KeyedWrite {
    /// Returns true if the request has the mark, and if no layer has removed its key since.
    fn is_marked<B>(request: &http::Request<B>) -> bool {
        let key = request.headers().get("idempotency-key");
        key.is_some_and(|key| !key.is_empty()) && request.extensions().get::<Self>().is_some()
    }
}

fn is_service(service: &str) -> bool {
    service
        .strip_prefix('/')
        .is_some_and(|rest| !rest.is_empty() && rest.split('/').all(|part| !part.is_empty()))
}

#[diagnostic::do_not_recommend]
impl<B: Clone> Replay<http::Request<B>> for IdempotentMethods {
    fn copy(&self, request: &http::Request<B>) -> Option<http::Request<B>> {
        SafeMethods::default().copy(request)
    }

    fn is_safe(&self, request: &http::Request<B>) -> bool {
        self.contains(request.uri().path()) || KeyedWrite::is_marked(request)
    }

    /// A call with an idempotency key is not hedged, because the hedge would be a duplicate.
    fn is_safe_in_parallel(&self, request: &http::Request<B>) -> bool {
        self.is_safe(request) && !request.headers().contains_key("idempotency-key")
    }

    fn is_intact(&self, copy: &http::Request<B>) -> bool {
        SafeMethods::default().is_intact(copy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_safe(methods: &IdempotentMethods, uri: &str) -> bool {
        let request = http::Request::post(uri).body(()).unwrap();
        methods.is_safe(&request)
    }

    #[test]
    fn only_a_listed_method_without_a_key_is_hedged() {
        let methods = IdempotentMethods::new(["/shop.Stock/Count"]).unwrap();
        let is_hedged = |path, header| {
            let request = http::Request::post(path).header(header, "7");
            methods.is_safe_in_parallel(&request.body(()).unwrap())
        };
        assert!(is_hedged("/shop.Stock/Count", "tenant"));
        assert!(!is_hedged("/shop.Stock/Count", "idempotency-key"));
        assert!(!is_hedged("/shop.Stock/Take", "tenant"));
    }

    #[test]
    fn unlisted_method_is_not_safe() {
        let none = IdempotentMethods::default();
        assert!(!is_safe(&none, "/shop.Stock/Count"));
        assert!(!is_safe(&none, "/"));
        let get = http::Request::get("/shop.Stock/Count").body(()).unwrap();
        assert!(!none.is_safe(&get), "the HTTP method is irrelevant");
    }

    #[test]
    fn method_matches_only_its_full_path() {
        let methods = IdempotentMethods::new(["/shop.Stock/Count"]).unwrap();
        assert!(is_safe(&methods, "/shop.Stock/Count"));
        assert!(is_safe(&methods, "http://host:1/shop.Stock/Count?x=1"));
        for other in [
            "/shop.Stock/count",
            "/shop.Stock/Count/",
            "/shop.Stock/CountAll",
            "/v1/shop.Stock/Count",
            "/shop.Stock/",
            "/shop.Stock",
        ] {
            assert!(!is_safe(&methods, other), "{other}");
        }
    }

    #[test]
    fn wildcard_matches_only_methods_of_its_service() {
        let methods = IdempotentMethods::new(["/shop.Stock/*", "/v1/a.B/*"]).unwrap();
        assert!(is_safe(&methods, "/shop.Stock/Count"));
        assert!(is_safe(&methods, "/v1/a.B/C"));
        for other in [
            "/shop.Stocks/Count",
            "/shop.Stock",
            "/a.B/C",
            "/x/shop.Stock/Count",
        ] {
            assert!(!is_safe(&methods, other), "{other}");
        }
    }

    #[test]
    fn malformed_method_is_rejected() {
        for name in [
            "",
            "/",
            "//",
            "*",
            "/*",
            "shop.Stock/Count",
            "/shop.Stock",
            "/shop.Stock/",
            "//Count",
            "/a//b",
            "Count",
        ] {
            let error = IdempotentMethods::new([name]).unwrap_err();
            assert!(error.to_string().contains("methods"), "{name}: {error}");
        }
    }
}
