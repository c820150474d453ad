//! The gateway of `docs/caching.md`.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use http::HeaderMap;
use http_body_util::BodyExt as _;
use mainstay::cache::CacheStatus;
use tokio::net::TcpListener;

include_page::include_page!("docs/caching.md", "### Gateways");

#[tokio::test]
async fn each_tenant_gets_its_own_page_over_both_versions() {
    let page = async |headers: HeaderMap| {
        let text = |name| headers.get(name).map_or("", |it| it.to_str().unwrap());
        assert_eq!(text("cookie"), "a=1; b=2");
        let page = format!("{} {}", text("x-forwarded-host"), text("x-tenant"));
        let control = ("cache-control", "public, max-age=3600");
        ([control, ("connection", "close")], page)
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let gateway = gateway(listener.local_addr().unwrap().to_string()).unwrap();
    tokio::spawn(axum::serve(listener, Router::new().fallback(page)).into_future());

    for (version, status) in [
        (Version::HTTP_2, CacheStatus::Miss),
        (Version::HTTP_11, CacheStatus::Hit),
        (Version::HTTP_2, CacheStatus::Hit),
    ] {
        for (host, tenant) in [("a.test", "ann"), ("b.test", "ann"), ("a.test", "bob")] {
            let request = match version {
                Version::HTTP_2 => Request::get(format!("https://{host}/page")),
                _ => Request::get("/page").header("host", host),
            };
            let request = request.version(version).header("x-tenant", tenant);
            let request = request.header("cookie", "a=1").header("cookie", "b=2");
            let request = request.header("x-forwarded-host", "claimed.test");
            let call = gateway
                .clone()
                .oneshot(request.body(Body::empty()).unwrap());
            let response = call.await.unwrap();
            assert_eq!(response.extensions().get(), Some(&status));
            assert!(!response.headers().contains_key("connection"));
            let page = response.into_body().collect().await.unwrap().to_bytes();
            assert_eq!(page, format!("{host} {tenant}"));
        }
    }
}

#[tokio::test]
async fn failing_post_with_a_key_is_sent_once() {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    let fail = async || {
        RUNS.fetch_add(1, SeqCst);
        StatusCode::INTERNAL_SERVER_ERROR
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let gateway = gateway(listener.local_addr().unwrap().to_string()).unwrap();
    tokio::spawn(axum::serve(listener, Router::new().fallback(fail)).into_future());

    let request = Request::post("/orders").header("idempotency-key", "order-7");
    let call = gateway.oneshot(request.body(Body::empty()).unwrap());
    assert_eq!(call.await.unwrap().status(), 500);
    assert_eq!(RUNS.load(SeqCst), 1);
}
