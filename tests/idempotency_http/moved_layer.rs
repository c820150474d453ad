//! A duplicate request that arrives after the idempotency layer has moved to another place in the
//! router.

use axum::{Router, routing::post};
use http::Request;
use mainstay::http::{KeyHeader, route};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::stack::Stack;
use tower::ServiceExt as _;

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
