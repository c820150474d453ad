//! Tests of idempotency keys over HTTP and gRPC: reading requests, recording responses, and the
//! view of the client.

mod app;
mod client;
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
mod tonic_stack;
mod upgrade;
mod uploads;
mod with_tower;
