use jsonrpsee_core::{client::ClientT, http_helpers::HttpError::Stream};
use jsonrpsee_http_client::transport::Error::Http;
use jsonrpsee_http_client::{HttpBody, HttpClient, HttpRequest};
use jsonrpsee_server::{RpcModule, Server};
use mainstay::http::{CollectBodyLayer, ReplayBody};
use mainstay::stack::Stack;
use std::convert::Infallible;
use tower::{BoxError, ServiceBuilder};

pub async fn serve(address: &str, methods: RpcModule<()>) -> Result<(), BoxError> {
    let stack = Stack::server("rpc").around_handler(CollectBodyLayer::new("rpc"));
    let layers = ServiceBuilder::new()
        .map_err(|never: Infallible| -> BoxError { match never {} })
        .layer(stack.build()?);
    let server = Server::builder().set_http_middleware(layers);
    server.build(address).await?.start(methods).stopped().await;
    Ok(())
}

pub fn client(url: &str) -> Result<impl ClientT + use<>, BoxError> {
    let layers = ServiceBuilder::new()
        .map_err(|error: BoxError| Http(Stream(error)))
        .layer(Stack::client("rpc").replay_bodies().own_error().build()?)
        .map_err(|error| match error {
            Http(Stream(cause)) => cause, // the stack can then detect a refused connection
            other => BoxError::from(other),
        })
        .map_request(|request: HttpRequest<ReplayBody<HttpBody>>| request.map(HttpBody::new));
    let client = HttpClient::builder().set_http_middleware(layers);
    Ok(client.build(url)?)
}
