//! Builder methods that insert custom layers into a client's stack.

#![expect(clippy::type_complexity, reason = "the types of the layers")]

#[cfg(feature = "idempotency")]
use crate::{http::PostAndPatch, idempotency::IdempotencyKeyLayer};

use super::{ClientBuilder, Inner, Outer, StackBuilder};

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

impl<
    Form,
    Fallback,
    Switch,
    Cache,
    Around,
    Bodies,
    Retry,
    Mid,
    Bulkhead,
    Breaker,
    BodyTimeout,
    Timeout,
    In,
>
    ClientBuilder<
        Outer<Form, Fallback, Switch, Cache, Around, Bodies>,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    >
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
        Outer<Form, Fallback, Switch, Cache, (Around, New), Bodies>,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    > {
        self.has_custom_layers = true;
        self.map_outer(|outer| outer.with_around(layer))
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
        Outer<Form, Fallback, Switch, Cache, (Around, IdempotencyKeyLayer<PostAndPatch>), Bodies>,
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

impl<Out, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, Trace, Deadline, Around, Adapter>
    ClientBuilder<
        Out,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        Inner<Trace, Deadline, Around, Adapter>,
    >
{
    /// Adds a layer that sees each attempt, next to the transport. Use it to add a signature or a
    /// token that expires. A layer that is added later goes inside.
    ///
    /// The layer's time counts towards the timeout, and the breaker and the retry classify its
    /// results. Its service must be `Clone`, and must keep the error type.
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
        Inner<Trace, Deadline, (Around, New), Adapter>,
    > {
        self.has_custom_layers = true;
        self.map_inner(|inner| inner.with_around(layer))
    }
}
