//! Records that have the prefix which axum's `nest` hid from the layer.

use axum::extract::Request;
use axum::routing::post;
use axum::{Extension, Router, body::Body};
use http::{Response, StatusCode};
use mainstay::http::{RecordResponse, route};
use mainstay::idempotency::{
    Execution, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig, Store as _,
    Stored,
};
use serde_json::{Map, Value};
use tower::ServiceExt as _;

/// Returns an app whose handler stores `sample`, after it has checked that it would write the same.
fn app(sample: Stored) -> Router {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let keys = IdempotencyLayer::http("shop", IdempotencyConfig::at_most_once(), store.clone());
    let pay = async move |Extension(execution): Extension<Execution>| {
        let response = Response::builder().status(201).body(Body::from("paid"));
        let (_, record) = RecordResponse::default().record(response.unwrap()).await;
        assert_eq!(record, sample);
        store.finish(execution.claim(), sample).await.unwrap();
        StatusCode::ACCEPTED
    };
    let keys = route(keys.unwrap().single_tenant());
    let routes = Router::new().route("/pay", post(pay).layer(keys));
    routes.clone().nest("/orgs/{id}", routes)
}

#[tokio::test(start_paused = true)]
async fn records_with_a_prefix_replay_only_under_it() {
    let samples = include_str!("samples/records-0.2.0.json");
    for (path, sample) in serde_json::from_str::<Map<String, Value>>(samples).unwrap() {
        let app = app(Stored::Record(crate::bytes(&sample).into()));
        for (path, status) in [(&*path, 202), (&*path, 201), ("/orgs/2/pay", 422)] {
            let request = Request::post(path).header("idempotency-key", "7");
            let response = app.clone().oneshot(request.body(Body::empty()).unwrap());
            assert_eq!(response.await.unwrap().status(), status, "{path}");
        }
    }
}
