//! With the error layer, but without an outermost layer that turns rejections into responses,
//! `Router::layer` requires the error type of its handlers: `Infallible`.

use axum::Router;
use mainstay::error;
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use tower::ServiceBuilder;

fn main() {
    let timeout = TimeoutLayer::new("api", TimeoutConfig::default()).unwrap();

    let _: Router = Router::new().layer(ServiceBuilder::new().layer(timeout).layer(error::layer()));
}
