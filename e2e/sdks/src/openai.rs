use async_openai::types::chat::{CreateChatCompletionRequest, CreateChatCompletionResponse};
use async_openai::{Client, config::OpenAIConfig, error::OpenAIError};
use mainstay::stack::{CallError, FunctionStack, Stack};
use std::time::Duration;

pub fn stack() -> Result<FunctionStack, mainstay::ConfigError> {
    let stack = Stack::plain_client("openai")
        .timeout(Duration::from_secs(600))
        .without_retry()
        .without_bulkhead();
    Ok(stack.build()?.into())
}

pub fn is_down(error: &OpenAIError) -> bool {
    match error {
        OpenAIError::ApiError(response) => response.status_code.is_server_error(),
        OpenAIError::Reqwest(_) => true,
        _ => false,
    }
}

pub async fn chat(
    stack: &FunctionStack,
    client: &Client<OpenAIConfig>,
    request: CreateChatCompletionRequest,
) -> Result<CreateChatCompletionResponse, CallError<OpenAIError>> {
    let chat = client.chat();
    stack.run_if(is_down, || chat.create(request.clone())).await
}
