//! Tests of the timeout's public API.

mod deadlines;
mod limits;
mod metrics;
mod outcomes;

use std::convert::Infallible;
use std::time::Duration;

use mainstay::test_util::{Failed, Probe, Stepper, Token, Watch};
use mainstay::timeout::{Timeout, TimeoutConfig, TimeoutHandle, TimeoutLayer};
use mainstay::{Error, error};
use tower::{Layer, Service, ServiceExt, service_fn};

type OverProbe = Timeout<error::ErrorService<Probe>>;
type CallResult = Result<Token, Error<Failed>>;

fn layer(limit: Duration) -> TimeoutLayer {
    TimeoutLayer::new("db", TimeoutConfig::default().limit(limit)).expect("the limit is valid")
}

fn over_probe(limit: Duration) -> (OverProbe, Watch, TimeoutHandle) {
    let probe = Probe::new();
    let watch = probe.watch();
    let layer = layer(limit);
    let handle = layer.handle();
    (layer.layer(error::layer().layer(probe)), watch, handle)
}

/// Makes a call. Panics if it hangs.
async fn call(service: &mut OverProbe, watch: &Watch) -> CallResult {
    let call = async { service.ready().await?.call(watch.request()).await };
    Stepper::new(call).finish().await
}

fn hanging<Req: 'static>()
-> impl Service<Req, Response = (), Error = Error<Infallible>, Future: Send> + Clone {
    service_fn(|_: Req| std::future::pending())
}
