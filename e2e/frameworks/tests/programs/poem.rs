//! Single layers around poem's router.

use std::sync::Arc;
use std::time::Duration;

use mainstay::timeout::TimeoutLayer;
use mainstay_frameworks::poem::protect;
use poem::middleware::TowerLayerCompatExt;
use poem::{Endpoint, EndpointExt, Request, Route, endpoint::make, http::StatusCode};
use tokio::{task::JoinSet, time::sleep};
use tower::{BoxError, util::MapErrLayer};

fn routes() -> Route {
    let failing =
        |status| make(move |_| async move { Err::<(), _>(poem::Error::from_status(status)) });
    Route::new()
        .at("/ok", make(|_| async { "in stock" }))
        .at("/slow", make(|_| std::future::pending::<()>()))
        .at("/private", failing(StatusCode::UNAUTHORIZED))
        .at("/broken", failing(StatusCode::INTERNAL_SERVER_ERROR))
}

async fn get(app: &impl Endpoint, path: &str) -> u16 {
    let request = Request::builder().uri_str(path).finish();
    app.get_response(request).await.status().as_u16()
}

#[tokio::test(start_paused = true)]
async fn slow_requests_get_504_and_excess_ones_503() {
    let app = Arc::new(protect(routes()).unwrap());
    let mut calls = JoinSet::new();
    for _ in 0..65 {
        let app = Arc::clone(&app);
        calls.spawn(async move { get(&app, "/slow").await });
    }
    let statuses = calls.join_all().await;
    assert_eq!(statuses[0], 503);
    assert_eq!(statuses[1..], [504; 64]);
}

#[tokio::test(start_paused = true)]
async fn client_errors_leave_the_circuit_closed() {
    let app = protect(routes()).unwrap();
    for _ in 0..100 {
        assert_eq!(get(&app, "/missing").await, 404);
        assert_eq!(get(&app, "/private").await, 401);
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn server_errors_open_the_circuit_for_a_time() {
    let app = protect(routes()).unwrap();
    let mut statuses = Vec::new();
    for _ in 0..100 {
        statuses.push(get(&app, "/broken").await);
        sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(statuses[0], 500);
    assert!(statuses.contains(&503), "{statuses:?}");
    sleep(Duration::from_secs(60)).await;
    assert_eq!(get(&app, "/ok").await, 200);
}

/// The compiler's note for `StackError` gives this advice.
#[tokio::test(start_paused = true)]
async fn boxed_error_keeps_its_status_unlike_error_layer() {
    let timeout = TimeoutLayer::new("stock", Duration::from_secs(2)).unwrap();
    let boxed = routes().with((timeout.clone(), MapErrLayer::new(BoxError::from)).compat());
    let wrapped = routes().with((timeout, mainstay::error::layer()).compat());
    for (path, status) in [("/missing", 404), ("/private", 401)] {
        assert_eq!(get(&boxed, path).await, status);
        assert_eq!(get(&wrapped, path).await, 500);
    }
}
