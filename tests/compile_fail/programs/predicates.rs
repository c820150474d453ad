//! `retry_if` and `failure_if` without `error::layer()`, and with the wrong error type.

use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::retry::RetryLayer;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceBuilder, ServiceExt};

#[derive(Debug)]
enum DbError {
    Busy,
}

fn is_busy(error: &DbError) -> bool {
    matches!(error, DbError::Busy)
}

async fn without_the_error_layer() {
    let db = ServiceBuilder::new()
        .layer(RetryLayer::new("db", 3).unwrap().retry_if(is_busy))
        .service_fn(async |(): ()| Err::<(), _>(DbError::Busy));
    let _ = db.oneshot(()).await;
}

fn boxed_without_the_error_layer() {
    let breaker = BreakerLayer::new("db", BreakerConfig::default()).unwrap();
    let db = ServiceBuilder::new()
        .layer(breaker.failure_if(is_busy))
        .service_fn(async |(): ()| Err::<(), _>(DbError::Busy));
    let _ = BoxCloneSyncService::new(db);
}

fn service_that_fails_with_a_box() {
    let db = ServiceBuilder::new()
        .layer(RetryLayer::new("db", 3).unwrap().retry_if(is_busy))
        .service_fn(async |(): ()| Err::<(), BoxError>("busy".into()));
    let _ = BoxCloneSyncService::new(db);
}

fn main() {}
