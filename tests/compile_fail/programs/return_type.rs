//! The workaround of `docs/troubleshooting.md` for unclear errors of method calls: write down the
//! type of the stack, here as a return type. The error then names the cause.

use std::convert::Infallible;

use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use tower::{Service, ServiceBuilder};

fn stack() -> impl Service<u32, Response = u32> {
    let timeout = TimeoutLayer::new("api", TimeoutConfig::default()).unwrap();
    ServiceBuilder::new()
        .layer(timeout)
        .service_fn(|request: u32| async move { Ok::<_, Infallible>(request) })
}

fn main() {
    let _ = stack();
}
