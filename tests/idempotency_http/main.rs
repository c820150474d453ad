//! Tests of idempotency keys over HTTP and gRPC: reading requests, recording responses, and the
//! view of the client.

mod app;
mod client;
#[path = "../support/connection.rs"]
mod connection;
mod failures;
mod fixtures;
mod handler;
mod inner;
mod keys;
mod moved_layer;
mod nested;
mod outages;
mod placements;
mod replies;
mod requests;
mod resends;
mod responses;
mod served;
mod streams;
#[path = "../support/mod.rs"]
pub mod support;
#[expect(dead_code, reason = "the channel does not fail here")]
#[path = "../tonic_fixtures/mod.rs"]
mod tonic_fixtures;
mod tonic_stack;
mod upgrade;
mod uploads;
mod with_tower;
