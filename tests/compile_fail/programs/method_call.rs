//! A method call fails with E0599, which ignores `on_unimplemented`. rustc quotes the line that
//! declares the service, where a comment names the cause. For `call` it does not even do that.

use std::convert::Infallible;

use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use tower::{Service, ServiceBuilder, ServiceExt};

async fn ready() {
    let timeout = TimeoutLayer::new("api", TimeoutConfig::default()).unwrap();
    let mut service = ServiceBuilder::new()
        .layer(timeout)
        .service_fn(|request: u32| async move { Ok::<_, Infallible>(request) });

    let _ = service.ready().await;
}

async fn call() {
    let timeout = TimeoutLayer::new("api", TimeoutConfig::default()).unwrap();
    let mut service = ServiceBuilder::new()
        .layer(timeout)
        .service_fn(|request: u32| async move { Ok::<_, Infallible>(request) });

    let _ = service.call(1).await;
}

fn main() {}
