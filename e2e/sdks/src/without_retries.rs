use crate::sdk; // stands in for your SDK
use mainstay::{ConfigError, Error, stack::Stack};
use tower::ServiceExt;

pub fn shop(transport: sdk::Transport) -> Result<sdk::Client, ConfigError> {
    let stack = Stack::client("shop").copy_body(sdk::Body::try_clone);
    let service = stack.build()?.service(transport);
    let service = service.map_err(|error: Error<sdk::Error>| match error {
        Error::Inner(error) => error,
        Error::Rejected(it) => sdk::Error::Other(it.into()),
    });
    Ok(sdk::Client::new(service))
}
