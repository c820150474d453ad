//! Adapts single layers to a tonic server.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::Response;
use pin_project::pin_project;
use tonic::body::Body;
use tonic::service::{LayerExt as _, Layered};
use tower::{BoxError, Layer, Service};

use crate::error::ErrorLayer;

use super::RespondLayer;

/// Adapts `layers` to a tonic server: their rejections become a gRPC status, as [`RespondLayer`]
/// lists. Pass one layer or a tuple, the outermost first.
///
/// **Create each layer with its `grpc` constructor.** A layer from `new` does not read statuses, so
/// its circuit never opens.
///
/// ```
/// use mainstay::{bulkhead::BulkheadLayer, grpc, timeout::TimeoutLayer};
/// use std::time::Duration;
/// use tonic::transport::Server;
/// use tower::Layer;
///
/// # let (_, stock) = tonic_health::server::health_reporter();
/// let layers = grpc::server((
///     BulkheadLayer::grpc("stock", 64)?,
///     TimeoutLayer::grpc("stock", Duration::from_secs(2))?,
/// ));
/// // `stock` is a generated server, such as `StockServer::new(..)`.
/// let router = Server::builder().add_service(layers.layer(stock));
/// # Ok::<(), mainstay::ConfigError>(())
/// ```
///
/// The wrapped service keeps its name, which `add_service` needs. It may have an interceptor, and
/// the tuple may contain one.
///
/// `Server::builder().layer(..)` takes the result too. The layers then also cover the health
/// service, so a busy server can fail its health checks.
pub fn server<L>(layers: L) -> ServerLayer<L> {
    ServerLayer((
        RespondLayer::new(),
        BoxedBodiesLayer,
        layers,
        ErrorLayer::new(),
    ))
}

/// Layers that are adapted to a tonic server; made by [`server()`].
#[derive(Clone, Debug)]
pub struct ServerLayer<L>(ServerLayers<L>);

type ServerLayers<L> = (RespondLayer, BoxedBodiesLayer, L, ErrorLayer);

impl<S, L> Layer<S> for ServerLayer<L>
where
    ServerLayers<L>: Layer<S>,
{
    type Service = Layered<<ServerLayers<L> as Layer<S>>::Service, S>;

    fn layer(&self, inner: S) -> Self::Service {
        self.0.named_layer(inner)
    }
}

/// Converts each response body to tonic's own type.
///
/// [`RespondLayer`] creates an empty body for a rejection. An interceptor's body has no `Default`.
#[derive(Clone, Copy, Debug)]
pub struct BoxedBodiesLayer;

impl<S> Layer<S> for BoxedBodiesLayer {
    type Service = BoxedBodies<S>;

    fn layer(&self, inner: S) -> BoxedBodies<S> {
        BoxedBodies { inner }
    }
}

/// A service that responds with tonic's body type; made by [`BoxedBodiesLayer`].
#[derive(Clone, Copy, Debug)]
pub struct BoxedBodies<S> {
    inner: S,
}

impl<S, Req, B> Service<Req> for BoxedBodies<S>
where
    S: Service<Req, Response = Response<B>>,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxedBodiesFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Req) -> Self::Future {
        BoxedBodiesFuture {
            inner: self.inner.call(request),
        }
    }
}

/// The response of a [`BoxedBodies`].
#[pin_project]
#[derive(Debug)]
pub struct BoxedBodiesFuture<F> {
    #[pin]
    inner: F,
}

impl<F, B, E> Future for BoxedBodiesFuture<F>
where
    F: Future<Output = Result<Response<B>, E>>,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Output = Result<Response<Body>, E>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = self.project().inner.poll(cx);
        polled.map_ok(|response| response.map(Body::new))
    }
}
