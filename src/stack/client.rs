//! The stacks of clients.

#![expect(clippy::type_complexity, reason = "the types of the layers")]

use tower::Layer;
use tower::layer::util::Identity;

use crate::breaker::{BreakerConfig, BreakerLayer};
use crate::bulkhead::{BulkheadConfig, BulkheadLayer, UntilResponse};
use crate::deadline::{DeadlineClientConfig, DeadlineClientLayer, DeadlineConfig, DeadlineLayer};
use crate::error::{ConfigError, ErrorLayer};
use crate::http::{
    BodyTimeoutConfig, BodyTimeoutLayer, ByStatus, CoverBody, ReplayBodyLayer, RequestContext,
    SafeMethods,
};
use crate::retry::{AsStatus, RetryConfig, RetryEvent, RetryLayer};
use crate::timeout::{Fixed, TimeoutConfig, TimeoutLayer};
use crate::trace::TraceClientLayer;
use crate::value::Name;

use super::builder::valid;
use super::rules::{WithClassifier, WithRulesOf, WithStackRules};
use super::{Part, StackBuilder};

/// The layers of a client, the outermost first: outer layers, retry, middle layers, bulkhead,
/// breaker, body timeout, timeout, inner layers.
#[derive(Clone, Debug)]
pub struct Client<O, R, M, K, C, Y, T, I> {
    pub(super) outer: O,
    pub(super) retry: R,
    pub(super) middle: M,
    pub(super) bulkhead: K,
    pub(super) breaker: C,
    pub(super) body_timeout: Y,
    pub(super) timeout: T,
    pub(super) inner: I,
}

impl<S, O, R, H, L, Q, K, C, Y, T, I> Layer<S> for Client<O, R, Middle<H, L, Q>, K, C, Y, T, I>
where
    O: WithStackRules<R, C>,
    H: WithRulesOf<R>,
    L: WithRulesOf<R>,
    (O::Layer, R, H::Layer, L::Layer, Q, K, C, Y, T, I): Layer<S>,
    Self: Clone,
{
    type Service = <(O::Layer, R, H::Layer, L::Layer, Q, K, C, Y, T, I) as Layer<S>>::Service;

    fn layer(&self, inner: S) -> Self::Service {
        let client = self.clone();
        let (hedge, throttle, quota) = client.middle;
        let outer = client
            .outer
            .with_stack_rules(&client.retry, &client.breaker);
        let hedge = hedge.with_rules_of(&client.retry);
        let throttle = throttle.with_rules_of(&client.retry);
        let layers = (
            outer,
            client.retry,
            hedge,
            throttle,
            quota,
            client.bulkhead,
            client.breaker,
            client.body_timeout,
            client.timeout,
            client.inner,
        );
        layers.layer(inner)
    }
}

/// The builder of a client's stack.
pub type ClientBuilder<O, R, M, K, C, Y, T, I> = StackBuilder<Client<O, R, M, K, C, Y, T, I>>;

/// The layers of an HTTP client.
pub type HttpClient<O = Outer, M = Middle> = Client<
    O,
    RetryLayer<ByStatus, SafeMethods, RequestContext>,
    M,
    BulkheadLayer<UntilResponse, RequestContext, ByStatus>,
    BreakerLayer<ByStatus, RequestContext>,
    BodyTimeoutLayer,
    TimeoutLayer<Fixed, RequestContext>,
    Inner,
>;

/// The layers of a client whose requests are of any type.
pub type PlainClient<O = Outer, M = Middle> =
    Client<O, RetryLayer, M, BulkheadLayer, BreakerLayer, Identity, TimeoutLayer, Inner>;

/// The layers outside of the retry: the form of errors with the layers of `around_call`, the
/// deadline, and recorded request bodies.
pub type Outer<D = Identity, B = Identity, A = Identity> = (A, D, B);

/// The layers between the retry and the bulkhead: hedge, throttle and quota.
pub type Middle<H = Identity, L = Identity, Q = Identity> = (H, L, Q);

/// The layers next to the transport: trace, deadline, and the layers of `around_attempt` with the
/// layer that lets the transport's error hold rejections.
pub type Inner<T = Identity, D = Identity, E = ErrorLayer> = (T, D, E);

impl StackBuilder<HttpClient> {
    pub(super) fn http(name: Name) -> Self {
        let retry = valid(RetryLayer::http(name.clone(), RetryConfig::default()));
        let bulkhead =
            valid(BulkheadLayer::http(name.clone(), BulkheadConfig::default())).classify(ByStatus);
        let breaker = valid(BreakerLayer::http(name.clone(), BreakerConfig::default()));
        let body_timeout = valid(BodyTimeoutLayer::new(
            name.clone(),
            BodyTimeoutConfig::default(),
        ));
        let timeout = valid(TimeoutLayer::http(name.clone(), TimeoutConfig::default()));
        let parts = vec![
            Part::Retry(retry.handle()),
            Part::Bulkhead(bulkhead.handle()),
            Part::Breaker(breaker.handle()),
            Part::BodyTimeout(body_timeout.handle()),
            Part::Timeout(timeout.handle()),
        ];
        let layers = Client {
            outer: Outer::default(),
            retry,
            middle: Middle::default(),
            bulkhead,
            breaker,
            body_timeout,
            timeout,
            inner: Inner::default(),
        };
        Self::new(name, layers, parts)
    }
}

impl StackBuilder<PlainClient> {
    pub(super) fn plain(name: Name) -> Self {
        let retry = valid(RetryLayer::new(name.clone(), RetryConfig::default()));
        let bulkhead = valid(BulkheadLayer::new(name.clone(), BulkheadConfig::default()));
        let breaker = valid(BreakerLayer::new(name.clone(), BreakerConfig::default()));
        let timeout = valid(TimeoutLayer::new(name.clone(), TimeoutConfig::default()));
        let parts = vec![
            Part::Retry(retry.handle()),
            Part::Bulkhead(bulkhead.handle()),
            Part::Breaker(breaker.handle()),
            Part::Timeout(timeout.handle()),
        ];
        let layers = Client {
            outer: Outer::default(),
            retry,
            middle: Middle::default(),
            bulkhead,
            breaker,
            body_timeout: Identity::new(),
            timeout,
            inner: Inner::default(),
        };
        Self::new(name, layers, parts)
    }
}

/// Settings, in any order. They do not change the order of the layers.
impl<O, R, M, K, C, Y, T, I> ClientBuilder<O, R, M, K, C, Y, T, I> {
    /// Sets the limit of one attempt, until the head of its response. Default: 30 s, or the
    /// [deadline](Self::deadline) if that is shorter.
    pub fn timeout(self, config: impl Into<TimeoutConfig>) -> Self {
        self.set(config.into())
    }

    /// Sets how failed calls are retried.
    pub fn retry(self, config: impl Into<RetryConfig>) -> Self {
        self.set(config.into())
    }

    /// Sets when the circuit opens and closes.
    pub fn breaker(self, config: impl Into<BreakerConfig>) -> Self {
        self.set(config.into())
    }

    /// Sets how many calls may be in flight. Default: 10,000.
    pub fn bulkhead(self, config: impl Into<BulkheadConfig>) -> Self {
        self.set(config.into())
    }

    /// Sets the time limits of response bodies. Default: 30 s for the first frame and for each
    /// pause, or the [timeout](Self::timeout) if that is longer.
    pub fn body_timeout(self, config: impl Into<BodyTimeoutConfig>) -> Self {
        self.set(config.into())
    }
}

/// The layers outside of the retry.
impl<A, D, B, R, M, K, C, Y, T, I> ClientBuilder<Outer<D, B, A>, R, M, K, C, Y, T, I> {
    /// Limits the whole call, with all its attempts and waits, whichever parts are on. A file or
    /// the handle can also give a deadline to a client that does not call this method.
    ///
    /// It covers the waits for a permit, a quota and a cache. It ends a running attempt if the
    /// stack has a retry, a bulkhead, a breaker or a timeout, even one that is off. It ends the
    /// response's body if the stack has a body timeout. A fallback's second service has its own.
    pub fn deadline(
        self,
        config: impl Into<DeadlineConfig>,
    ) -> ClientBuilder<Outer<DeadlineLayer, B, A>, R, M, K, C, Y, T, I> {
        let name = self.name().clone();
        let deadline = valid(DeadlineLayer::named(name, DeadlineConfig::default()));
        self.replace(deadline.handle())
            .set(config.into())
            .map_outer(|(around, _, bodies)| (around, deadline, bodies))
    }

    /// Records streamed request bodies, so that a retry can send them again. The transport then
    /// gets requests with a [`ReplayBody`](crate::http::ReplayBody).
    pub fn replay_bodies(self) -> ClientBuilder<Outer<D, ReplayBodyLayer, A>, R, M, K, C, Y, T, I> {
        self.map_outer(|(around, deadline, _)| (around, deadline, ReplayBodyLayer::new()))
    }
}

/// The layers between the retry and the bulkhead have their methods in their own folders.
impl<O, R, H, L, Q, K, C, Y, T, I> ClientBuilder<O, R, Middle<H, L, Q>, K, C, Y, T, I> {
    pub(crate) fn map_middle<N>(
        self,
        change: impl FnOnce(Middle<H, L, Q>) -> N,
    ) -> ClientBuilder<O, R, N, K, C, Y, T, I> {
        self.map(|client| Client {
            outer: client.outer,
            retry: client.retry,
            middle: change(client.middle),
            bulkhead: client.bulkhead,
            breaker: client.breaker,
            body_timeout: client.body_timeout,
            timeout: client.timeout,
            inner: client.inner,
        })
    }
}

/// The layers next to the transport.
impl<O, R, M, K, C, Y, T, Tr, D, E> ClientBuilder<O, R, M, K, C, Y, T, Inner<Tr, D, E>> {
    /// Sends the W3C trace context with each attempt. The registry and the handle can turn this
    /// off.
    ///
    /// A request that is not HTTP must implement [`Carrier`](crate::context::Carrier).
    pub fn trace(self) -> ClientBuilder<O, R, M, K, C, Y, T, Inner<TraceClientLayer, D, E>> {
        let trace = TraceClientLayer::new(self.name().clone());
        self.replace(trace.handle())
            .map_inner(|(_, deadline, errors)| (trace, deadline, errors))
    }

    /// Sends the time that is left with each attempt, so that the callee stops when its caller
    /// does.
    pub fn send_deadline(
        self,
        config: impl Into<DeadlineClientConfig>,
    ) -> ClientBuilder<O, R, M, K, C, Y, T, Inner<Tr, DeadlineClientLayer<CoverBody>, E>> {
        let deadline = valid(DeadlineClientLayer::http(
            self.name().clone(),
            DeadlineClientConfig::default(),
        ));
        self.replace(deadline.handle())
            .set(config.into())
            .map_inner(|(trace, _, errors)| (trace, deadline, errors))
    }

    /// Keeps the transport's error type, which must be a [`StackError`](crate::StackError) such as
    /// `BoxError`.
    pub fn own_error(mut self) -> ClientBuilder<O, R, M, K, C, Y, T, Inner<Tr, D, Identity>> {
        if self.has_attempt_layers {
            let wrong = ConfigError::new("own_error", "after `around_attempt`", "before it");
            self.wrong = self.wrong.and(Err(wrong));
        }
        self.map_inner(|(trace, deadline, _)| (trace, deadline, Identity::new()))
    }
}

/// Parts that are left out, and changes that are more than settings.
impl<O, R, M, K, C, Y, T, I> ClientBuilder<O, R, M, K, C, Y, T, I> {
    /// Leaves the retry out. Requests then need not be `Clone`.
    pub fn without_retry(self) -> ClientBuilder<O, Identity, M, K, C, Y, T, I> {
        self.without("retry").map_retry(|_| Identity::new())
    }

    /// Leaves the bulkhead out.
    pub fn without_bulkhead(self) -> ClientBuilder<O, R, M, Identity, C, Y, T, I> {
        self.without("bulkhead").map_bulkhead(|_| Identity::new())
    }

    /// Leaves the breaker out.
    pub fn without_breaker(self) -> ClientBuilder<O, R, M, K, Identity, Y, T, I> {
        self.without("breaker").map_breaker(|_| Identity::new())
    }

    /// Leaves the limits of response bodies out. Responses then keep the body type of the
    /// transport.
    pub fn without_body_timeout(self) -> ClientBuilder<O, R, M, K, C, Identity, T, I> {
        self.without("body_timeout")
            .map_body_timeout(|_| Identity::new())
    }

    /// Leaves the timeout out. A deadline still ends a running attempt.
    pub fn without_timeout(self) -> ClientBuilder<O, R, M, K, C, Y, Identity, I> {
        self.without("timeout").map_timeout(|_| Identity::new())
    }

    /// Changes the retry layer, for example its classifier, its budget, or which requests are safe
    /// to send again.
    pub fn map_retry<N>(
        self,
        change: impl FnOnce(R) -> N,
    ) -> ClientBuilder<O, N, M, K, C, Y, T, I> {
        self.map(|client| Client {
            outer: client.outer,
            retry: change(client.retry),
            middle: client.middle,
            bulkhead: client.bulkhead,
            breaker: client.breaker,
            body_timeout: client.body_timeout,
            timeout: client.timeout,
            inner: client.inner,
        })
    }

    /// Changes the bulkhead layer, for example until when a call holds its permit.
    pub fn map_bulkhead<N>(
        self,
        change: impl FnOnce(K) -> N,
    ) -> ClientBuilder<O, R, M, N, C, Y, T, I> {
        self.map(|client| Client {
            outer: client.outer,
            retry: client.retry,
            middle: client.middle,
            bulkhead: change(client.bulkhead),
            breaker: client.breaker,
            body_timeout: client.body_timeout,
            timeout: client.timeout,
            inner: client.inner,
        })
    }

    /// Changes the breaker layer, for example its classifier.
    pub fn map_breaker<N>(
        self,
        change: impl FnOnce(C) -> N,
    ) -> ClientBuilder<O, R, M, K, N, Y, T, I> {
        self.map(|client| Client {
            outer: client.outer,
            retry: client.retry,
            middle: client.middle,
            bulkhead: client.bulkhead,
            breaker: change(client.breaker),
            body_timeout: client.body_timeout,
            timeout: client.timeout,
            inner: client.inner,
        })
    }

    /// Changes the timeout layer, for example to compute the limit of each request.
    pub fn map_timeout<N>(
        self,
        change: impl FnOnce(T) -> N,
    ) -> ClientBuilder<O, R, M, K, C, Y, N, I> {
        self.map(|client| Client {
            outer: client.outer,
            retry: client.retry,
            middle: client.middle,
            bulkhead: client.bulkhead,
            breaker: client.breaker,
            body_timeout: client.body_timeout,
            timeout: change(client.timeout),
            inner: client.inner,
        })
    }

    pub(super) fn map_outer<N>(
        self,
        change: impl FnOnce(O) -> N,
    ) -> ClientBuilder<N, R, M, K, C, Y, T, I> {
        self.map(|client| Client {
            outer: change(client.outer),
            retry: client.retry,
            middle: client.middle,
            bulkhead: client.bulkhead,
            breaker: client.breaker,
            body_timeout: client.body_timeout,
            timeout: client.timeout,
            inner: client.inner,
        })
    }

    fn map_body_timeout<N>(
        self,
        change: impl FnOnce(Y) -> N,
    ) -> ClientBuilder<O, R, M, K, C, N, T, I> {
        self.map(|client| Client {
            outer: client.outer,
            retry: client.retry,
            middle: client.middle,
            bulkhead: client.bulkhead,
            breaker: client.breaker,
            body_timeout: change(client.body_timeout),
            timeout: client.timeout,
            inner: client.inner,
        })
    }

    pub(super) fn map_inner<N>(
        self,
        change: impl FnOnce(I) -> N,
    ) -> ClientBuilder<O, R, M, K, C, Y, T, N> {
        self.map(|client| Client {
            outer: client.outer,
            retry: client.retry,
            middle: client.middle,
            bulkhead: client.bulkhead,
            breaker: client.breaker,
            body_timeout: client.body_timeout,
            timeout: client.timeout,
            inner: change(client.inner),
        })
    }
}

impl<O, KR, P, X, M, K, C, Y, T, I> ClientBuilder<O, RetryLayer<KR, P, X>, M, K, C, Y, T, I> {
    /// Calls `watch` for each retry, before its wait; see [`RetryLayer::on_retry`].
    pub fn on_retry(self, watch: impl Fn(&RetryEvent<'_>) + Send + Sync + 'static) -> Self {
        self.map_retry(|retry| retry.on_retry(watch))
    }
}

/// The retries of an HTTP client.
impl<Out, Replayer: Clone, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, In>
    ClientBuilder<
        Out,
        RetryLayer<ByStatus, Replayer, RequestContext>,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    >
{
    /// Retries these statuses instead of the [default ones](ByStatus). Takes numbers or
    /// `StatusCode`s. The circuit breaker still counts the same failures.
    ///
    /// ```
    /// use mainstay::stack::Stack;
    ///
    /// let search = Stack::client("search")
    ///     .retry_statuses([429, 502, 503])
    ///     .retry_methods(["GET", "POST"]) // a retried POST can run twice
    ///     .build()?;
    /// # Ok::<(), mainstay::ConfigError>(())
    /// ```
    ///
    /// A stack takes either this list or a custom [classifier](Self::classify).
    /// [`RetryLayer::retry_statuses`] has the exact rules.
    pub fn retry_statuses(self, statuses: impl IntoIterator<Item: AsStatus>) -> Self {
        let retry = self.layers().retry.clone().retry_statuses(statuses);
        self.with_retry(retry)
    }
}

impl<Out, Classifier: Clone, Replayer: Clone, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, In>
    ClientBuilder<
        Out,
        RetryLayer<Classifier, Replayer, RequestContext>,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    >
{
    /// Retries requests with these methods instead of the [default ones](SafeMethods). Takes
    /// strings or `Method`s. `"*"` stands for every method.
    ///
    /// **A retried POST can run twice.** [`RetryLayer::retry_methods`] has the exact rules.
    pub fn retry_methods(self, methods: impl IntoIterator<Item: AsRef<str>>) -> Self {
        let retry = self.layers().retry.clone().retry_methods(methods);
        self.with_retry(retry)
    }

    /// Replaces the retry layer, or keeps the error for `build`.
    fn with_retry(
        mut self,
        retry: Result<RetryLayer<Classifier, Replayer, RequestContext>, ConfigError>,
    ) -> Self {
        match retry {
            Ok(retry) => self.map_retry(|_| retry),
            Err(wrong) => {
                self.wrong = self.wrong.and(Err(wrong));
                self
            }
        }
    }
}

impl<O, KR, P, XR, M, K, KC, XC, H, Y, T, I>
    ClientBuilder<O, RetryLayer<KR, P, XR>, M, K, BreakerLayer<KC, XC, H>, Y, T, I>
{
    /// Sets which results are failures, for all parts of the stack.
    pub fn classify<N: Clone>(
        mut self,
        classify: N,
    ) -> ClientBuilder<O, RetryLayer<N, P, XR>, M, K::Layer, BreakerLayer<N, XC, H>, Y, T, I>
    where
        K: WithClassifier<N>,
    {
        if self.layers().retry.lists.statuses.is_some() {
            let allowed = "left out, because a custom classifier chooses the statuses itself";
            let wrong = ConfigError::new("retry_statuses", "set", allowed);
            self.wrong = self.wrong.and(Err(wrong));
        }
        self.map_retry(|retry| retry.classify(classify.clone()))
            .map_bulkhead(|bulkhead| bulkhead.with_classifier(classify.clone()))
            .map_breaker(|breaker| breaker.classify(classify))
    }
}
