//! Every call is counted once.

use std::time::Duration;

use http::{Request, Response};
use http_body_util::BodyExt;
use mainstay::http::{CollectBodyLayer, UploadBody};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use test_support::{Body, Broken, Metrics, SECOND, data, frames, full};
use tower::{BoxError, Layer, ServiceExt, service_fn};

use super::fixtures::{paced, respond, stalling};

#[tokio::test(start_paused = true)]
async fn every_upload_is_counted_once() {
    let metrics = Metrics::of("timeout", "files");
    let layer = metrics.record(|| {
        let limit = TimeoutConfig::default().limit(SECOND);
        let layer = TimeoutLayer::http("files", limit).unwrap();
        layer.while_uploading(SECOND).unwrap()
    });
    let service = layer.layer(service_fn(|request: Request<UploadBody<Body>>| async {
        request.into_body().collect().await?;
        Ok::<_, BoxError>(Response::new(()))
    }));
    let upload = |body: Body| service.clone().oneshot(Request::new(body));

    assert!(upload(paced(5, SECOND / 2)).await.is_ok());
    assert_eq!(metrics.changes(), ["calls_total{ok} 1"]);
    assert!(upload(stalling([data("a")])).await.is_err());
    let stalled = ["calls_total{rejected} 1", "rejections_total{body_failed} 1"];
    assert_eq!(metrics.changes(), stalled);
    let cancelled = tokio::time::timeout(SECOND, upload(paced(5, SECOND / 2))).await;
    assert!(cancelled.is_err());
    assert_eq!(metrics.changes(), ["calls_total{cancelled} 1"]);
}

#[tokio::test(start_paused = true)]
async fn every_collected_response_is_counted_once() {
    let metrics = Metrics::of("collect_body", "files");
    let layer = metrics.record(|| CollectBodyLayer::new("files").cap(5));
    let ask = |make: fn() -> Body| {
        let service = service_fn(move |_: Request<()>| respond(make));
        layer.layer(service).oneshot(Request::new(()))
    };
    assert!(ask(|| full("hello")).await.is_ok());
    assert_eq!(metrics.changes(), ["calls_total{ok} 1"]);
    assert!(ask(|| frames([data("a"), Err(Broken)])).await.is_err());
    let failed = ["calls_total{rejected} 1", "rejections_total{body_failed} 1"];
    assert_eq!(metrics.changes(), failed);
    assert!(ask(|| full("hello!")).await.is_err());
    let too_large = [
        "calls_total{rejected} 1",
        "rejections_total{body_too_large} 1",
    ];
    assert_eq!(metrics.changes(), too_large);
    let cancelled = tokio::time::timeout(Duration::from_secs(1), ask(|| stalling([]))).await;
    assert!(cancelled.is_err());
    assert_eq!(metrics.changes(), ["calls_total{cancelled} 1"]);
}
