//! The ways in which a call can enter our layers, and the callers from which it can come.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::response::IntoResponse as _;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Request, Response, StatusCode};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::grpc::IdempotentMethods;
use mainstay::hedge::HedgeLayer;
use mainstay::http::{ByStatus, ReplayBodyLayer, RequestContext, SafeMethods, route};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::retry::RetryLayer;
use mainstay::stack::{
    ClientStack, FunctionStack, HttpClient, PlainClient, SendWith as _, Stack, StackBuilder,
    TonicChannel,
};
use mainstay::timeout::TimeoutLayer;
use reqwest_middleware::ClientWithMiddleware;
use tower::util::BoxCloneSyncService;
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::backend::{Backend, Call, WRITE_PATH, keyed};
use crate::clients::{
    self, Client, TIMEOUT, at, boxed, eager_hedge, reads, reqwest_client, transport,
};

/// Sends a request through some layers, and drops the result.
#[derive(Clone)]
pub(crate) struct Way {
    send: Arc<dyn Fn(Request<String>) -> BoxFuture<'static, ()> + Send + Sync>,
    is_grpc: bool,
}

impl Way {
    pub(crate) fn new<T, F>(
        state: T,
        send: impl Fn(T, Request<String>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        T: Clone + Send + Sync + 'static,
        F: Future<Output: 'static> + Send + 'static,
    {
        Self {
            send: Arc::new(move |request| send(state.clone(), request).map(drop).boxed()),
            is_grpc: false,
        }
    }

    /// Makes the requests those of gRPC.
    pub(crate) const fn grpc(mut self) -> Self {
        self.is_grpc = true;
        self
    }

    /// Lets the program change each request before our layers get it.
    pub(crate) fn after(self, change: fn(Request<String>) -> Request<String>) -> Self {
        let send = Arc::new(move |request| (self.send)(change(request)));
        Self { send, ..self }
    }

    /// Lets each request come from `caller`.
    pub(crate) fn called_by(self, caller: Caller) -> Self {
        let is_grpc = self.is_grpc;
        let way = match caller {
            Caller::Program => self,
            Caller::RemoteWithoutKey => self.in_server(),
            Caller::RemoteWithKey => self.in_server().after(keyed),
            Caller::RemoteOfBareAxum => {
                Self::from(Router::new().fallback_service(self.handler())).after(keyed)
            }
        };
        Self { is_grpc, ..way }
    }

    pub(crate) fn send(&self, call: Call) -> BoxFuture<'static, ()> {
        (self.send)(if self.is_grpc {
            call.grpc()
        } else {
            call.http()
        })
    }

    fn in_server(self) -> Self {
        let server = if self.is_grpc {
            let stack = Stack::grpc_server("gateway").build().unwrap();
            to_handler(stack.service(self.handler()))
        } else {
            let stack = Stack::server("gateway").build().unwrap();
            to_handler(stack.service(self.handler()))
        };
        Self::new(server, |server, request| {
            server.oneshot(request.map(Body::from))
        })
    }

    /// Returns a handler that forwards its request, as a proxy does.
    fn handler(self) -> Handler {
        Handler::new(service_fn(move |request: Request<Body>| {
            let sent = (self.send)(request.map(|_| String::new()));
            sent.map(|()| Ok(Response::default()))
        }))
    }
}

impl From<Client> for Way {
    fn from(client: Client) -> Self {
        Self::new(client, Client::oneshot)
    }
}

impl From<Router> for Way {
    fn from(router: Router) -> Self {
        Self::new(router, Router::oneshot)
    }
}

impl From<TonicChannel> for Way {
    fn from(channel: TonicChannel) -> Self {
        let way = Self::new(channel, |channel, request| {
            channel.oneshot(request.map(tonic::body::Body::new))
        });
        way.grpc()
    }
}

impl From<ClientWithMiddleware> for Way {
    fn from(chain: ClientWithMiddleware) -> Self {
        Self::new(chain, |chain, request| async move {
            chain.execute(request.try_into().unwrap()).await
        })
    }
}

type Handler = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

fn to_handler<S>(server: S) -> Handler
where
    S: tower::Service<Request<Body>, Error = Infallible, Future: Send>,
    S: Clone + Send + Sync + 'static,
{
    Handler::new(server.map_response(|_| Response::default()))
}

/// The origin of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Caller {
    /// The program itself creates the request, without a key.
    Program,
    /// The request has come through a server's stack.
    RemoteWithoutKey,
    RemoteWithKey,
    /// The request has come with a key through axum, without a server's stack.
    RemoteOfBareAxum,
}

impl Caller {
    pub(crate) const ALL: [Self; 4] = [
        Self::Program,
        Self::RemoteWithoutKey,
        Self::RemoteWithKey,
        Self::RemoteOfBareAxum,
    ];
}

pub(crate) fn http_client(stack: StackBuilder<HttpClient>, backend: &Backend) -> Way {
    clients::client(stack, transport(backend)).into()
}

pub(crate) fn client_with_keys(backend: &Backend) -> Way {
    let stack = clients::http_stack().idempotency_keys().build().unwrap();
    boxed(stack.service(transport(backend))).into()
}

pub(crate) fn tonic_client(idempotent: IdempotentMethods, backend: &Backend) -> Way {
    let stack = Stack::tonic_client("till", idempotent).timeout(TIMEOUT);
    Way::from(stack.build().unwrap().boxed(backend.clone()))
}

pub(crate) fn tonic_client_with_keys(backend: &Backend) -> Way {
    let stack = Stack::tonic_client("till", reads()).keyed_writes([WRITE_PATH]);
    Way::from(stack.build().unwrap().boxed(backend.clone()))
}

/// Returns a plain stack around a service whose requests are not HTTP.
pub(crate) fn plain_service(stack: StackBuilder<PlainClient>, backend: &Backend) -> Way {
    let backend = backend.clone();
    let service = service_fn(move |call| backend.run(call));
    Way::new(stack.build().unwrap().boxed(service), |service, request| {
        service.oneshot(Call::of(&request))
    })
}

/// Selects the errors that `run_if` retries.
pub(crate) type Predicate = fn(&io::Error) -> bool;

pub(crate) fn is_refusal(error: &io::Error) -> bool {
    error.kind() == ErrorKind::ConnectionRefused
}

/// Returns `run` of a `FunctionStack`, or its `run_if` if there is a predicate.
pub(crate) fn function_stack(
    stack: StackBuilder<PlainClient>,
    predicate: Option<Predicate>,
    backend: &Backend,
) -> Way {
    let stack = FunctionStack::from(stack.build().unwrap());
    let state = (stack, predicate, backend.clone());
    Way::new(state, |(stack, predicate, backend), request| async move {
        let attempt = || backend.run(Call::of(&request));
        match predicate {
            Some(predicate) => stack.run_if(predicate, attempt).await,
            None => stack.run(attempt).await,
        }
    })
}

/// Returns `run` of a `StackLayer`, or its `run_if` if there is a predicate.
pub(crate) fn stack_layer(
    stack: StackBuilder<PlainClient>,
    predicate: Option<Predicate>,
    backend: &Backend,
) -> Way {
    let state = (stack.build().unwrap(), predicate, backend.clone());
    Way::new(state, |(stack, predicate, backend), request| async move {
        let attempt = || backend.run(Call::of(&request));
        match predicate {
            Some(predicate) => stack.run_if(predicate, attempt).await,
            None => stack.run(attempt).await,
        }
    })
}

/// Returns `send_with` to `backend` on a local port. It needs real time.
pub(crate) async fn send_with(stack: ClientStack, backend: &Backend) -> Way {
    let state = (reqwest_client(), stack, backend.listen().await);
    Way::new(state, |(client, stack, address), request| async move {
        let request = reqwest::RequestBuilder::from_parts(client, at(address, request));
        request.send_with(&stack).await
    })
}

pub(crate) type HttpRetry = RetryLayer<ByStatus, SafeMethods, RequestContext>;

pub(crate) fn http_retry() -> HttpRetry {
    RetryLayer::http("till", 3).unwrap()
}

/// Returns a server with `retry` around its handler. The handler does the work of `backend`.
pub(crate) fn retried_route(retry: HttpRetry, backend: &Backend) -> Router {
    let backend = backend.clone();
    let handler = async move |request: Request<Body>| match backend.oneshot(request).await {
        Ok(response) => response,
        Err(error) if is_refusal(&error) => {
            let has_not_run = axum::Extension(mainstay::Executed::No);
            (StatusCode::SERVICE_UNAVAILABLE, has_not_run).into_response()
        }
        Err(_) => StatusCode::BAD_GATEWAY.into_response(),
    };
    let timeout = TimeoutLayer::http("till", TIMEOUT).unwrap();
    let layers = route((ReplayBodyLayer::new(), retry, timeout));
    Router::new().fallback(handler).layer(layers)
}

pub(crate) fn inside_idempotency_layer(router: Router) -> Router {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let layer = IdempotencyLayer::http("keys", IdempotencyConfig::at_most_once(), store);
    router.layer(route(layer.unwrap().single_tenant()))
}

/// Puts a new layer around a client.
pub(crate) type Wrap = fn(Client) -> Client;

/// Creates the five single layers with one of their constructors. Each is named by its kind.
macro_rules! single_layers {
    ($constructor:ident $(, $reads:expr)?) => {
        [
            ("retry", |inner| {
                let retry = RetryLayer::$constructor("till", 3).unwrap();
                boxed(retry$(.replay($reads))?.layer(inner))
            }),
            ("hedge", |inner| {
                let hedge = HedgeLayer::$constructor("till", eager_hedge()).unwrap();
                boxed(hedge$(.replay($reads))?.layer(inner))
            }),
            ("breaker", |inner| {
                let breaker = BreakerLayer::$constructor("till", BreakerConfig::default());
                boxed(breaker.unwrap().layer(inner))
            }),
            ("bulkhead", |inner| {
                let bulkhead = BulkheadLayer::$constructor("till", BulkheadConfig::default());
                boxed(bulkhead.unwrap().layer(inner))
            }),
            ("timeout", |inner| {
                let timeout = TimeoutLayer::$constructor("till", TIMEOUT);
                boxed(timeout.unwrap().layer(inner))
            }),
        ]
    };
}

pub(crate) type SingleLayers = [(&'static str, Wrap); 5];

pub(crate) const FROM_HTTP: SingleLayers = single_layers!(http);
pub(crate) const FROM_GRPC: SingleLayers = single_layers!(grpc, reads());
pub(crate) const FROM_NEW: SingleLayers = single_layers!(new);
