//! Keyed handlers that outlive the span of their request.

use axum::Router;
use axum::response::{IntoResponse as _, Response};
use axum::routing::any;
use http::StatusCode;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::stack::Stack;
use mainstay_opentelemetry::WithOpenTelemetry as _;
use tokio::time::{sleep, timeout};
use tower::{ServiceExt as _, layer::layer_fn, service_fn};
use tracing::{Instrument as _, debug_span};

use crate::fixtures::{Callee, Spans, TIMEOUT, assert_child, error, get, post};

const NAME: &str = "POST /orders/{id}";
const KEY: (&str, &str) = ("idempotency-key", "order-7");

/// Returns a server whose handler calls a service after three seconds, and then ends with `end`.
/// The timeout of its stack is `limit` seconds.
fn shop(limit: u32, end: fn() -> Response) -> Router {
    let client = Callee::default().client();
    let handler = any(async move || {
        sleep(3 * TIMEOUT).await;
        client.oneshot(get()).await.unwrap();
        tracing::info!("charged");
        end()
    });
    // OpenTelemetry does not see the span that is current for the idempotency layer.
    let hidden = layer_fn(|inner| {
        service_fn(move |request| {
            let call = tower::ServiceExt::oneshot(Clone::clone(&inner), request);
            async { call.instrument(debug_span!("hidden")).await }
        })
    });
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let once = IdempotencyLayer::http("api", IdempotencyConfig::at_most_once(), store).unwrap();
    let once = mainstay::http::route(once.single_tenant());
    let stack = Stack::server("api").timeout(limit * TIMEOUT);
    let router = Router::new().route("/orders/{id}", handler).layer(once);
    router
        .layer(hidden)
        .layer(stack.opentelemetry().build().unwrap())
}

#[tokio::test(start_paused = true)]
async fn handler_that_outlives_its_request_gets_its_own_span() {
    let endings: [(fn() -> Response, _); 4] = [
        (|| StatusCode::CREATED.into_response(), None),
        (|| StatusCode::BAD_GATEWAY.into_response(), Some("502")),
        (
            || StatusCode::SERVICE_UNAVAILABLE.into_response(),
            Some("503"),
        ),
        (|| std::panic::resume_unwind(Box::new(())), Some("panic")),
    ];
    for (end, expected) in endings {
        // The stack's timeout ends the request, or its client leaves.
        for limit in [1, 10] {
            let spans = Spans::record();
            drop(timeout(2 * TIMEOUT, post(shop(limit, end), &[KEY])).await);
            sleep(10 * TIMEOUT).await;
            let handler = spans.one("keyed handler");
            assert_child(&handler, &spans.one(NAME));
            assert_child(&spans.one("GET"), &handler);
            assert_eq!(handler.events[0].name, "charged");
            assert_eq!(error(&handler).as_deref(), expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn handler_gets_no_extra_span_while_its_client_waits() {
    let spans = Spans::record();
    let server = shop(10, || StatusCode::BAD_GATEWAY.into_response());
    assert_eq!(post(server, &[KEY]).await, 502);
    assert_eq!(error(&spans.one(NAME)).unwrap(), "502");
    assert_eq!(spans.all().len(), 2);
}
