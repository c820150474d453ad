//! The bulkhead holds its permits until the trailers.

use http::Response;
use http_body_util::BodyExt;
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use test_support::{Body, Broken, Item};
use tower::{Layer, ServiceExt};

use super::fixtures::{Upstream, message, reply, request, status, streaming};

/// Returns the number of permits in use: after the response headers, after each frame, and after
/// the body was dropped.
async fn permits_in_use(response: Response<Body>) -> Vec<u32> {
    let layer = BulkheadLayer::grpc("stock", BulkheadConfig::default()).unwrap();
    let service = layer.layer(Upstream::of([response]));
    let response = service.oneshot(request("/shop.Stock/Count")).await.unwrap();
    let mut permits_in_use = vec![layer.handle().in_flight()];
    let mut body = response.into_body();
    while let Some(frame) = body.frame().await {
        permits_in_use.push(layer.handle().in_flight());
        if frame.is_err() {
            break;
        }
    }
    drop(body);
    permits_in_use.push(layer.handle().in_flight());
    permits_in_use
}

#[tokio::test(start_paused = true)]
async fn permit_is_held_until_the_trailers() {
    assert_eq!(permits_in_use(reply("0")).await, [1, 1, 0, 0]);
    assert_eq!(permits_in_use(reply("14")).await, [1, 1, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn status_in_headers_releases_permit() {
    assert_eq!(permits_in_use(status("14")).await, [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn end_error_or_drop_of_body_releases_permit() {
    let broken: Item = Err(Broken);
    assert_eq!(
        permits_in_use(streaming([message(), broken])).await,
        [1, 1, 0, 0]
    );
    assert_eq!(permits_in_use(streaming([message()])).await, [1, 1, 0]);

    let layer = BulkheadLayer::grpc("stock", BulkheadConfig::default()).unwrap();
    let service = layer.layer(Upstream::of([reply("0")]));
    let response = service.oneshot(request("/shop.Stock/Count")).await.unwrap();
    assert_eq!(layer.handle().in_flight(), 1);
    drop(response);
    assert_eq!(layer.handle().in_flight(), 0);
}
