use kube::{Client, Config, client::ClientBuilder};
use mainstay::timeout::TimeoutLayer;
use std::time::Duration;

pub fn cluster(config: Config) -> Result<Client, tower::BoxError> {
    let timeout = TimeoutLayer::new("cluster", Duration::from_secs(120))?;
    let builder = ClientBuilder::try_from(config)?;
    Ok(builder.with_layer(&timeout).build())
}
