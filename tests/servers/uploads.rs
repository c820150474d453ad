//! An adaptive limit beside uploads that stall.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::routing::any;
use futures::future::join_all;
use mainstay::Rng;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::stack::Stack;
use test_support::{MS, SECOND, few_of};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::{bulkhead, request, send};

fn upload(takes: Duration) -> axum::extract::Request {
    let body = futures::stream::once(async move {
        sleep(takes).await;
        std::io::Result::Ok(Bytes::new())
    });
    let request = http::Request::post("/");
    request.body(Body::from_stream(body)).unwrap()
}

#[tokio::test(start_paused = true)]
async fn stalled_uploads_do_not_lower_the_limit_of_an_idle_server() {
    for (stalled_share, start) in few_of([(0.6, 1_000), (0.97, 1_000), (0.8, 0)]) {
        let adaptive = BulkheadConfig::default().adaptive(true);
        let stack = Stack::server("api").bulkhead(adaptive).build().unwrap();
        let handle = bulkhead(stack.handle());
        let handler = any(async |_: Bytes| sleep(10 * MS).await);
        let app = Router::new().route("/", handler).layer(stack);
        let (rng, mut quick) = (Rng::seeded(3), Vec::new());
        for tick in 0..5_000 {
            if rng.duration(Duration::ZERO..=SECOND).as_secs_f64() > stalled_share {
                quick.push(send(&app, request("/", &[])));
            } else if tick >= start {
                send(&app, upload(60 * SECOND));
            }
            sleep(40 * MS).await;
        }
        assert_eq!(handle.limit(), 1_000, "{stalled_share}");
        for status in join_all(quick).await {
            assert_eq!(status.unwrap(), 200, "{stalled_share}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn uploads_that_wait_for_the_server_lower_its_limit() {
    let adaptive = BulkheadConfig::default().adaptive(true);
    let stack = Stack::server("api").bulkhead(adaptive).timeout(SECOND);
    let stack = stack.build().unwrap();
    let (handle, workers) = (bulkhead(stack.handle()), Arc::new(Semaphore::new(99)));
    let pool = Arc::clone(&workers);
    let handler = any(async move |_: Bytes| drop(pool.acquire().await));
    let app = Router::new().route("/", handler).layer(stack);
    for tick in 0..2_000 {
        if tick == 500 {
            workers.forget_permits(99);
        }
        send(&app, upload(MS));
        sleep(10 * MS).await;
    }
    assert!(handle.limit() < 20, "{}", handle.limit());
}
