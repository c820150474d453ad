//! `oneshot` over `BoxError` in a spawned block: rustc loses the `'static` bound of the box.

use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use tower::{BoxError, Layer, ServiceExt};

fn spawned_oneshot() {
    let timeout = TimeoutLayer::new("db", TimeoutConfig::default()).unwrap();
    let inner = tower::service_fn(|_: u32| async { Ok::<_, BoxError>(()) });
    let service = timeout.layer(inner);
    tokio::spawn(async move { service.oneshot(7).await });
}

fn main() {}
