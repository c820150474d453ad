use mainstay::stack::{FunctionStack, Stack};
use octocrab::Error;
use std::time::Duration;

pub fn stack() -> Result<FunctionStack, mainstay::ConfigError> {
    let stack = Stack::plain_client("github")
        .timeout(Duration::from_secs(30))
        .without_retry()
        .without_bulkhead();
    Ok(stack.build()?.into())
}

pub fn is_down(error: &Error) -> bool {
    match error {
        Error::GitHub { source, .. } => source.status_code.is_server_error(),
        Error::Service { .. } | Error::Hyper { .. } => true,
        _ => false,
    }
}
