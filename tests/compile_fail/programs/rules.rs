//! A layer or a stack gets a rule that does not fit its requests, or lacks a layer that it needs.

use axum::http::Response;
use mainstay::balance::BalanceLayer;
use mainstay::cache::{ByKey, Cache};
use mainstay::coordination::Fencing;
use mainstay::fallback::{self, FallbackLayer};
use mainstay::grpc::{ByCode, IdempotentMethods};
use mainstay::hedge::HedgeConfig;
use mainstay::http::Respond;
use mainstay::stack::{FunctionStack, PlainClient, RateLimits, Stack, StackLayer};
use tower::util::{BoxCloneService, UnsyncBoxService};
use tower::{BoxError, Layer, Service};

type Inner<Req = u32, Res = u32> = BoxCloneService<Req, Res, BoxError>;

fn serve(_: impl Service<u32>) {}

fn layered(_: impl Layer<Inner>) {}

fn cache_for_other_requests(service: Cache<Inner, ByKey<String, u32, u32>>) {
    serve(service);
}

fn fallback_that_is_a_bare_value(inner: Inner) {
    serve(FallbackLayer::new("db", 7).layer(inner));
}

fn fencing_without_a_token(service: Fencing<Inner>) {
    serve(service);
}

fn responses_for_other_requests(service: Respond<Inner<u32, Response<axum::body::Body>>>) {
    serve(service);
}

fn status_as_text() {
    Stack::client("api").retry_statuses(["503"]);
}

fn keyed_writes_for_http() {
    Stack::client("api").keyed_writes(["/shop.Stock/Put"]);
}

fn urls_for_a_channel(balancer: BalanceLayer<ByCode>) {
    Stack::tonic_client("api", IdempotentMethods::default()).balance(balancer);
}

fn retry_mapped_to_another_layer() {
    Stack::client("api").map_retry(|_| tower::layer::util::Identity::new());
}

fn server_timeout_mapped_to_two_layers() {
    Stack::server("shop").map_timeout(|timeout| (timeout, mainstay::error::layer()));
}

fn hedge_without_retry() {
    let stack = Stack::plain_client("db").hedge(HedgeConfig::default());
    layered(stack.without_retry().build().unwrap());
}

fn fallback_without_retry_and_breaker() {
    let stack = Stack::plain_client("db").fallback(fallback::value(7));
    layered(stack.without_retry().without_breaker().build().unwrap());
}

fn cache_over_a_local_service(service: Cache<UnsyncBoxService<u32, u32, BoxError>, ByKey<u32, u32, u32>>) {
    serve(service);
}

fn generic_rate_limits<Rate>(limits: Rate) {
    RateLimits::with(limits, ());
}

fn shared_function_changes_its_argument(stack: FunctionStack, rows: &mut Vec<u32>) {
    stack.run(async || anyhow::Ok(rows.push(7)));
}

fn shared_predicate_changes_its_argument(stack: FunctionStack, rows: &mut Vec<u32>) {
    stack.run_if(|_| true, async || anyhow::Ok(rows.push(7)));
}

fn predicate_changes_its_argument(stack: StackLayer<PlainClient>, rows: &mut Vec<u32>) {
    stack.run_if(|_| true, async || anyhow::Ok(rows.push(7)));
}

fn main() {}
