use kube::client::{Body, ClientBuilder};
use kube::{Client, Config};
use mainstay::stack::Stack;
use std::time::Duration;
use tower::{BoxError, buffer::BufferLayer};

pub fn cluster(mut config: Config) -> Result<Client, BoxError> {
    config.default_retry = false;
    let stack = Stack::client("cluster")
        .timeout(Duration::from_secs(60))
        .without_body_timeout() // a watch may be silent for minutes
        .own_error() // kube's transport fails with `BoxError`
        .copy_body(Body::try_clone);
    Ok(ClientBuilder::try_from(config)?
        .with_layer(&BufferLayer::new(1024)) // makes the transport `Clone`
        .with_layer(&stack.build()?)
        .build())
}
