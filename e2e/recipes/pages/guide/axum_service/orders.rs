//! The chapter's routes, with a catalog on a real socket.

use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use axum::{Router, body::Body};
use http::{HeaderMap, StatusCode};
use mainstay::idempotency::MemoryStore;
use mainstay::stack::ClientStack;
use tokio::sync::watch;
use tower_http::cors::CorsLayer;

use super::{App, catalog_stack, main, protect, routes};
use crate::guide::{PRINTED, shut_down};
use crate::handlers::{send, status_and_text};
use crate::ms;
use crate::short::{serve_locally, skip};

#[derive(Clone, Copy, PartialEq)]
enum Catalog {
    /// Responds with the request's `traceparent`.
    Works,
    Fails,
    Hangs,
}

struct Shop {
    router: Router,
    stack: ClientStack,
    catalog: watch::Sender<Catalog>,
}

impl Shop {
    async fn new(state: Catalog) -> Self {
        let (catalog, state) = watch::channel(state);
        let respond = async move |headers: HeaderMap| {
            let mut state = state.clone();
            let state = *state.wait_for(|it| *it != Catalog::Hangs).await.unwrap();
            match state {
                Catalog::Works => format!("{:?}", headers["traceparent"].to_str()).into_response(),
                _ => StatusCode::BAD_GATEWAY.into_response(),
            }
        };
        let stack = catalog_stack().unwrap();
        let app = App {
            http: reqwest::Client::builder().no_proxy().build().unwrap(),
            catalog: stack.clone(),
            catalog_url: serve_locally(Router::new().fallback(respond)).await,
        };
        let routes = routes(app, MemoryStore::default()).unwrap();
        Self {
            router: protect(routes, CorsLayer::new()).unwrap(),
            stack,
            catalog,
        }
    }

    async fn send(&self, request: http::request::Builder, body: impl Into<Body>) -> Response {
        let request = request.header("authorization", "Bearer acme-token");
        send(&self.router, request.body(body.into()).unwrap()).await
    }

    /// Always sends the same key. Returns the status, and whether it was a replay.
    async fn order(&self) -> (u16, bool) {
        let response = self.send(keyed(), "tea").await;
        let is_replay = response.headers().contains_key("idempotency-replayed");
        (response.status().as_u16(), is_replay)
    }

    async fn products(&self) -> (u16, String) {
        status_and_text(self.send(Request::get("/products"), ()).await).await
    }

    async fn wait_for_a_hung_call(&self) {
        // The catalog's router has one receiver, and each request clones it.
        let idle = self.catalog.receiver_count();
        while self.catalog.receiver_count() == idle {
            tokio::time::sleep(ms(1)).await;
        }
    }
}

fn keyed() -> http::request::Builder {
    Request::post("/orders").header("idempotency-key", "order-7")
}

fn orders() -> usize {
    PRINTED.with_borrow(Vec::len)
}

#[tokio::test]
async fn order_runs_once_and_its_replay_needs_a_token() {
    // The page's `main` needs a port and a signal.
    _ = main;
    let shop = Shop::new(Catalog::Works).await;
    assert_eq!(shop.order().await, (200, false));
    assert_eq!(shop.order().await, (200, true));
    let without_token = keyed().body(Body::from("tea")).unwrap();
    assert_eq!(send(&shop.router, without_token).await.status(), 401);
    assert_eq!(orders(), 1);
}

#[tokio::test]
async fn order_without_a_key_or_above_one_mib_is_rejected() {
    let shop = Shop::new(Catalog::Works).await;
    let without_key = shop.send(Request::post("/orders"), "tea").await;
    assert_eq!(without_key.status(), 400);
    let too_large = shop.send(keyed(), "t".repeat((1 << 20) + 1)).await;
    assert_eq!(too_large.status(), 413);
    assert_eq!(orders(), 0);
    assert_eq!(shop.send(keyed(), "t".repeat(1 << 20)).await.status(), 200);
}

#[tokio::test]
async fn retry_completes_an_order_after_the_catalog_has_failed() {
    let shop = Shop::new(Catalog::Fails).await;
    assert_eq!(shop.order().await, (500, false));

    let circuit = shop.stack.handle().breaker().unwrap().clone();
    circuit.force_open();
    assert_eq!(shop.order().await, (503, false));

    circuit.reset();
    shop.catalog.send_replace(Catalog::Works);
    assert_eq!(shop.order().await, (200, false));
    assert_eq!(orders(), 1);
}

#[tokio::test]
async fn hung_catalog_gives_a_504_in_the_own_format() {
    let shop = Shop::new(Catalog::Hangs).await;
    let hang = async {
        shop.wait_for_a_hung_call().await;
        skip(ms(3001)).await;
    };
    let ((status, body), ()) = tokio::join!(shop.products(), hang);
    assert_eq!(status, 504);
    assert!(body.starts_with(r#"{"error":"#), "{body}");
}

#[tokio::test]
async fn order_completes_although_its_client_has_left() {
    let shop = Shop::new(Catalog::Hangs).await;
    tokio::select! {
        _ = shop.order() => panic!("the catalog hangs"),
        () = shop.wait_for_a_hung_call() => {}
    }
    shop.catalog.send_replace(Catalog::Works);
    shut_down().await;
    assert_eq!((orders(), shop.order().await), (1, (200, true)));
}

#[tokio::test]
async fn catalog_gets_the_trace_id_of_the_request() {
    let id = "4bf92f3577b34da6a3ce929d0e0e4736";
    let traceparent = format!("00-{id}-00f067aa0ba902b7-01");
    let request = Request::get("/products").header("traceparent", traceparent);
    let shop = Shop::new(Catalog::Works).await;
    let (_, received) = status_and_text(shop.send(request, ()).await).await;
    assert!(received.contains(id), "{received}");
}
