//! The idempotency layer on a finished router, inside axum's `nest`.

use axum::Router;
use axum::extract::{OriginalUri, Request};
use axum::http::{StatusCode, request::Parts};
use axum::middleware::map_request;
use axum::routing::post;
use mainstay::http::{KeyHeader, route};
use mainstay::idempotency::{Fingerprint, Hasher, IdempotencyConfig};

use crate::app::{Keys, keys, keys_with};
use crate::client::Client;
use crate::client::Status::{Fresh, Replay};

/// Stands in for a generator's output: a router whose single routes cannot get a layer.
fn generated() -> Router {
    Router::new()
        .route("/pay", post("paid"))
        .route("/refund", post("refunded"))
}

fn nested(keys: Keys) -> Router {
    Router::new().nest("/orgs/{id}", generated().route_layer(route(keys)))
}

fn keys_for_each_path() -> Keys {
    keys_with(IdempotencyConfig::at_most_once(), |request| {
        let OriginalUri(uri) = request.extensions().get()?;
        Some(format!("{} acme", uri.path()))
    })
}

/// Compares requests by their whole path, as an existing service may do.
fn by_original_uri(request: &Parts, body: &[u8]) -> Fingerprint {
    let original = request.extensions.get::<OriginalUri>();
    let uri = original.map_or(&request.uri, |original| &original.0);
    let target = uri.path_and_query().map_or("", |target| target.as_str());
    let hasher = Hasher::new("request").part(request.method.as_str().as_bytes());
    Fingerprint::hashed(hasher.part(target.as_bytes()).part(body))
}

fn compare_original_paths(keys: Keys) -> Keys {
    keys.prepare(KeyHeader::new().fingerprint_by(by_original_uri))
}

/// Pays for organisation 1, and returns a client that sends the same key to organisation 2.
async fn second_organisation(app: Router) -> Client {
    let client = Client::new(app).path("/orgs/1/pay");
    assert_eq!(client.send().await.status, Fresh(200));
    assert_eq!(client.send().await.status, Replay(200));
    client.path("/orgs/2/pay")
}

fn form(app: &Router, boundary: &str) -> Client {
    let content_type = format!("multipart/form-data; boundary={boundary}");
    let field = "Content-Disposition: form-data; name=\"item\"\r\n\r\ntea";
    Client::new(app.clone())
        .path("/orgs/1/pay")
        .header("content-type", &content_type)
        .body(format!("--{boundary}\r\n{field}\r\n--{boundary}--\r\n"))
}

async fn authenticate(request: Request) -> Result<Request, StatusCode> {
    match request.headers().get("authorization") {
        Some(_) => Ok(request),
        None => Err(StatusCode::UNAUTHORIZED),
    }
}

#[tokio::test(start_paused = true)]
async fn layer_inside_nest_rejects_the_key_for_another_prefix() {
    let client = second_organisation(nested(keys())).await;
    assert_eq!(client.send().await.status, Fresh(422));
}

#[tokio::test(start_paused = true)]
async fn scope_with_the_whole_path_runs_for_each_prefix() {
    let client = second_organisation(nested(keys_for_each_path())).await;
    assert_eq!(client.send().await.status, Fresh(200));
}

#[tokio::test(start_paused = true)]
async fn layer_outside_nest_rejects_the_key_for_another_prefix() {
    let app = Router::new()
        .nest("/orgs/{id}", generated())
        .route_layer(route(keys()));
    let client = second_organisation(app).await;
    assert_eq!(client.send().await.status, Fresh(422));
}

#[tokio::test(start_paused = true)]
async fn comparing_paths_rejects_the_key_for_another_prefix() {
    let client = second_organisation(nested(compare_original_paths(keys()))).await;
    assert_eq!(client.send().await.status, Fresh(422));
}

#[tokio::test(start_paused = true)]
async fn comparing_paths_rejects_a_new_multipart_boundary() {
    let app = nested(compare_original_paths(keys()));
    assert_eq!(form(&app, "first").send().await.status, Fresh(200));
    assert_eq!(form(&app, "second").send().await.status, Fresh(422));
}

#[tokio::test(start_paused = true)]
async fn layer_inside_nest_accepts_a_new_multipart_boundary() {
    let app = nested(keys());
    assert_eq!(form(&app, "first").send().await.status, Fresh(200));
    assert_eq!(form(&app, "second").send().await.status, Replay(200));
}

#[tokio::test(start_paused = true)]
async fn comparing_paths_still_replays_keys_stored_earlier() {
    // Clones of the layer share the store.
    let keys = keys();
    let before = Client::new(nested(keys.clone())).path("/orgs/1/pay");
    assert_eq!(before.send().await.status, Fresh(200));

    let after = Client::new(nested(compare_original_paths(keys))).path("/orgs/1/pay");
    assert_eq!(after.send().await.status, Replay(200));
}

#[tokio::test(start_paused = true)]
async fn layers_on_a_generated_router_protect_each_of_its_routes() {
    let app = nested(keys_for_each_path())
        .route_layer(map_request(authenticate))
        .route("/login", post("token"));

    for path in ["/orgs/1/pay", "/orgs/1/refund"] {
        let guest = Client::new(app.clone()).path(path);
        let user = guest.clone().header("authorization", "Bearer acme-token");
        assert_eq!(user.send().await.status, Fresh(200));
        assert_eq!(user.send().await.status, Replay(200));
        assert_eq!(guest.send().await.status, Fresh(401));
    }

    let login = Client::new(app).path("/login");
    assert_eq!(login.send().await.status, Fresh(200));
    assert_eq!(login.send().await.status, Fresh(200));
}
