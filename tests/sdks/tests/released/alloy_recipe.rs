use alloy::rpc::client::RpcClient;
use alloy::transports::http::Http;
use alloy::transports::{TransportError, TransportErrorKind, TransportFut};
use mainstay::{ConfigError, Error, stack::Stack};
use tower::ServiceExt;

pub fn node(transport: Http<reqwest::Client>) -> Result<RpcClient, ConfigError> {
    let service = Stack::plain_client("node").build()?.service(transport);
    let service = service.map_err(|error: Error<TransportError>| match error {
        Error::Inner(error) => error,
        rejected => TransportErrorKind::custom(rejected),
    });
    let service = service.map_future(|call| -> TransportFut<'static> { Box::pin(call) });
    Ok(RpcClient::new(service, false))
}
