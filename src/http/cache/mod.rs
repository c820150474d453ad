//! The rules of RFC 9111 for the cache.

mod directives;
mod empty_body;
mod exchange;
mod identity;
mod request;
mod reqwest_url;
mod response;
mod stored;
mod variants;

use std::fmt;
use std::sync::Arc;

use http::request::Parts;
use tower::BoxError;

use crate::classify::{Classify, Failure, Outcome};

use super::ByStatus;

pub(crate) use identity::{ClientIdentity, Detached};
pub(crate) use request::{cache_key, equivalent_keys};

type ScopeFn = dyn Fn(&Parts) -> Vec<u8> + Send + Sync;

/// The rules of [`CacheLayer::http`](crate::cache::CacheLayer::http).
#[derive(Clone, Default)]
pub struct ByUrl {
    scope: Option<Arc<ScopeFn>>,
    is_shared: bool,
}

impl ByUrl {
    pub(crate) fn scope<T: AsRef<[u8]>>(
        mut self,
        scope: impl Fn(&Parts) -> T + Send + Sync + 'static,
    ) -> Self {
        self.scope = Some(Arc::new(move |parts| scope(parts).as_ref().to_vec()));
        self
    }

    pub(crate) const fn shared(mut self) -> Self {
        self.is_shared = true;
        self
    }
}

impl fmt::Debug for ByUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ByUrl")
            .field("is_shared", &self.is_shared)
            .finish_non_exhaustive()
    }
}

/// The classifier of an HTTP cache: an error, a 5xx and each failure of [`ByStatus`] are failures.
/// So a stale response can be served in place of a 408 or a rate limit, but not of a 401, a plain
/// 403 or a 404.
#[derive(Clone, Copy, Debug, Default)]
pub struct ServerErrors;

impl<B, E> Classify<http::Response<B>, E> for ServerErrors {
    fn classify(&self, result: Result<&http::Response<B>, &E>) -> Outcome {
        let is_success = result.is_ok_and(|response| {
            !response.status().is_server_error()
                && ByStatus.classify(Ok::<_, &BoxError>(response)) == Outcome::Success
        });
        if is_success {
            Outcome::Success
        } else {
            Outcome::Failure(Failure::transient())
        }
    }
}
