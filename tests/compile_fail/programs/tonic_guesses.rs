//! First attempts of a tonic user. `tests/grpc/single_layers.rs` and `tests/grpc/retry_codes.rs`
//! run the cure of each error.

use std::time::Duration;

use mainstay::grpc::{self, ByCode, ChannelLayer, IdempotentMethods, StatusLayer};
use mainstay::{retry::RetryLayer, stack::Stack, timeout::TimeoutLayer};
use tonic::service::{LayerExt, interceptor::InterceptedService};
use tonic::transport::{Channel, Server};
use tonic::{Code, Request};
use tonic_health::pb::health_client::HealthClient;
use tonic_health::server::health_reporter;
use tower::{Layer, ServiceBuilder};

fn timeout() -> TimeoutLayer {
    TimeoutLayer::new("api", Duration::from_secs(1)).unwrap()
}

fn retry() -> RetryLayer {
    RetryLayer::new("api", 3).unwrap()
}

fn timeout_on_channel(channel: Channel) {
    HealthClient::new(timeout().layer(channel));
}

fn retry_on_channel(channel: Channel) {
    HealthClient::new(retry().layer(channel));
}

fn retry_between_adapters(channel: Channel) {
    HealthClient::new((StatusLayer::new(), retry(), ChannelLayer::new()).layer(channel));
}

fn http_stack_on_channel(channel: Channel) {
    HealthClient::new(Stack::client("api").build().unwrap().layer(channel));
}

fn http_stack_that_replays_bodies(channel: Channel) {
    let stack = Stack::client("api").replay_bodies().build().unwrap();
    HealthClient::new(stack.layer(channel));
}

fn channel_with_boxed_errors(channel: Channel) {
    let channel = ServiceBuilder::new().load_shed().service(channel);
    HealthClient::new(grpc::channel(timeout()).layer(channel));
}

fn statuses_for_codes() {
    Stack::tonic_client("api", IdempotentMethods::default()).retry_statuses([Code::Unavailable]);
}

fn classifier_with_tonics_codes() {
    ByCode::default().transient([Code::Unavailable]);
}

fn timeout_on_server() {
    let router = Server::builder().layer(timeout()).add_service(health_reporter().1);
    router.serve("127.0.0.1:0".parse().unwrap());
}

fn http_stack_on_server() {
    let stack = Stack::server("api").build().unwrap();
    let router = Server::builder().layer(stack).add_service(health_reporter().1);
    router.serve("127.0.0.1:0".parse().unwrap());
}

fn stack_around_interceptor() {
    let stock = InterceptedService::new(health_reporter().1, |request: Request<()>| Ok(request));
    let stack = Stack::grpc_server("api").build().unwrap();
    Server::builder().add_service(stack.named_layer(stock));
}

fn stack_without_name() {
    let stack = Stack::grpc_server("api").build().unwrap();
    Server::builder().add_service(stack.layer(health_reporter().1));
}

fn main() {}
