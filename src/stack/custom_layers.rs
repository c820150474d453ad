//! Builder methods that insert custom layers into a client's stack.

#![expect(clippy::type_complexity, reason = "the types of the layers")]

use tower::layer::util::Identity;

use crate::error::ErrorLayer;
#[cfg(feature = "idempotency")]
use crate::{http::PostAndPatch, idempotency::IdempotencyKeyLayer};

use super::StackBuilder;
use super::client::{ClientBuilder, Inner, Outer};

impl<Layers> StackBuilder<Layers> {
    /// Lets `add` insert one of mainstay's layers where custom layers go. Unlike a custom layer, it
    /// is known to add no credentials, which matters to a cache.
    #[doc(hidden)] // public for `mainstay-opentelemetry`
    pub fn known_layer<M>(self, add: impl FnOnce(Self) -> StackBuilder<M>) -> StackBuilder<M> {
        let has_custom_layers = self.has_custom_layers;
        let mut added = add(self);
        added.has_custom_layers = has_custom_layers;
        added
    }
}

impl<Around, Bodies, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, In>
    ClientBuilder<Outer<Bodies, Around>, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, In>
{
    /// Adds a layer that sees each call once, outside of the deadline and the retries. Use it to
    /// add a request id, for example. A layer that is added later goes inside, as with tower's
    /// `ServiceBuilder`. The stack's fallback, switch and cache are outside of all such layers.
    ///
    /// ```
    /// use http::{HeaderValue, Request};
    /// use mainstay::stack::Stack;
    /// use tower::util::MapRequestLayer;
    ///
    /// let tenant = MapRequestLayer::new(|mut request: Request<String>| {
    ///     request.headers_mut().insert("x-tenant", HeaderValue::from_static("shop"));
    ///     request
    /// });
    /// let stack = Stack::client("stock").around_call(tenant).build()?;
    /// # Ok::<(), mainstay::ConfigError>(())
    /// ```
    pub fn around_call<New>(
        mut self,
        layer: New,
    ) -> ClientBuilder<
        Outer<Bodies, (Around, New)>,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    > {
        self.has_custom_layers = true;
        self.map_outer(|(around, deadline, bodies)| ((around, layer), deadline, bodies))
    }

    /// Adds an `Idempotency-Key` to each POST and PATCH that has none, so that the stack retries
    /// them. All attempts of a call have the same key. It needs the feature `idempotency`.
    ///
    /// Use it only if the service honours the header: any other service runs each retry again. For
    /// another header or other methods, pass an [`IdempotencyKeyLayer`] to
    /// [`around_call`](Self::around_call).
    ///
    /// **In a tonic client, use `keyed_writes` instead.** Every gRPC call is a POST, so this method
    /// also gives keys to reads and streams, and only the listed methods are retried.
    #[cfg(feature = "idempotency")]
    pub fn idempotency_keys(
        self,
    ) -> ClientBuilder<
        Outer<Bodies, (Around, IdempotencyKeyLayer<PostAndPatch>)>,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    > {
        let keys = IdempotencyKeyLayer::http(self.name().clone());
        self.known_layer(|builder| builder.around_call(keys))
    }
}

// The builder methods for fallback, switch and cache are in the modules of those layers.
impl<Around: HasFront, Bodies, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, In>
    ClientBuilder<Outer<Bodies, Around>, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, In>
{
    /// Changes the fallback, the switch and the cache. A layer that is left out is `Identity`.
    pub(crate) fn map_front<Fallback, Switch, Cache>(
        self,
        change: impl FnOnce(
            Around::Fallback,
            Around::Switch,
            Around::Cache,
        ) -> (Fallback, Switch, Cache),
    ) -> ClientBuilder<
        Outer<Bodies, Around::With<Fallback, Switch, Cache>>,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    > {
        self.map_outer(|(around, deadline, bodies)| (around.map_front(change), deadline, bodies))
    }
}

impl<Out, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, Trace, Deadline, Last>
    ClientBuilder<
        Out,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        Inner<Trace, Deadline, Last>,
    >
{
    /// Adds a layer that sees each attempt, next to the transport. Use it to add a signature or a
    /// token that expires. A layer that is added later goes inside.
    ///
    /// The layer's time counts towards the timeout, and the breaker and the retry classify its
    /// results. Its service must be `Clone`, and must keep the error type. Call
    /// [`own_error`](Self::own_error) before this method.
    pub fn around_attempt<New>(
        mut self,
        layer: New,
    ) -> ClientBuilder<
        Out,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        Inner<Trace, Deadline, Last::Layers>,
    >
    where
        Last: Innermost<New>,
    {
        self.has_custom_layers = true;
        self.has_attempt_layers = true;
        self.map_inner(|(trace, deadline, errors)| (trace, deadline, errors.below(layer)))
    }
}

/// The outermost layers of a client that has a fallback, a switch or a cache: the error conversion
/// `A`, and then those three. This tuple replaces `A` in [`Outer`].
pub type Front<F = Identity, W = Identity, C = Identity, A = Identity> = (A, F, W, C);

/// The layers outside of the deadline. Their [`Front`] stays outside of those of `around_call`.
pub trait HasFront {
    type Fallback;
    type Switch;
    type Cache;
    type With<F, W, C>;

    fn map_front<F, W, C>(
        self,
        change: impl FnOnce(Self::Fallback, Self::Switch, Self::Cache) -> (F, W, C),
    ) -> Self::With<F, W, C>;
}

/// The outermost layer, which converts errors to the type that the caller expects.
pub trait ErrorForm {}

impl ErrorForm for Identity {}

#[cfg(feature = "tonic")]
impl ErrorForm for crate::grpc::StatusLayer {}

impl<A: ErrorForm> HasFront for A {
    type Fallback = Identity;
    type Switch = Identity;
    type Cache = Identity;
    type With<F, W, C> = Front<F, W, C, A>;

    fn map_front<F, W, C>(
        self,
        change: impl FnOnce(Identity, Identity, Identity) -> (F, W, C),
    ) -> Self::With<F, W, C> {
        (self, Identity::new(), Identity::new(), Identity::new()).map_front(change)
    }
}

impl<A, Fallback, Switch, Cache> HasFront for Front<Fallback, Switch, Cache, A> {
    type Fallback = Fallback;
    type Switch = Switch;
    type Cache = Cache;
    type With<F, W, C> = Front<F, W, C, A>;

    fn map_front<F, W, C>(
        self,
        change: impl FnOnce(Fallback, Switch, Cache) -> (F, W, C),
    ) -> Self::With<F, W, C> {
        let (error_form, fallback, switch, cache) = self;
        let (fallback, switch, cache) = change(fallback, switch, cache);
        (error_form, fallback, switch, cache)
    }
}

impl<A: HasFront, N> HasFront for (A, N) {
    type Fallback = A::Fallback;
    type Switch = A::Switch;
    type Cache = A::Cache;
    type With<F, W, C> = (A::With<F, W, C>, N);

    fn map_front<F, W, C>(
        self,
        change: impl FnOnce(A::Fallback, A::Switch, A::Cache) -> (F, W, C),
    ) -> Self::With<F, W, C> {
        let (outer, inner) = self;
        (outer.map_front(change), inner)
    }
}

/// The innermost layers of a client. The error adapter stays next to the transport when the layer
/// `N` is added.
#[doc(hidden)]
pub trait Innermost<N> {
    /// Both layers, the outer one first.
    type Layers;

    /// Puts `layer` outside of the layer next to the transport.
    fn below(self, layer: N) -> Self::Layers;
}

/// A layer that adapts the transport's error.
pub trait Adapter {}

impl Adapter for ErrorLayer {}

impl Adapter for Identity {}

#[cfg(feature = "tonic")]
impl Adapter for crate::grpc::ChannelLayer {}

#[cfg(feature = "tonic")]
impl Adapter for crate::grpc::BoxedErrorsLayer {}

impl<N, E: Adapter> Innermost<N> for E {
    type Layers = (N, E);

    fn below(self, layer: N) -> Self::Layers {
        (layer, self)
    }
}

impl<N, F, E: Innermost<N>> Innermost<N> for (F, E) {
    type Layers = (F, E::Layers);

    fn below(self, layer: N) -> Self::Layers {
        let (outer, inner) = self;
        (outer, inner.below(layer))
    }
}
