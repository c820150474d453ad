use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::{ConfigError, Failure, Kind, Outcome, StackError};
use mainstay::{bulkhead::BulkheadLayer, timeout::TimeoutLayer};
use poem::middleware::TowerLayerCompatExt;
use poem::{Endpoint, EndpointExt, Response, Route, http::StatusCode};
use std::time::Duration;
use tower::{BoxError, buffer::BufferLayer, util::MapResultLayer};

pub fn protect(app: Route) -> Result<impl Endpoint, ConfigError> {
    let layers = (
        MapResultLayer::new(respond),
        BulkheadLayer::new("stock", 64)?,
        BreakerLayer::new("stock", BreakerConfig::default())?.classify(classify),
        TimeoutLayer::new("stock", Duration::from_secs(2))?,
        BufferLayer::new(64), // makes poem's service `Clone`, and its error a `BoxError`
    );
    // A 404 is an error in poem. As a response, it does not count as a failure.
    let app = app.catch_all_error(|error| async { error.into_response() });
    Ok(app.with(layers.compat()))
}

fn classify(result: Result<&Response, &BoxError>) -> Outcome {
    match result.map(Response::status) {
        Ok(status) if status.is_server_error() => Outcome::Failure(Failure::transient()),
        Ok(_) => Outcome::Success,
        Err(error) => mainstay::classify::of_error(error),
    }
}

// Otherwise poem responds to each rejection with a 500.
fn respond(result: Result<Response, BoxError>) -> Result<Response, BoxError> {
    result.or_else(|error| match error.rejection().map(|why| why.kind()) {
        Some(Kind::Timeout) => Ok(StatusCode::GATEWAY_TIMEOUT.into()),
        Some(_) => Ok(StatusCode::SERVICE_UNAVAILABLE.into()),
        None => Err(error),
    })
}
