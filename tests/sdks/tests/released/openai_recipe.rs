use async_openai::middleware::ReqwestService;
use async_openai::{Client, config::OpenAIConfig, error::OpenAIError};
use mainstay::{ConfigError, Error, http::ByStatus, stack::Stack};
use std::time::Duration;
use tower::ServiceExt;

pub fn openai(
    config: OpenAIConfig,
    client: reqwest::Client,
) -> Result<Client<OpenAIConfig>, ConfigError> {
    let stack = Stack::plain_client("openai")
        .timeout(Duration::from_secs(600))
        .classify(ByStatus); // reads 429, 503 and `Retry-After`
    let service = stack.build()?.service(ReqwestService::new(client));
    let service = service.map_err(|error: Error<OpenAIError>| match error {
        Error::Inner(error) => error,
        rejected => OpenAIError::Boxed(rejected.into()),
    });
    Ok(Client::with_config(config).with_http_service(service))
}
