//! The spans that OpenTelemetry's SDK exports, and the contexts that callees receive.

mod client;
mod fixtures;
mod grpc;
mod keyed;
mod outer_span;
mod sampling;
mod server;
mod tasks;
