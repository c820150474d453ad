use axum::Router;
use mainstay::cache::{CacheConfig, CacheLayer, ChooseUsers};
use mainstay::http::{ByUrl, ServerErrors, route};
use mainstay::stack::Stack;
use tower::{Layer as _, ServiceBuilder};

fn cache() -> ChooseUsers {
    CacheLayer::http("api", CacheConfig::default()).unwrap()
}

fn in_a_stack() {
    Stack::client("api").cache(cache());
}

fn with_a_scope() {
    cache().scope(|_| "");
}

fn shared_without_a_tenant() {
    cache().shared();
}

fn with_a_handle() {
    cache().handle();
}

fn around_a_service(client: Router) {
    cache().layer(client);
}

fn in_a_service_builder(client: Router) {
    ServiceBuilder::new().layer(cache()).service(client);
}

fn on_a_router(app: Router) {
    app.layer(route(cache()));
}

fn in_a_servers_stack(app: Router) {
    app.layer(Stack::server("api").around_handler(cache()).build().unwrap());
}

fn returned() -> Result<CacheLayer<ByUrl, ServerErrors>, mainstay::ConfigError> {
    CacheLayer::http("api", CacheConfig::default())
}

fn main() {}
