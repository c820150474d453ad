//! The lines that `docs/upgrading.md` gives for breaking changes.

use axum::{Router, routing::post};
use bytes::Bytes;
use http::{Request, Response};
use mainstay::http::{KeyHeader, RespondLayer, route};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::rate::{Rate, RateLayer};
use mainstay::retry::{RetryConfig, RetryLayer, Stop};
use mainstay::stack::{RateLimits, ServerBuilder, Stack, StackHandle};
use tower::{BoxError, ServiceBuilder, ServiceExt as _};

#[test]
fn default_config_with_its_type_builds_a_layer() {
    assert!(RetryLayer::http("api", RetryConfig::default()).is_ok());
}

#[tokio::test]
async fn wrapped_request_passes_the_respond_layer() {
    let service = ServiceBuilder::new()
        .map_request(Request::new)
        .layer(RespondLayer::new())
        .map_request(Request::into_body)
        .service_fn(async |id: u32| Ok::<_, BoxError>(Response::new(Bytes::from(id.to_string()))));
    assert_eq!(service.oneshot(7).await.unwrap().body(), "7");
}

#[test]
fn label_with_hyphens_is_the_released_one() {
    assert_eq!(Stop::NotSafe.label().replace('_', "-"), "not-safe");
}

#[test]
fn generic_code_replaces_or_adds_a_rate_limit() {
    fn limit() -> RateLayer<impl Sized, impl Sized, impl Sized, impl Sized> {
        RateLayer::http("api", Rate::per_second(1)).unwrap()
    }
    fn add<R, C, D, Q: RateLimits, K, T, I, E>(
        builder: ServerBuilder<R, C, D, Q, K, T, I, E>,
    ) -> usize {
        rates(builder.rate(limit()).build().unwrap().handle())
    }
    fn rates(stack: &StackHandle) -> usize {
        stack
            .parts()
            .iter()
            .filter(|part| part.kind() == "rate")
            .count()
    }
    let mut builder = Stack::server("api").rate(limit());
    builder = builder.without_rate().rate(limit());
    assert_eq!(rates(builder.build().unwrap().handle()), 1);
    assert_eq!(add(Stack::server("api").rate(limit())), 2);
}

/// The place of the idempotency layer of the route `/orgs/{id}/pay`.
#[derive(Clone, Copy, Debug)]
enum Place {
    InStack,
    OnRoute,
    InsideNest,
}

/// Sends one request before the layer moves, and its duplicate afterwards. Returns the duplicate's
/// status, and whether it is a replay.
async fn duplicate_after_move(header: KeyHeader, from: Place, to: Place) -> (u16, bool) {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let send = async |place| {
        let keys = IdempotencyLayer::http("shop", IdempotencyConfig::at_most_once(), store.clone());
        let keys = keys.unwrap().single_tenant().prepare(header.clone());
        let nest = |pay| Router::new().nest("/orgs/{id}", Router::new().route("/pay", pay));
        let stack = Stack::server("shop");
        let app: Router = match place {
            Place::InStack => nest(post("paid")).layer(stack.idempotency(keys).build().unwrap()),
            Place::OnRoute => Router::new()
                .route(
                    "/orgs/{id}/pay",
                    post("paid").route_layer(route(keys.clone())),
                )
                .layer(stack.part(keys.handle()).build().unwrap()),
            Place::InsideNest => nest(post("paid").route_layer(route(keys))),
        };
        let request = Request::post("/orgs/1/pay").header("idempotency-key", "7");
        app.oneshot(request.body(String::new()).unwrap())
            .await
            .unwrap()
    };
    send(from).await;
    let response = send(to).await;
    let is_replay = response.headers().contains_key("idempotency-replayed");
    (response.status().as_u16(), is_replay)
}

#[tokio::test]
async fn layer_that_moves_to_the_route_keeps_its_replays() {
    let duplicate = duplicate_after_move(KeyHeader::new(), Place::InStack, Place::OnRoute);
    assert_eq!(duplicate.await, (200, true));
}

#[tokio::test]
async fn move_out_of_nest_runs_a_duplicate_only_per_route() {
    for (header, status) in [(KeyHeader::new(), 422), (KeyHeader::new().per_route(), 200)] {
        let duplicate = duplicate_after_move(header, Place::InsideNest, Place::OnRoute);
        assert_eq!(duplicate.await, (status, false));
    }
}
