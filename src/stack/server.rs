//! The stacks of servers.

use tower::Layer;
use tower::layer::util::Identity;

use crate::bulkhead::{BulkheadConfig, BulkheadLayer, UntilResponse};
use crate::deadline::{DeadlineServerConfig, DeadlineServerLayer};
use crate::error::ErrorLayer;
use crate::http::{ByStatus, CoverBody, RequestContext, RespondLayer};
use crate::rate::RateLayer;
use crate::timeout::{Fixed, TimeoutConfig, TimeoutLayer};
use crate::trace::{TraceConfig, TraceServerLayer};
use crate::value::Name;

use super::builder::valid;
use super::{Part, StackBuilder};

/// The layers of a server, the outermost first: responses for rejections, trace, deadline, rate
/// limit, bulkhead, timeout, the layer around the handler, errors.
#[derive(Clone, Debug)]
pub struct Server<R, C, D, Q, K, T, I, E>((R, C, D, Q, K, T, I, E));

impl<R, C, D, Q, K, T, I, E> Server<R, C, D, Q, K, T, I, E> {
    pub(super) const fn new(layers: (R, C, D, Q, K, T, I, E)) -> Self {
        Self(layers)
    }
}

impl<S, R, C, D, Q, K, T, I, E> Layer<S> for Server<R, C, D, Q, K, T, I, E>
where
    (R, C, D, Q, K, T, I, E): Layer<S>,
{
    type Service = <(R, C, D, Q, K, T, I, E) as Layer<S>>::Service;

    fn layer(&self, inner: S) -> Self::Service {
        self.0.layer(inner)
    }
}

/// A server's stack that is not complete yet.
pub type ServerBuilder<R, C, D, Q, K, T, I, E> = StackBuilder<Server<R, C, D, Q, K, T, I, E>>;

/// The layers of an HTTP server.
pub type HttpServer = Server<
    RespondLayer,
    TraceServerLayer,
    DeadlineServerLayer<CoverBody>,
    Identity,
    BulkheadLayer<UntilResponse, RequestContext, ByStatus>,
    TimeoutLayer<Fixed, RequestContext>,
    Identity,
    ErrorLayer,
>;

impl StackBuilder<HttpServer> {
    pub(super) fn http(name: Name) -> Self {
        let trace = TraceServerLayer::new(name.clone());
        let deadline = valid(DeadlineServerLayer::http(
            name.clone(),
            DeadlineServerConfig::default(),
        ));
        let bulkhead = valid(BulkheadLayer::http(name.clone(), BulkheadConfig::default()));
        let bulkhead = bulkhead.classify(ByStatus);
        let timeout = valid(TimeoutLayer::http(name.clone(), TimeoutConfig::default()));
        let parts = vec![
            Part::DeadlineServer(deadline.handle()),
            Part::Bulkhead(bulkhead.handle()),
            Part::Timeout(timeout.handle()),
        ];
        let layers = Server((
            RespondLayer::new(),
            trace,
            deadline,
            Identity::new(),
            bulkhead,
            timeout,
            Identity::new(),
            ErrorLayer::new(),
        ));
        Self::new(name, layers, parts)
    }
}

/// Settings, in any order. They do not change the order of the layers.
impl<R, C, D, Q, K, T, I, E> ServerBuilder<R, C, D, Q, K, T, I, E> {
    /// Sets the limit of the handler, until the head of its response. Default: 30 s.
    pub fn timeout(self, config: impl Into<TimeoutConfig>) -> Self {
        self.set(config.into())
    }

    /// Sets how many requests may be in flight.
    pub fn bulkhead(self, config: impl Into<BulkheadConfig>) -> Self {
        self.set(config.into())
    }

    /// Sets the time of requests whose caller sends no deadline, and how deadlines are read.
    pub fn deadline(self, config: impl Into<DeadlineServerConfig>) -> Self {
        self.set(config.into())
    }
}

/// The trace layer.
impl<R, M, U, D, Q, K, T, I, E> ServerBuilder<R, TraceServerLayer<M, U>, D, Q, K, T, I, E> {
    /// Lists the trace layer as a part of the stack, with these settings. The registry and the
    /// handle can then turn it off.
    pub fn trace(self, config: impl Into<TraceConfig>) -> Self {
        let (_, trace, ..) = &self.layers().0;
        let handle = trace.handle();
        self.without("trace").with(handle).set(config.into())
    }
}

/// Parts that are added or left out, and changes that are more than settings.
impl<R, C, D, Q, K, T, I, E> ServerBuilder<R, C, D, Q, K, T, I, E> {
    /// Adds a layer directly outside of the handler, such as an `IdempotencyLayer`.
    pub fn around_handler<N>(self, layer: N) -> ServerBuilder<R, C, D, Q, K, T, N, E> {
        self.map(|Server((r, c, d, q, k, t, _, e))| Server((r, c, d, q, k, t, layer, e)))
    }

    /// Adds a rate limit outside of the bulkhead. Most limits need a
    /// [key](RateLayer::key), so this takes the layer and not only its settings.
    ///
    /// ```
    /// use mainstay::http::ForwardedFor;
    /// use mainstay::rate::{Rate, RateLayer};
    /// use mainstay::stack::Stack;
    ///
    /// let limit = RateLayer::http("api", Rate::per_second(20))?;
    /// let each_client = limit.key(ForwardedFor::default());
    /// let api = Stack::server("api").rate(each_client).build()?;
    /// # drop(api);
    /// # Ok::<(), mainstay::ConfigError>(())
    /// ```
    #[expect(clippy::type_complexity, reason = "the type lists all layers")]
    pub fn rate<F, G, H, X>(
        self,
        layer: RateLayer<F, G, H, X>,
    ) -> ServerBuilder<R, C, D, RateLayer<F, G, H, X>, K, T, I, E> {
        self.without("rate")
            .with(layer.handle())
            .map(|Server((r, c, d, _, k, t, i, e))| Server((r, c, d, layer, k, t, i, e)))
    }

    /// Leaves the trace context out.
    pub fn without_trace(self) -> ServerBuilder<R, Identity, D, Q, K, T, I, E> {
        self.without("trace").map_trace(|_| Identity::new())
    }

    /// Leaves the deadlines of callers out.
    pub fn without_deadline(self) -> ServerBuilder<R, C, Identity, Q, K, T, I, E> {
        self.without("deadline_server")
            .map_deadline(|_| Identity::new())
    }

    /// Leaves the bulkhead out.
    pub fn without_bulkhead(self) -> ServerBuilder<R, C, D, Q, Identity, T, I, E> {
        self.without("bulkhead").map_bulkhead(|_| Identity::new())
    }

    /// Leaves the timeout out.
    pub fn without_timeout(self) -> ServerBuilder<R, C, D, Q, K, Identity, I, E> {
        self.without("timeout").map_timeout(|_| Identity::new())
    }

    /// Changes the layer that makes responses of rejections, for example their statuses.
    pub fn map_respond<N>(
        self,
        change: impl FnOnce(R) -> N,
    ) -> ServerBuilder<N, C, D, Q, K, T, I, E> {
        self.map(|Server((r, c, d, q, k, t, i, e))| Server((change(r), c, d, q, k, t, i, e)))
    }

    /// Changes the trace layer, for example its sampler.
    pub fn map_trace<N>(
        self,
        change: impl FnOnce(C) -> N,
    ) -> ServerBuilder<R, N, D, Q, K, T, I, E> {
        self.map(|Server((r, c, d, q, k, t, i, e))| Server((r, change(c), d, q, k, t, i, e)))
    }

    /// Changes the deadline layer, for example which headers it reads.
    pub fn map_deadline<N>(
        self,
        change: impl FnOnce(D) -> N,
    ) -> ServerBuilder<R, C, N, Q, K, T, I, E> {
        self.map(|Server((r, c, d, q, k, t, i, e))| Server((r, c, change(d), q, k, t, i, e)))
    }

    /// Changes the bulkhead layer, for example until when a request holds its permit.
    pub fn map_bulkhead<N>(
        self,
        change: impl FnOnce(K) -> N,
    ) -> ServerBuilder<R, C, D, Q, N, T, I, E> {
        self.map(|Server((r, c, d, q, k, t, i, e))| Server((r, c, d, q, change(k), t, i, e)))
    }

    /// Changes the timeout layer, for example to compute the limit of each request.
    pub fn map_timeout<N>(
        self,
        change: impl FnOnce(T) -> N,
    ) -> ServerBuilder<R, C, D, Q, K, N, I, E> {
        self.map(|Server((r, c, d, q, k, t, i, e))| Server((r, c, d, q, k, change(t), i, e)))
    }
}
