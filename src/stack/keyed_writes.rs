//! Adds idempotency keys to the listed writes of a gRPC client, so that they can be retried.

use std::task::{Context, Poll};

use http::Request;
use tower::{Layer, Service};

use crate::error::ConfigError;
use crate::grpc::{IdempotentMethods, KeyedWrite};
use crate::idempotency::{IdempotencyKey, IdempotencyKeyLayer, Which};

use super::{ClientBuilder, Outer};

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
    /// Lists the writes of a [tonic client](super::Stack::tonic_client) that the server runs once
    /// for each idempotency key. It needs the features `tonic` and `idempotency`.
    ///
    /// Each call of these methods gets a random `idempotency-key`, unless it has one. All attempts
    /// have the same key, and the call is retried as a read is. Other methods get no key.
    ///
    /// ```no_run
    /// use mainstay::{grpc::IdempotentMethods, stack::Stack};
    ///
    /// let reads = IdempotentMethods::new(["/shop.Stock/Count", "/shop.Stock/Watch"])?;
    /// let stack = Stack::tonic_client("stock", reads)
    ///     .keyed_writes(["/shop.Stock/Reserve"])
    ///     .build()?;
    /// # Ok::<(), mainstay::ConfigError>(())
    /// ```
    ///
    /// - **The server must honour the key,** as `IdempotencyLayer::grpc` does. Any other server
    ///   runs each retry again.
    /// - List only unary methods. The server reads a stream that has a key to its end before it
    ///   passes it on. For that reason, `build` rejects `/package.Service/*` here.
    /// - `build` also rejects `/package.Service/*` in the reads. A write that is misspelt or
    ///   missing here would match it, and be retried without a key.
    /// - List a write only here. A method in both lists is a keyed write, but a
    ///   [fallback](Self::fallback) still treats it as a read, and can hide its failure.
    #[expect(clippy::type_complexity, reason = "the types of the layers")]
    pub fn keyed_writes(
        mut self,
        methods: impl IntoIterator<Item: Into<String>>,
    ) -> ClientBuilder<
        Outer<Form, Fallback, Switch, Cache, (Around, KeyedWritesLayer), Bodies>,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        In,
    >
    where
        Form: IsTonic,
    {
        if self.has_wildcard_reads {
            let allowed = "single methods, in a client with `keyed_writes`";
            let error = ConfigError::new("methods", "/package.Service/*", allowed);
            self.first_error = self.first_error.and(Err(error));
        }
        let listed = parse_exact_methods(methods).unwrap_or_else(|error| {
            self.first_error = self.first_error.clone().and(Err(error));
            IdempotentMethods::default()
        });
        let listed = ListedMethods(listed);
        let keys = IdempotencyKeyLayer::new(self.name().clone()).only(listed.clone());
        self.known_layer(|builder| builder.around_call(KeyedWritesLayer { listed, keys }))
    }
}

fn parse_exact_methods(
    methods: impl IntoIterator<Item: Into<String>>,
) -> Result<IdempotentMethods, ConfigError> {
    let methods: Vec<String> = methods.into_iter().map(Into::into).collect();
    let is_invalid = |method: &&String| {
        method.ends_with("/*") || IdempotentMethods::new([method.as_str()]).is_err()
    };
    match methods.iter().find(is_invalid) {
        Some(method) => {
            let allowed = "one unary method, as `/package.Service/Method`";
            Err(ConfigError::new("keyed_writes", method, allowed))
        }
        None => IdempotentMethods::new(methods),
    }
}

/// The outermost layer of a tonic client.
#[diagnostic::on_unimplemented(
    message = "`keyed_writes` is for a stack of `Stack::tonic_client`",
    note = "in an HTTP client, use `.idempotency_keys()`"
)]
pub trait IsTonic {}

impl IsTonic for crate::grpc::StatusLayer {}

/// The layer that [`keyed_writes`](ClientBuilder::keyed_writes) adds.
#[derive(Clone, Debug)]
pub struct KeyedWritesLayer {
    listed: ListedMethods,
    keys: IdempotencyKeyLayer<ListedMethods>,
}

impl<S> Layer<S> for KeyedWritesLayer {
    type Service = KeyedWrites<S>;

    fn layer(&self, inner: S) -> KeyedWrites<S> {
        KeyedWrites {
            listed: self.listed.clone(),
            inner: self.keys.layer(inner),
        }
    }
}

/// Adds idempotency keys to the listed writes; made by [`KeyedWritesLayer`].
#[derive(Clone, Debug)]
pub struct KeyedWrites<S> {
    listed: ListedMethods,
    inner: IdempotencyKey<S, ListedMethods>,
}

impl<S: Service<Request<B>>, B> Service<Request<B>> for KeyedWrites<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> S::Future {
        if self.listed.takes(&request) {
            request.extensions_mut().insert(KeyedWrite);
        }
        self.inner.call(request)
    }
}

#[derive(Clone, Debug)]
struct ListedMethods(IdempotentMethods);

impl<B> Which<Request<B>> for ListedMethods {
    fn takes(&self, request: &Request<B>) -> bool {
        self.0.contains(request.uri().path())
    }
}
