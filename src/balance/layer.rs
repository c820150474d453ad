//! The balancer as a layer: the endpoints are URLs, and share the client below.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fmt, mem};

use http::Request;
use http::request::Parts;
use tower::{Layer, Service};

use crate::classify::{Classify, Outcome};
use crate::error::ConfigError;
use crate::value::Rng;

use super::future::{Notes, ResponseInfo, Route, inspect};
use super::pool::Pool;
use super::protocols::write_key;
use super::{ActiveCheck, BalanceHandle, BaseUrl, Endpoint, ResponseFuture, Via};
use crate::value::hash::hash;

type KeyRule = dyn Fn(&Parts) -> Option<u64> + Send + Sync;

/// Sends each HTTP request to one of several URLs, by changing its URL. Pass it to `balance` of a
/// stack. It works with every client that sends a request to its URL, also with `send_with` and as
/// a middleware of reqwest.
///
/// The services of one layer and of its clones share all state.
#[derive(Clone)]
pub struct BalanceLayer<K> {
    pool: Arc<Pool<BaseUrl>>,
    classify: K,
    key: Option<Arc<KeyRule>>,
    rng: Rng,
}

impl<K> BalanceLayer<K> {
    pub(super) fn new(pool: Arc<Pool<BaseUrl>>, classify: K) -> Self {
        Self {
            pool,
            classify,
            key: None,
            rng: Rng::thread(),
        }
    }

    /// Sets the classifier, which decides which results are failures of an endpoint.
    #[must_use]
    pub fn classify<N>(self, classify: N) -> BalanceLayer<N> {
        BalanceLayer {
            pool: self.pool,
            classify,
            key: self.key,
            rng: self.rng,
        }
    }

    /// Sends requests with the same [key](super#the-order-of-a-keys-endpoints) to the same endpoint. The closure gets
    /// the request without its body. A request without a key is balanced as usual.
    #[must_use]
    pub fn by_key<T: AsRef<[u8]>>(
        mut self,
        key: impl Fn(&Parts) -> Option<T> + Send + Sync + 'static,
    ) -> Self {
        self.key = Some(Arc::new(move |parts| Some(hash(key(parts)?.as_ref()))));
        self
    }

    /// Starts to check each endpoint regularly, for all clones. Default: no checks.
    ///
    /// # Errors
    /// If a setting of the check is out of range, or if the balancer already has a check.
    pub fn active_check(self, check: ActiveCheck<BaseUrl>) -> Result<Self, ConfigError> {
        check.start(&self.pool)?;
        Ok(self)
    }

    /// Sets the random source for the choice of endpoints.
    #[must_use]
    pub fn rng(mut self, rng: Rng) -> Self {
        self.rng = rng;
        self
    }

    /// Replaces the endpoints, as [`Balance::replace`](super::Balance::replace) does.
    ///
    /// # Errors
    /// If the list is empty or invalid. The old list then stays.
    pub fn replace(
        &self,
        endpoints: impl IntoIterator<Item = Endpoint<BaseUrl>>,
    ) -> Result<(), ConfigError> {
        self.pool.replace(endpoints)
    }

    /// Returns a handle that watches and controls all services of this layer.
    pub fn handle(&self) -> BalanceHandle {
        BalanceHandle::of(&self.pool)
    }
}

impl<K> fmt::Debug for BalanceLayer<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("BalanceLayer").field(&self.pool).finish()
    }
}

impl<S, K: Clone> Layer<S> for BalanceLayer<K> {
    type Service = BalanceUrls<S, K>;

    fn layer(&self, inner: S) -> Self::Service {
        let layer = self.clone();
        BalanceUrls { inner, layer }
    }
}

/// The service of a [`BalanceLayer`]. It is ready if the inner service is.
#[derive(Clone, Debug)]
pub struct BalanceUrls<S, K> {
    inner: S,
    layer: BalanceLayer<K>,
}

impl<S, K> BalanceUrls<S, K> {
    crate::layer::accessors!();
}

impl<S, B, K> Service<Request<B>> for BalanceUrls<S, K>
where
    S: Service<Request<B>> + Clone,
    K: Classify<S::Response, S::Error> + Clone,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = ResponseFuture<BaseUrl, Request<B>, K, Through<S>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let write = write_key(&request);
        let (layer, (parts, body)) = (&self.layer, request.into_parts());
        let key = layer.key.as_ref().and_then(|key| key(&parts));
        let fresh = self.inner.clone();
        let ready = Through(mem::replace(&mut self.inner, fresh));
        let call = (ready, Request::from_parts(parts, body));
        let classify = layer.classify.clone();
        ResponseFuture::new(&layer.pool, call, classify, key, write, &layer.rng)
    }
}

/// Sends a request to the chosen endpoint's URL, using the inner service.
#[derive(Debug)]
pub struct Through<S>(S);

impl<S, B, K> Route<BaseUrl, Request<B>, K> for Through<S>
where
    S: Service<Request<B>>,
    K: Classify<S::Response, S::Error>,
{
    type Service = Via<S>;

    fn service(self, base: BaseUrl) -> Via<S> {
        Via::new(base, self.0)
    }

    fn classify(
        classify: &K,
        result: Result<S::Response, S::Error>,
    ) -> (Result<S::Response, S::Error>, Outcome) {
        let outcome = classify.classify(result.as_ref());
        (result, outcome)
    }

    fn inspect(classify: &K, response: &mut S::Response, notes: Notes) -> ResponseInfo {
        inspect(classify, response, notes)
    }
}
