//! During a shutdown, responses end their HTTP/1 connections.
//!
//! A notice applies to the whole process, so one test has all cases.

use std::future::ready;

use axum::Router;
use axum::body::Body;
use axum::routing::any;
use http::{Method, Request, StatusCode, Version};
use mainstay::http::route;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::{Registry, Stack};
use test_support::SECOND;
use tokio::time::sleep;
use tower::ServiceExt as _;
use tower::layer::util::Identity;

fn routes() -> Router {
    let upgrade = (StatusCode::SWITCHING_PROTOCOLS, [("connection", "upgrade")]);
    Router::new()
        .route("/", any(()))
        .route("/slow", any(|| sleep(2 * SECOND)))
        .route("/socket", any(upgrade))
}

fn listed(registry: &Registry) -> Router {
    routes().layer(Stack::server("api").registry(registry).build().unwrap())
}

async fn is_closed(app: &Router, request: http::request::Builder) -> bool {
    let response = app.clone().oneshot(request.body(Body::empty()).unwrap());
    let response = response.await.unwrap();
    (response.headers().get("connection")).is_some_and(|value| value == "close")
}

#[tokio::test(start_paused = true)]
async fn responses_close_connections_only_during_a_shutdown() {
    for has_registry in [true, false] {
        let (own, other) = (Registry::new(), Registry::new());
        let unlisted = routes().layer(Stack::server("api").build().unwrap());
        let single = routes().layer(route(Identity::new()));
        let apps = [listed(&own), unlisted, single, listed(&other)];
        let closing = async || {
            let each = apps.iter().map(|app| is_closed(app, Request::post("/")));
            futures::future::join_all(each).await
        };
        let mut shutdown = Shutdown::on(sleep(SECOND), ShutdownConfig::default()).unwrap();
        if has_registry {
            shutdown = shutdown.registry(&own);
        }
        let shutdown = tokio::spawn(shutdown.readiness("balancer", ready(())).run());
        assert_eq!(closing().await, [false; 4]);

        let app = &apps[0];
        assert!(is_closed(app, Request::post("/slow")).await, "in flight");
        assert_eq!(closing().await, [true, true, true, !has_registry]);
        assert!(is_closed(app, Request::head("/").version(Version::HTTP_10)).await);
        assert!(!is_closed(app, Request::post("/").version(Version::HTTP_2)).await);
        assert!(!is_closed(app, Request::get("/socket")).await);
        assert!(!is_closed(app, Request::get("/").method(Method::CONNECT)).await);

        shutdown.await.unwrap().unwrap();
        assert_eq!(closing().await, [false; 4]);
    }
}
