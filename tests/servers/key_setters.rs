//! `methods`, `required` and `body_max` of the idempotency layer change only their own setting.

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::routing::any;
use http::Method;
use mainstay::http::{KeyHeader, RecordResponse, RequestContext, route};
use mainstay::idempotency::{
    By, ByMessageId, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
    SingleTenant, Unscoped,
};
use test_support::Events;

use crate::status;

type Keys<Scope = By<SingleTenant>> =
    IdempotencyLayer<KeyHeader, RecordResponse, MemoryStore, Scope, RequestContext>;

fn store() -> MemoryStore {
    MemoryStore::new(MemoryStoreConfig::default()).unwrap()
}

fn unscoped() -> Keys<Unscoped> {
    IdempotencyLayer::http("shop", IdempotencyConfig::at_most_once(), store()).unwrap()
}

fn keys() -> Keys {
    unscoped().single_tenant()
}

fn routes() -> Router {
    Router::new().fallback(any(async || ()))
}

/// The settings that the responses of an app show.
#[derive(Debug, Default, PartialEq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the settings are independent"
)]
struct Seen {
    ignores_put: bool,
    is_required: bool,
    rejects_four_bytes: bool,
    is_per_route: bool,
}

const ALL: Seen = Seen {
    ignores_put: true,
    is_required: true,
    rejects_four_bytes: true,
    is_per_route: true,
};

async fn seen_in(app: Router) -> Seen {
    let send = async |method: Method, path: &str, key: Option<&str>, body: &'static str| {
        let mut request = Request::builder().method(method).uri(path);
        if let Some(key) = key {
            request = request.header("idempotency-key", key);
        }
        status(&app, request.body(Body::from(body)).unwrap()).await
    };
    assert_eq!(send(Method::POST, "/a", Some("1"), "123").await, 200);
    Seen {
        ignores_put: send(Method::PUT, "/a", Some("not a key"), "").await == 200,
        is_required: send(Method::POST, "/a", None, "").await == 400,
        rejects_four_bytes: send(Method::POST, "/a", Some("2"), "1234").await == 413,
        is_per_route: send(Method::POST, "/b", Some("1"), "123").await == 200,
    }
}

async fn seen(keys: Keys) -> Seen {
    seen_in(routes().layer(route(keys))).await
}

const SETTERS: [fn(Keys) -> Keys; 4] = [
    |keys| keys.methods([Method::POST]),
    Keys::required,
    |keys| keys.body_max(3),
    |keys| keys.prepare(KeyHeader::new().per_route()),
];

/// Returns each sequence of up to four setters, by their indices.
fn sequences() -> Vec<Vec<usize>> {
    let mut all = vec![Vec::new()];
    for length in 0..SETTERS.len() {
        let shorter = all.clone().into_iter().filter(|it| it.len() == length);
        for start in shorter {
            all.extend((0..SETTERS.len()).map(|next| [start.as_slice(), &[next]].concat()));
        }
    }
    all
}

#[tokio::test(start_paused = true)]
async fn each_setter_changes_only_its_setting_in_any_order() {
    for sequence in sequences() {
        let layer = sequence
            .iter()
            .fold(keys(), |keys, nth| SETTERS[*nth](keys));
        let expected = Seen {
            ignores_put: sequence.contains(&0),
            is_required: sequence.contains(&1),
            rejects_four_bytes: sequence.contains(&2),
            is_per_route: sequence.contains(&3),
        };
        assert_eq!(seen(layer).await, expected, "{sequence:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn settings_pass_through_the_setters_that_change_the_type() {
    let layer = unscoped().methods([Method::POST]).required().body_max(3);
    let layer = layer
        .clone()
        .scope(|_: &Request| Some("tenant"))
        .capture(RecordResponse::default())
        .context(RequestContext::default())
        .prepare(KeyHeader::new().per_route());
    assert_eq!(seen_in(routes().layer(route(layer))).await, ALL);
}

#[tokio::test(start_paused = true)]
async fn setter_leaves_a_clone_of_the_layer_unchanged() {
    let original = keys();
    drop(original.clone().required().body_max(3));
    assert_eq!(seen(original).await, Seen::default());
}

#[tokio::test(start_paused = true)]
async fn layers_setter_takes_precedence_over_the_key_header() {
    let header = || KeyHeader::new().body_max(100);
    let before = keys().body_max(3).prepare(header());
    let after = keys().prepare(header()).body_max(3);
    for layer in [before, after] {
        assert!(seen(layer).await.rejects_four_bytes);
    }
}

#[tokio::test(start_paused = true)]
async fn setter_keeps_the_methods_of_grpc() {
    let layer = IdempotencyLayer::grpc("shop", IdempotencyConfig::at_most_once(), store());
    let layer = layer.unwrap().single_tenant().body_max(3);
    let found = seen_in(routes().layer(route(layer))).await;
    assert!(found.ignores_put && found.rejects_four_bytes, "{found:?}");
}

#[tokio::test(start_paused = true)]
async fn own_prepare_after_a_setter_warns() {
    let events = Events::capture();
    let own = || ByMessageId::new(|id: &u32| Some(id.to_be_bytes()));
    drop(keys().prepare(own()));
    drop(keys().required().prepare(KeyHeader::new()));
    assert_eq!(events.warnings_with(""), [""; 0]);
    for setter in &SETTERS[..3] {
        drop(setter(keys()).prepare(own()));
    }
    assert_eq!(events.warnings_with("has no effect").len(), 3);
}
