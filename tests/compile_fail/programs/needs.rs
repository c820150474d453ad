//! A method call on each service that lacks `error::layer()`. rustc quotes the comment that follows
//! the name of the service. `method_call.rs` has the timeout, and `predicates.rs` the retry.

use std::convert::Infallible;

use axum::http::{Request, Response};
use mainstay::idempotency::{DoneOnly, Idempotency, MemoryStore};
use mainstay::{breaker, bulkhead, chaos, coordination, deadline, error, fallback};
use mainstay::{grpc, hedge, http, quota, rate, switch, throttle};
use tower::ServiceExt;
use tower::util::BoxCloneService;

type Inner = BoxCloneService<Request<String>, Response<String>, Infallible>;

fn breaker(mut service: breaker::Breaker<Inner>) {
    service.ready();
}

fn bulkhead(mut service: bulkhead::Bulkhead<Inner>) {
    service.ready();
}

fn chaos(mut service: chaos::Chaos<Inner>) {
    service.ready();
}

fn collect_body(mut service: http::CollectBody<Inner>) {
    service.ready();
}

fn deadline_client(mut service: deadline::DeadlineClient<Inner>) {
    service.ready();
}

fn deadline_server(mut service: deadline::DeadlineServer<Inner>) {
    service.ready();
}

fn error_service(mut service: error::ErrorService<()>) {
    service.ready();
}

fn fallback(mut service: fallback::Fallback<Inner, ()>) {
    service.ready();
}

fn fencing(mut service: coordination::Fencing<Inner>) {
    service.ready();
}

fn grpc_channel(mut service: grpc::ChannelService<()>) {
    service.ready();
}

fn grpc_status(mut service: grpc::StatusService<Inner>) {
    service.ready();
}

fn hedge(mut service: hedge::Hedge<Inner>) {
    service.ready();
}

fn idempotency(mut service: Idempotency<Inner, (), DoneOnly, MemoryStore, ()>) {
    service.ready();
}

fn leader_only(mut service: coordination::LeaderOnly<Inner>) {
    service.ready();
}

fn quota(mut service: quota::Quota<Inner>) {
    service.ready();
}

fn rate_limit(mut service: rate::RateLimit<Inner>) {
    service.ready();
}

fn request_body(mut service: http::RequestBodyLimit<Inner, String>) {
    service.ready();
}

fn respond(mut service: http::Respond<Inner>) {
    service.ready();
}

fn switch(mut service: switch::Switched<Inner>) {
    service.ready();
}

fn throttle(mut service: throttle::Throttle<Inner>) {
    service.ready();
}

fn upload_timeout(mut service: http::UploadTimeout<Inner>) {
    service.ready();
}

fn main() {}
