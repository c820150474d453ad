//! Boxed clients. The tests share these few types, because each stack takes long to compile.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Extensions, Request, Response};
use mainstay::grpc::IdempotentMethods;
use mainstay::hedge::HedgeConfig;
use mainstay::stack::{
    CallError, ClientStack, HttpClient, PlainClient, Registry, SendWith as _, Stack, StackBuilder,
};
use mainstay::{Error, Ratio};
use reqwest::ResponseBuilderExt as _;
use reqwest_middleware::{ClientBuilder, Middleware, Next};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer as _, Service, ServiceExt as _};

use crate::backend::{Backend, READ_PATH};

/// The limit of an attempt. It is longer than a slow step.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(200);

pub(crate) type Transport = BoxCloneSyncService<Request<String>, Response<Body>, io::Error>;
pub(crate) type Client = BoxCloneSyncService<Request<String>, Response<Body>, Error<io::Error>>;
pub(crate) type ChainResult = reqwest_middleware::Result<reqwest::Response>;

pub(crate) fn boxed<S, B>(service: S) -> Client
where
    S: Service<Request<String>, Response = Response<B>, Error = Error<io::Error>, Future: Send>,
    S: Clone + Send + Sync + 'static,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    Client::new(service.map_response(|response| response.map(Body::new)))
}

pub(crate) fn transport(backend: &Backend) -> Transport {
    Transport::new(backend.clone())
}

/// Returns a client without any policy, for single layers to wrap.
pub(crate) fn bare(backend: &Backend) -> Client {
    boxed(mainstay::error::layer().layer(transport(backend)))
}

pub(crate) fn http_stack() -> StackBuilder<HttpClient> {
    Stack::client("till").timeout(TIMEOUT)
}

pub(crate) fn plain_stack() -> StackBuilder<PlainClient> {
    Stack::plain_client("till").timeout(TIMEOUT)
}

pub(crate) fn plain_stack_with_file(file: &str) -> StackBuilder<PlainClient> {
    let registry = Registry::new();
    registry.load_text("file", Ok(file.as_bytes()));
    plain_stack().registry(&registry)
}

pub(crate) fn client(stack: StackBuilder<HttpClient>, transport: Transport) -> Client {
    boxed(stack.build().unwrap().service(transport))
}

pub(crate) fn hedged_client(stack: StackBuilder<HttpClient>, transport: Transport) -> Client {
    let stack = stack.hedge(eager_hedge()).build();
    boxed(stack.unwrap().service(transport))
}

/// Returns settings that hedge after a few calls. The defaults need a hundred.
pub(crate) fn eager_hedge() -> HedgeConfig {
    HedgeConfig::from(Ratio::percent(50).unwrap()).min_calls(2)
}

pub(crate) fn reads() -> IdempotentMethods {
    IdempotentMethods::new([READ_PATH]).unwrap()
}

/// Returns the status of the response, or `None` after an error.
pub(crate) async fn status_of(client: &Client, request: Request<String>) -> Option<u16> {
    let response = client.clone().oneshot(request).await.ok()?;
    Some(response.status().as_u16())
}

pub(crate) fn for_reqwest(stack: StackBuilder<HttpClient>) -> ClientStack {
    stack.build().unwrap().into()
}

pub(crate) fn reqwest_client() -> reqwest::Client {
    reqwest::Client::builder().no_proxy().build().unwrap()
}

pub(crate) fn chain() -> ClientBuilder {
    ClientBuilder::new(reqwest_client())
}

/// Converts `request` with its extensions, and directs it to `address`.
pub(crate) fn at(address: SocketAddr, mut request: Request<String>) -> reqwest::Request {
    let url = format!("http://{address}{}", request.uri().path());
    *request.uri_mut() = url.parse().unwrap();
    request.try_into().unwrap()
}

/// Sends `request` with a new client.
pub(crate) async fn send_with(
    stack: &ClientStack,
    request: reqwest::Request,
) -> Result<reqwest::Response, CallError<reqwest::Error>> {
    let request = reqwest::RequestBuilder::from_parts(reqwest_client(), request);
    request.send_with(stack).await
}

/// Gives a closure the signature of a middleware.
pub(crate) fn middleware<F>(handle: F) -> F
where
    F: for<'a> Fn(reqwest::Request, &'a mut Extensions, Next<'a>) -> BoxFuture<'a, ChainResult>,
{
    handle
}

/// Returns the end of a chain, which calls `backend` in place of the network.
pub(crate) fn without_network(backend: &Backend) -> impl Middleware + use<> {
    let backend = backend.clone();
    middleware(move |request, _, _| {
        let with_url = Response::builder().url(request.url().clone());
        let request = Request::<reqwest::Body>::try_from(request).unwrap();
        let (parts, body) = request.into_parts();
        let response = backend.clone().call(Request::from_parts(parts, ()));
        Box::pin(async move {
            let mut response = response
                .await
                .map_err(reqwest_middleware::Error::middleware)?;
            // As reqwest does, hold the body and set the URL. Otherwise the stack sees a redirect.
            drop(body);
            *response.extensions_mut() = with_url.extensions_ref().unwrap().clone();
            Ok(response.map(|_| "").into())
        })
    })
}
